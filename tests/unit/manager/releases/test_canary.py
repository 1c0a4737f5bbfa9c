"""Canary updates, with the real store and controllers. The tests report the tasks' states and the routers' counts."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from core.model import (
    Availability,
    EndpointSpec,
    FailureAction,
    Mount,
    MountType,
    Placement,
    PortConfig,
    PublishMode,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskState,
    Trial,
    UpdateConfig,
    UpdateState,
    VolumeOptions,
)
from core.model.requests import RequestOutcome
from core.model.routes import Route
from core.model.traffic import RouteCounts
from core.settings.canary import MAX_CANARY_REPLICAS, PREFIX, Canary
from core.settings.routes import route_labels, valid_routes
from core.settings.volumes import SHARING
from manager.orchestrator.update_details import failure_of
from manager.orchestrator.update_status import state_of
from manager.releases.canary import tasks_for, too_many_aborts, too_many_errors
from manager.routing.traffic import ServiceTraffic
from manager.rules.ingress_network import create_ingress_network
from manager.rules.update_order import ORDERED
from manager.transactions.canary_checks import check_canary, promote_service
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node

ROUTE = route_labels([Route("shop.test", port=80)])


def web(image: str, replicas: int = 4, steps: str = "10,50", **settings: str) -> ServiceSpec:
    canary = {PREFIX + key: value for key, value in {"steps": steps, **settings}.items()} if steps else {}
    return replace(spec(replicas, image=image), labels={**ROUTE, **canary})


class Shop:
    """A service whose tasks run, and that has just been updated to `new`."""

    def __init__(self, new: ServiceSpec, old: ServiceSpec | None = None) -> None:
        self.cluster = SmallCluster()
        for number in range(3):
            node = make_node(f"node-{number}")
            assert node.description is not None
            self.cluster.put_node(replace(node, description=replace(node.description, network_features=("overlay",))))
        self.cluster.write(lambda tx: create_ingress_network(tx, "ingress"))
        self.id = self.cluster.create(old or web("old", new.replicas or 0)).id
        self.cluster.run_agents()
        self.first = self.tasks(is_on_trial=False)
        self.update(new)

    def update(self, new: ServiceSpec) -> None:
        self.cluster.update(self.id, new)

    def promote(self) -> None:
        self.cluster.write(lambda tx: promote_service(tx, "web", self.cluster.now, "ann"))
        self.cluster.settle()

    def serve(self, requests: int = 100, errors: int = 0, old_errors: int = 0, seconds: float = 61) -> None:
        """Run the agents, report requests to the new tasks and 900 to the old ones, and wait."""
        self.cluster.run_agents()
        stable, canary, *_ = self.cluster.traffic[self.id]
        self.cluster.traffic[self.id] = ServiceTraffic(
            stable + RouteCounts(900, server_errors=old_errors), canary + RouteCounts(requests, server_errors=errors)
        )
        self.cluster.wait(seconds)

    def finish(self) -> None:
        for _ in range(30):
            self.cluster.run_agents_once()

    def tasks(self, is_on_trial: bool) -> list[Task]:
        return [task for task in self.cluster.live(self.id) if task.is_on_trial == is_on_trial]

    def images(self, is_on_trial: bool = False) -> list[str]:
        return sorted(task.spec.container.image for task in self.tasks(is_on_trial))

    @property
    def status(self) -> Trial:
        status = self.cluster.service(self.id).trial
        assert status is not None, self.message
        return status

    @property
    def message(self) -> str:
        status = self.cluster.service(self.id).update_status
        return status.message if status else ""

    def assert_ends_with(self, image: str, state: UpdateState, replicas: int = 4) -> None:
        self.finish()
        service = self.cluster.service(self.id)
        assert (service.trial, state_of(service), service.spec.task.container.image) == (None, state, image)
        assert (self.images(), self.tasks(is_on_trial=True)) == ([image] * replicas, [])

    def assert_rolled_back(self) -> None:
        self.assert_ends_with("old", UpdateState.ROLLBACK_COMPLETED)
        assert self.tasks(is_on_trial=False) == self.first


def test_new_tasks_get_each_share_once_they_run_and_then_replace_the_old_ones() -> None:
    shop = Shop(web("new"))
    shop.cluster.wait(100)
    assert (shop.status.share, shop.images(is_on_trial=True)) == (0, ["new"])
    assert shop.message == "canary step 1 of 2: starting new tasks for 10% of the requests"
    shop.serve(seconds=59)
    assert (shop.status.step, shop.status.share, shop.status.requests) == (0, 10, 100)
    shop.cluster.wait(2)
    assert (shop.status.step, shop.status.share, shop.images(is_on_trial=True)) == (1, 10, ["new"] * 2)
    shop.cluster.run_agents()
    assert (shop.status.share, shop.status.requests, shop.tasks(is_on_trial=False)) == (50, 0, shop.first)
    canaries = {task.id for task in shop.tasks(is_on_trial=True)}
    shop.serve()
    running = [task.spec.container.image for task in shop.cluster.live(shop.id) if task.status.started_at]
    assert sorted(running) == ["new", "new", "old", "old"]
    shop.assert_ends_with("new", UpdateState.COMPLETED)
    assert canaries < {task.id for task in shop.tasks(is_on_trial=False)}


def test_blue_green_starts_all_tasks_without_requests_and_never_returns_to_old_ones() -> None:
    shop = Shop(web("new", steps="0,100"))
    shop.serve(requests=0, seconds=59)
    assert (shop.status.share, shop.images(is_on_trial=True)) == (0, ["new"] * 4)
    shop.cluster.wait(2)
    assert (shop.status.share, shop.tasks(is_on_trial=False)) == (100, shop.first)
    seen = []
    shop.cluster.store.watch(lambda _: seen.append((shop.cluster.service(shop.id).trial, shop.images())))
    shop.serve()
    assert {tuple(images) for status, images in seen if status is None} == {("new",) * 4}
    shop.assert_ends_with("new", UpdateState.COMPLETED)


def test_errors_roll_back_before_the_interval_ends() -> None:
    shop = Shop(web("new"))
    shop.serve(errors=7, seconds=1)
    shop.assert_rolled_back()
    status = shop.cluster.service(shop.id).update_status
    assert status is not None
    assert failure_of(status) == (
        "",
        "7 of 100 requests to the new tasks failed (7%, max_errors is 1%), and 0 of 900 to the old tasks",
    )


def test_failed_connections_are_errors_once_the_tasks_had_time_to_open_their_port() -> None:
    shop = Shop(web("new"))
    shop.cluster.run_agents()
    shop.cluster.traffic[shop.id] = ServiceTraffic(RouteCounts(1000), RouteCounts(failed_connections=100))
    shop.cluster.wait(61)
    assert shop.status.errors == 0
    shop.cluster.traffic[shop.id] = ServiceTraffic(RouteCounts(1000), RouteCounts(98, failed_connections=102))
    shop.assert_rolled_back()


def test_canary_that_keeps_refusing_connections_passes_no_step_and_rolls_back() -> None:
    shop = Shop(web("new", interval="5s"))
    shop.cluster.run_agents()
    refusing = ServiceTraffic(canary=RouteCounts(100), refusing=frozenset({shop.tasks(is_on_trial=True)[0].id}))
    shop.cluster.traffic[shop.id] = refusing
    shop.cluster.wait(59)
    assert shop.status.step == 0
    shop.cluster.wait(3)
    assert shop.message.endswith("has refused the routers' connections for 1m0s")
    shop.assert_rolled_back()


@pytest.mark.parametrize(
    ("counts", "fails"),
    [
        ((99, 99, 900, 0), False),
        ((100, 1, 900, 0), False),
        ((100, 2, 900, 9), True),
        ((100, 2, 0, 0), True),
        ((100, 33, 900, 270), False),
        ((100, 60, 900, 270), True),
        ((100, 100, 900, 900), False),
    ],
)
def test_errors_fail_a_canary_only_if_the_old_tasks_do_better(counts: tuple[int, int, int, int], fails: bool) -> None:
    assert bool(too_many_errors(Trial(1, 0, 10, 1, *counts), Canary((10,)))) == fails


@pytest.mark.parametrize(
    ("new", "old", "fails"),
    [
        ((0, 99), (900, 0), False),
        ((0, 100), (900, 0), True),
        ((0, 100), (0, 0), True),
        ((96, 4), (900, 0), False),
        ((95, 5), (900, 0), True),
        ((95, 5), (882, 18), False),
        ((990, 10), (9000, 0), False),
        ((100, 100), (900, 900), False),
    ],
)
def test_aborts_fail_a_canary_only_if_it_is_clearly_worse(
    new: tuple[int, int], old: tuple[int, int], fails: bool
) -> None:
    status = Trial(requests=new[0], aborts=new[1], old_requests=old[0], old_aborts=old[1])
    assert bool(too_many_aborts(status, Canary((10,)))) == fails


@pytest.mark.parametrize(("old_aborts", "image"), [(0, "old"), (450, "new")])
def test_blue_green_compares_aborts_with_those_before_the_switch(old_aborts: int, image: str) -> None:
    shop = Shop(web("new", steps="0,100"))
    shop.cluster.run_agents()
    old = RouteCounts(900, aborts=old_aborts)
    shop.cluster.traffic[shop.id] = ServiceTraffic(old)
    shop.cluster.wait(61)
    shop.cluster.traffic[shop.id] = ServiceTraffic(old, RouteCounts(100, aborts=50))
    shop.cluster.wait(61)
    assert ("clients gave up on 50 of 150 requests to the new tasks" in shop.message) == (image == "old")
    shop.assert_ends_with(image, UpdateState.COMPLETED if image == "new" else UpdateState.ROLLBACK_COMPLETED)


@pytest.mark.parametrize(("steps", "tasks"), [((10, 50), 2), ((0, 30), 4), ((0, 100), 11), ((0,), 11), ((1,), 1)])
def test_first_step_has_enough_tasks(steps: tuple[int, ...], tasks: int) -> None:
    assert tasks_for(Canary(steps), 0, 11) == tasks


def test_step_waits_for_100_requests_and_counts_them_across_leaders() -> None:
    shop = Shop(web("new", steps="10"))
    shop.serve(requests=60, seconds=3600)
    assert "waiting for 100 responses" in shop.message
    shop.cluster.change_leader()
    shop.cluster.settle()
    shop.serve(requests=39, seconds=10)
    assert shop.status.requests == 99
    shop.serve(requests=1, seconds=1)
    shop.assert_ends_with("new", UpdateState.COMPLETED)


def test_long_step_seldom_writes_its_counts_and_keeps_the_version_for_updates() -> None:
    shop = Shop(web("new", steps="10", promote="manual"))
    versions, stored = set(), set()
    for _ in range(600):
        shop.serve(seconds=6)
        versions.add(shop.cluster.service(shop.id).meta.version)
        stored.add(shop.status)
    assert len(versions) == 1
    assert 10 < len(stored) < 60


def test_manual_canary_waits_for_promotion() -> None:
    shop = Shop(web("new", steps="0", promote="manual"))
    shop.serve(seconds=3600)
    assert shop.message.endswith("waiting for `pyswarm service promote web`")
    shop.promote()
    assert (shop.message, shop.images()) == ("update in progress: the canary was promoted by ann", ["new"] * 4)
    shop.assert_ends_with("new", UpdateState.COMPLETED)
    with pytest.raises(FailedPrecondition, match=r"no canary to promote \(update completed\)"):
        shop.promote()


def test_early_promotion_keeps_old_tasks_until_new_ones_run() -> None:
    shop = Shop(web("new", steps="0,100"))
    shop.promote()
    assert shop.images() == ["new"] * 4 + ["old"] * 4
    shop.assert_ends_with("new", UpdateState.COMPLETED)


@pytest.mark.parametrize("state", [TaskState.FAILED, TaskState.COMPLETE, TaskState.REJECTED])
def test_canary_that_ends_rolls_back(state: TaskState) -> None:
    shop = Shop(web("new"))
    shop.serve(requests=0, seconds=600)
    (canary,) = shop.tasks(is_on_trial=True)
    shop.cluster.report(canary.id, state)
    assert f"early termination of task {canary.id}" in shop.message
    shop.assert_rolled_back()


@pytest.mark.parametrize(("constraints", "cause"), [((), "not become healthy"), (("node.id==x",), "found no node")])
def test_canary_that_never_runs_rolls_back(constraints: tuple[str, ...], cause: str) -> None:
    new = web("new")
    shop = Shop(replace(new, task=replace(new.task, placement=Placement(constraints))))
    shop.cluster.put_node(shop.cluster.node("node-0"))  # the new constraints must not exclude old tasks
    shop.cluster.wait(599)
    assert shop.status.share == 0
    shop.cluster.wait(2)
    assert f"has {cause} for 10m0s" in shop.message
    shop.assert_rolled_back()


def test_failed_old_task_is_restarted_with_the_old_spec_and_policy() -> None:
    new = web("new", steps="0,100", promote="manual")
    shop = Shop(replace(new, task=replace(new.task, restart=RestartPolicy(RestartCondition.NONE))))
    shop.cluster.run_agents()
    canaries = shop.tasks(is_on_trial=True)
    shop.cluster.report(shop.first[0].id, TaskState.FAILED)
    shop.finish()
    assert (shop.images(), shop.tasks(is_on_trial=True)) == (["old"] * 4, canaries)
    assert {task.status.state for task in shop.tasks(is_on_trial=False)} == {TaskState.RUNNING}


def test_drain_moves_old_and_new_tasks_with_their_own_specs() -> None:
    shop = Shop(web("new", steps="0,100"))
    shop.cluster.run_agents()
    node = shop.cluster.node(shop.tasks(is_on_trial=True)[0].node_id)
    shop.cluster.put_node(replace(node, spec=replace(node.spec, availability=Availability.DRAIN)))
    shop.finish()
    assert (shop.images(), shop.images(is_on_trial=True)) == (["old"] * 4, ["new"] * 4)
    assert all(task.node_id != node.id and task.status.started_at for task in shop.cluster.live(shop.id))


@pytest.mark.parametrize(("replicas", "canaries"), [(12, 6), (1, 1), (0, 0)])
def test_scaling_continues_the_step_and_survives_a_rollback(replicas: int, canaries: int) -> None:
    shop = Shop(web("new", steps="50"))
    shop.serve(seconds=10)
    shop.update(web("new", replicas, steps="50"))
    shop.finish()
    assert (shop.images(), shop.images(is_on_trial=True)) == (["old"] * replicas, ["new"] * canaries)
    assert (shop.status.share, shop.status.requests) == (50, 100)
    shop.cluster.roll_back(shop.id)
    shop.assert_ends_with("old", UpdateState.ROLLBACK_COMPLETED, replicas)


def test_second_update_replaces_the_canary_and_keeps_the_old_spec_for_a_rollback() -> None:
    shop = Shop(web("new"))
    shop.serve()
    shop.update(web("newer"))
    assert (shop.status.step, shop.status.share, shop.images(is_on_trial=True)) == (0, 0, ["newer"])
    shop.cluster.report(shop.tasks(is_on_trial=True)[0].id, TaskState.RUNNING)
    shop.cluster.wait(5)
    assert shop.status.share == 0  # the first canary still runs, and its open requests may fail
    shop.serve(errors=100, seconds=3)
    assert (shop.status.share, shop.status.errors) == (10, 0)
    shop.serve(errors=50)
    shop.assert_rolled_back()


def test_update_to_the_old_spec_ends_the_canary() -> None:
    shop = Shop(web("new"))
    shop.serve()
    shop.update(web("old"))
    shop.assert_ends_with("old", UpdateState.UNKNOWN)
    assert shop.tasks(is_on_trial=False) == shop.first


def test_other_steps_begin_again_with_the_same_tasks() -> None:
    shop = Shop(web("new", steps="50"))
    shop.serve(seconds=10)
    canaries = shop.tasks(is_on_trial=True)
    shop.update(web("new", steps="5,20"))
    assert (shop.status.share, shop.status.requests, shop.tasks(is_on_trial=True)) == (5, 0, canaries)


@pytest.mark.parametrize("image", ["new", "newer"])
def test_update_without_the_labels_is_a_rolling_update(image: str) -> None:
    shop = Shop(web("new", steps="0,100"))
    shop.update(web(image, steps=""))
    assert shop.images().count("old") == 3
    shop.assert_ends_with(image, UpdateState.COMPLETED)
    shop.cluster.roll_back(shop.id)
    shop.assert_ends_with("old", UpdateState.ROLLBACK_COMPLETED)


@pytest.mark.parametrize(
    ("steps", "state", "image", "note"),
    [
        ("10", UpdateState.ROLLBACK_COMPLETED, "old", "the routes were kept"),
        ("", UpdateState.PAUSED, "new", "not rolled back"),
    ],
)
def test_automatic_rollback_takes_no_host_name_from_another_service(
    steps: str, state: UpdateState, image: str, note: str
) -> None:
    new = web("new", steps=steps)
    labels = {**new.labels, **route_labels([Route("store.test", port=80)])}
    shop = Shop(replace(new, labels=labels, update=UpdateConfig(failure_action=FailureAction.ROLLBACK)))
    shop.cluster.create(replace(spec(name="other"), labels=ROUTE))
    shop.cluster.report(shop.cluster.tasks(shop.id)[-1].id, TaskState.FAILED)
    shop.finish()
    service = shop.cluster.service(shop.id)
    assert (state_of(service), service.spec.task.container.image) == (state, image)
    assert [route.host for route in valid_routes(service.spec.labels)] == ["store.test"]
    assert f"{note}, because the host name shop.test belongs to service other" in shop.message


def test_removal_of_the_service_removes_all_tasks() -> None:
    shop = Shop(web("new"))
    shop.serve()
    shop.cluster.remove_service(shop.id)
    shop.finish()
    assert shop.cluster.tasks(shop.id) == []


@pytest.mark.parametrize("old", [spec(4, image="old"), web("old", 0), web("new", 2, steps="")])
def test_no_canary_without_old_tasks_to_replace_that_serve_routes(old: ServiceSpec) -> None:
    shop = Shop(web("new"), old)
    assert shop.cluster.service(shop.id).trial is None
    shop.finish()
    assert shop.images() == ["new"] * 4


def test_largest_promotion_fits_into_a_log_entry() -> None:
    shop = Shop(web("new", 1, steps="0"))
    shop.update(web("new", MAX_CANARY_REPLICAS, steps="0"))
    shop.cluster.wait(1)
    shop.cluster.report_all_running(shop.id)
    shop.promote()
    assert shop.images() == ["new"] * MAX_CANARY_REPLICAS


def _with_volume(is_read_only: bool = False, **labels: str) -> ServiceSpec:
    base = web("new", 1)
    mount = Mount(MountType.VOLUME, "data", "/data", is_read_only, volume=VolumeOptions(labels=labels))
    return replace(base, task=replace(base.task, container=replace(base.task.container, mounts=(mount,))))


def _with_port(mode: PublishMode) -> ServiceSpec:
    port = PortConfig(target_port=80, published_port=8080, publish_mode=mode)
    return replace(web("new"), endpoint=EndpointSpec(ports=(port,)))


@pytest.mark.parametrize(
    ("new", "error"),
    [
        (web("new", steps="50,10"), "service web: invalid canary steps"),
        (replace(web("new"), labels={f"{PREFIX}steps": "10"}), "no route"),
        (replace(web("new"), mode=ServiceMode.GLOBAL), "it is global"),
        (replace(web("new"), mode=ServiceMode.REPLICATED_JOB), "it is a job"),
        (replace(web("new"), labels={**web("new").labels, ORDERED: "true"}), "ordered service"),
        (web("new", MAX_CANARY_REPLICAS + 1), "more than 250 replicas"),
        (_with_port(PublishMode.HOST), "port in host mode"),
        (_with_port(PublishMode.INGRESS), "cannot change its published ports"),
        (_with_volume(), "both write to volume data"),
        (replace(web("new"), labels={**web("new").labels, "pyswarm.route.1.protocol": "h2c"}), "change the protocol"),
    ],
)
def test_specs_whose_tasks_cannot_run_side_by_side_are_refused(new: ServiceSpec, error: str) -> None:
    shop = Shop(web("old"))
    with pytest.raises(InvalidArgument, match=error):
        check_canary(shop.cluster.store, new, shop.cluster.service(shop.id))


def test_volumes_that_are_read_only_or_shared_are_allowed() -> None:
    shop = Shop(_with_volume(is_read_only=True))
    shop.update(_with_volume(**{SHARING: "all"}))
    with pytest.raises(InvalidArgument, match="both write"):
        shop.update(_with_volume())


@pytest.mark.parametrize(
    ("old", "is_rolled_back"), [(RequestOutcome.SUCCESS, True), (RequestOutcome.CLIENT_ERROR, False)]
)
def test_canary_that_gives_404_where_the_old_tasks_work_is_rolled_back(old, is_rolled_back) -> None:
    shop = Shop(web("new"))
    shop.cluster.run_agents()
    for _ in range(10):
        shop.cluster.report_requests(shop.id, [old] * 18)
        shop.cluster.report_requests(shop.id, [RequestOutcome.CLIENT_ERROR] * 2, is_canary=True)
        shop.cluster.wait(1)
    status = shop.cluster.service(shop.id).update_status
    assert ("got a 4xx status" in status.message) == is_rolled_back
