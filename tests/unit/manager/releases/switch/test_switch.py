"""A release under the policy `safe` keeps the old version until the new one has proved itself."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition, ServiceRefused
from core.model import (
    Availability,
    NodeState,
    Placement,
    ResourceRequirements,
    Resources,
    Task,
    TaskState,
    UpdateConfig,
    UpdateState,
)
from core.settings import ready, updates
from core.settings.releases import ACTIVE, Cause, Revert, State
from core.settings.sidecars import SIDECAR_OF
from manager.diagnosis import Code, of_service
from manager.releases.steps import cancel_release
from manager.rules.clients import drain_timeout_of
from manager.server.recovery import with_first_node
from manager.workloads.autoscaler.readings import TaskLoad
from tests.support.memory.releases import SAFE_UPDATE, migration, release_of, server
from tests.support.memory.site import Site, app
from tests.support.memory.small_cluster import spec
from tests.support.memory.usage_reports import report_usage

OLD, NEW = ["web:1"] * 3, ["web:2"] * 3


def web(image: str, replicas: int = 3, **fields):
    return app("web", image, replicas, host="shop.test", port=8080, **fields)


@pytest.fixture
def site() -> Site:
    site = Site()
    assert site.deploy(web("web:1")).state == State.SUCCEEDED
    site.seen.clear()
    return site


def versions_seen(site: Site) -> list[list[str]]:
    """Return what clients have got in turn. The route and the port must always agree."""
    assert all(of_route == of_port for of_route, of_port in site.seen)
    return [of_route for of_route, _ in site.seen]


def test_routes_ports_and_the_name_switch_together_and_old_tasks_stay_for_the_watch(site: Site):
    site.send(web("slow:3"))
    site.run(2)
    assert (site.of_name("web"), site.running_images("web")) == (OLD, OLD)
    site.run(18)
    assert (site.of_name("web"), site.running_images("web")) == (["slow:3"] * 3, ["slow:3"] * 3 + OLD)
    assert site.finish(2).state == State.SUCCEEDED
    assert site.running_images("web") == ["slow:3"] * 3
    assert versions_seen(site) == [OLD, ["slow:3"] * 3]
    assert site.named("web").update_status.state is UpdateState.COMPLETED


def test_crash_in_the_watch_switches_back_to_the_same_tasks(site: Site):
    old_tasks = site.serving("web")
    release = site.deploy(web("fails:10"))
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.TASK_FAILED)
    assert versions_seen(site) == [OLD, ["fails:10"] * 3, ["fails:10"] * 2, OLD]
    assert site.named("web").changed_by == "the cluster (revert of release 2)"
    site.run(2)
    assert site.serving("web") == old_tasks


def test_rollback_is_a_switch_too(site: Site):
    site.deploy(web("web:2"))
    assert site.deploy(is_rollback=True, revert=Revert.NEVER).state == State.SUCCEEDED  # as the command sends it
    assert versions_seen(site) == [OLD, NEW, OLD]
    assert site.named("web").update_status.state is UpdateState.ROLLBACK_COMPLETED


@pytest.mark.parametrize("replicas", [1, 5])
def test_old_tasks_keep_their_number_until_the_new_number_has_passed(site: Site, replicas: int):
    assert site.deploy(web("web:2", replicas)).state == State.SUCCEEDED
    assert versions_seen(site) == [OLD, ["web:2"] * replicas]
    assert site.running_images("web") == ["web:2"] * replicas
    assert site.started.count(("web", "web:1")) == 3


@pytest.mark.parametrize("replicas", [0, 1, 5])
def test_scaling_during_the_watch_is_kept(site: Site, replicas: int):
    site.send(web("web:2"))
    site.run(5)
    service = site.named("web")
    site.update(service.id, replace(service.spec, replicas=replicas))
    assert site.finish(2).state == State.SUCCEEDED
    assert site.running_images("web") == ["web:2"] * replicas


def test_scaling_down_during_the_watch_keeps_a_new_task_in_a_slot_whose_old_task_goes():
    site = Site()
    site.deploy(web("slow:3"))
    site.send(web("web:2"))
    site.run(3)
    service = site.named("web")
    first = next(task for task in site.live(service.id) if task.slot == 1 and not task.is_on_trial)
    site.report(first.id, TaskState.FAILED, 1)  # so scaling removes this slot first
    site.seen.clear()
    site.update(service.id, replace(service.spec, replicas=1))
    assert versions_seen(site) == [NEW, ["web:2"]]


def test_scaling_down_removes_the_new_tasks_first_that_are_not_ready(site: Site):
    site.send(web("web:2"))
    service = site.named("web")
    (last,) = (task for task in site.live(service.id) if task.slot == 3 and task.is_on_trial)
    site.report(last.id, TaskState.RUNNING)
    site.update(service.id, replace(service.spec, replicas=1))
    site.wait(0.1)
    assert site.of_route() == ["web:2"]


@pytest.mark.parametrize("end", ["cancel", "deployment", "crash"])
def test_new_tasks_serve_until_their_replacement_if_the_old_tasks_are_gone(end: str):
    def overlapping(image: str):
        return web(image, 2, rollback=SAFE_UPDATE)

    site = Site()
    site.deploy(overlapping("slow:3"))
    site.send(overlapping("web:2"))
    site.run(3)
    tasks = site.live(site.named("web").id)
    for task in tasks:
        if not task.is_on_trial:
            site.report(task.id, TaskState.FAILED, 1)
    site.seen.clear()
    if end == "cancel":
        site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    elif end == "deployment":
        site.send(overlapping("slow:4"))
    else:
        site.report(tasks[-1].id, TaskState.FAILED, 1)
    site.run(60)
    assert all(versions_seen(site))
    assert site.running_images("web") == ["slow:4" if end == "deployment" else "slow:3"] * 2


@pytest.mark.parametrize("image", ["slow:600", "web:2"], ids=["before the switch", "in the watch"])
def test_autoscaler_follows_the_load_of_the_version_that_has_the_clients(image: str):
    labels = {"pyswarm.autoscale": "2-10", "pyswarm.autoscale.cpu": "0.28"}
    site = Site()
    site.deploy(web("web:1", 2, labels=labels))
    site.send(web(image, 2, labels=labels), server("other", "slow:600"))

    def load_of(task: Task) -> TaskLoad:
        serving = site.of_route()
        return TaskLoad(1 / len(serving) if task.spec.container.image in serving else 0, 0)

    for _ in range(40):
        site.run(5)
        report_usage(site, ["node-0", "node-1"], load_of)
    assert site.named("web").trial is not None
    assert (site.named("web").spec.replicas, len(site.of_route())) == (4, 4)


SIDECAR = server("shop_log", "log:1", labels={SIDECAR_OF: "web"})


def test_sidecar_is_refused_during_a_switch_with_advice_that_fits():
    site = Site()
    site.deploy(app("shop_web", "web:1"))
    site.send(app("shop_web", "web:2"))
    with pytest.raises(ServiceRefused, match="a release is updating service shop_web: wait"):
        site.send(app("shop_web", "web:3"), SIDECAR)


def test_revert_ends_when_the_failed_tasks_have_stopped(site: Site):
    site.send(web("web:2"))
    site.run(8)
    site.keeps_running = {task.id for task in site.running(site.named("web").id) if task.is_on_trial}
    site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    site.run(20)
    assert (release_of(site, 2).state, site.of_route()) == (State.REVERTING, OLD)
    site.keeps_running = set()
    assert site.finish(2).state == State.REVERTED


def test_revert_of_a_switch_brings_a_removed_sidecar_back():
    site = Site()
    site.deploy(app("shop_web", "web:1"), SIDECAR)
    site.send(app("shop_web", "web:2"), server("other", "fails:5"), prune=True)
    site.run(3)
    assert site.of_name("shop_web") == ["web:2"]
    assert site.finish(2).state == State.REVERTED
    site.run(5)
    assert (site.running_images("shop_web"), site.running_images("shop_log")) == (["web:1"], ["log:1"])


@pytest.mark.parametrize("name", ["web", "renamed"])
def test_cluster_restored_from_a_backup_of_the_watch_ends_the_release(site: Site, name: str):
    site.send(replace(web("web:2"), name=name), prune=True)
    site.run(5)
    node = replace(site.node("node-0"), id="new")
    site.write(lambda tx: with_first_node(tx, node, site.now))
    site.lead()
    assert site.finish(2).state == State.SUCCEEDED
    assert (site.of_route(), site.of_port(), site.running_images(name)) == (NEW, NEW, NEW)


@pytest.mark.parametrize("is_on_trial", [False, True])
def test_drained_node_does_not_fail_a_switch(site: Site, is_on_trial: bool):
    site.send(web("web:2"))
    site.run(5)
    task = next(task for task in site.live(site.named("web").id) if task.slot == 1 and task.is_on_trial == is_on_trial)
    node = site.node(task.node_id)
    site.change_node(node.id, spec=replace(node.spec, availability=Availability.DRAIN))
    assert site.finish(2).state == State.SUCCEEDED
    assert all(versions_seen(site))
    assert site.running_images("web") == NEW


def test_three_dependent_services_take_one_watch_and_revert_together():
    def stack(version: int, last: str):
        return app("a", f"a:{version}"), app("b", f"b:{version}", needs="a"), app("c", last, needs="b")

    site = Site()
    site.deploy(*stack(1, "c:1"))
    begin = site.now
    assert site.deploy(*stack(2, "c:2")).state == State.SUCCEEDED
    assert site.now - begin < 30 * SECOND
    tasks = [site.serving(name) for name in "abc"]
    site.send(*stack(3, "slow:60"))
    site.run(50)
    assert site.running_images("a") == ["a:2", "a:3"]  # its own monitor period is over
    site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    assert site.finish(3).state == State.REVERTED
    site.run(2)
    assert [site.serving(name) for name in "abc"] == tasks


def test_old_proxy_keeps_its_old_backend_and_other_clients_get_the_new_one():
    site = Site()
    site.deploy(app("back", "back:1"), app("proxy", "proxy:1", needs="back"), app("other", "other:1", needs="back"))
    (old_proxy,) = site.running(site.named("proxy").id)
    (other,) = site.running(site.named("other").id)
    relabelled = app("other", "other:1", needs="back", labels={"team": "shop"})
    site.send(app("back", "back:2"), app("proxy", "slow:10", needs="back"), relabelled)
    site.run(5)
    assert site.reached_by(old_proxy, "back") == ["back:1"]
    assert site.reached_by(other, "back") == ["back:2"]
    assert site.finish(2).state == State.SUCCEEDED
    assert site.reached_by(old_proxy, "back") == ["back:2"]


def test_listening_service_without_a_named_port_overlaps_only_in_a_release():
    def back(image: str):
        return app("back", image, labels={ready.LABEL: ""}, update=UpdateConfig(monitor=20 * SECOND))

    site = Site()
    site.deploy(back("back:1"))
    site.send(back("slow:5"))
    site.run(3)
    (new,) = (task for task in site.live(site.named("back").id) if task.is_on_trial)
    assert (site.of_name("back"), new.peers.ports) == (["back:1"], (8000,))
    site.finish(2)
    site.update(site.named("back").id, back("slow:6"))
    site.run(3)
    assert site.of_name("back") == []


def test_service_that_does_not_listen_stays_stop_first():
    def worker(image: str):
        return app("worker", image, labels={ready.LABEL: ""}, update=UpdateConfig(monitor=20 * SECOND))

    site = Site()
    site.deploy(worker("deaf:1"))
    site.send(worker("deaf:2"))
    for _ in range(10):
        site.run(1)
        assert len(site.running_images("worker")) <= 1


@pytest.mark.parametrize(
    ("spec", "options"),
    [
        (web("web:2", labels={updates.SWITCH: "false"}), {}),
        (web("web:2"), {"revert": Revert.NEVER}),
        (web("web:2"), {"keep_paused": ("web",)}),
        (web("web:2"), {"is_safe": False}),
        (web("web:2", updates.MAX_SWITCHED + 1), {}),
    ],
)
def test_other_updates_go_in_batches(site: Site, spec, options):
    site.send(spec, **options)
    assert site.named("web").trial is None
    assert site.finish(2).state == State.SUCCEEDED


def test_update_continues_in_batches_without_room_for_all():
    def large(image: str):
        spec = web(image)
        return replace(spec, task=replace(spec.task, resources=ResourceRequirements(None, Resources(2 * 10**9))))

    site = Site()
    site.deploy(large("web:1"))
    site.seen.clear()
    assert site.deploy(large("web:2")).state == State.SUCCEEDED
    assert min(map(len, versions_seen(site))) == 3
    assert site.running_images("web") == NEW


def test_second_deployment_leaves_the_clients_where_they_are(site: Site):
    site.send(web("web:2"))
    site.run(5)
    assert site.deploy(web("slow:9")).state == State.SUCCEEDED
    assert versions_seen(site) == [OLD, NEW, ["slow:9"] * 3]


def test_revert_of_a_second_deployment_returns_to_the_proved_version(site: Site):
    site.send(web("web:2"))
    site.run(5)
    assert site.deploy(web("fails:5")).state == State.REVERTED
    assert versions_seen(site)[:5] == [OLD, NEW, ["fails:5"] * 3, ["fails:5"] * 2, NEW]
    assert all(versions_seen(site))
    assert (site.of_route(), site.images()["web"]) == (OLD, "web:1")


def test_deployment_of_the_old_version_in_a_watch_only_switches_back(site: Site):
    old_tasks = site.serving("web")
    site.send(web("web:2"))
    site.run(5)
    assert site.deploy(web("web:1")).state == State.SUCCEEDED
    assert (versions_seen(site), site.serving("web")) == ([OLD, NEW, OLD], old_tasks)


def test_clients_return_to_the_old_task_while_the_new_one_is_lost():
    site = Site()
    site.deploy(web("web:1", 1))
    site.send(web("slow:3", 1))
    site.run(8)
    old, new = site.live(site.named("web").id)
    assert old.node_id != new.node_id
    site.seen.clear()
    site.set_state(new.node_id, NodeState.DOWN)
    site.wait(0.1)
    assert versions_seen(site) == [[], ["web:1"], ["slow:3"]]
    assert site.finish(2).state == State.SUCCEEDED
    assert site.of_port() == ["slow:3"]


def test_release_past_its_watch_cannot_be_cancelled_and_counts_as_a_success(site: Site):
    site.send(web("web:2"))
    site.run(2)
    site.wait(30)
    stopping = [task for task in site.running(site.named("web").id) if task.desired_state is TaskState.SHUTDOWN]
    assert [drain_timeout_of(site.store, task) for task in stopping] == [30 * SECOND] * 3
    assert release_of(site, 2).state == State.RUNNING
    with pytest.raises(FailedPrecondition, match="has passed its watch"):
        site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    third = site.deploy(web("fails:1"))
    assert (release_of(site, 2).state, third.previous, site.images()["web"]) == (State.SUCCEEDED, 2, "web:2")


def test_stop_does_not_wait_for_requests_while_the_next_task_waits_for_it(site: Site):
    site.keeps_running = set(site.serving("web"))
    site.update(site.named("web").id, web("web:2", update=UpdateConfig()))
    site.run(2)  # the next task gets prepared
    (stopping,) = (task for task in site.tasks(site.named("web").id) if task.desired_state is TaskState.SHUTDOWN)
    assert drain_timeout_of(site.store, stopping) == 0


# Errors


def serve(site: Site, number: int, name: str, errors: int) -> int:
    """Send four requests a second until the release has failed or ended. Return their number."""
    count = 0
    while release_of(site, number).state == State.RUNNING:
        site.request(name, 4, errors)
        count += 4
    return count


def test_version_that_gives_only_errors_is_reverted_within_30_requests(site: Site):
    site.request("web", 50)
    site.send(web("web:2"))
    site.run_until_change()
    assert serve(site, 2, "web", errors=4) <= 30
    release = site.finish(2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.ERRORS)
    assert "and 0 of 50 before" in release.cause.message
    assert versions_seen(site) == [OLD, NEW, OLD]


@pytest.mark.parametrize(("hanging", "state"), [(14, State.SUCCEEDED), (60, State.REVERTED)])
def test_repair_is_not_reverted_for_requests_that_have_hung_since_the_outage(site: Site, hanging: int, state: State):
    site.request("web", 166, errors=24)
    site.send(web("web:2"))
    for second in range(25):
        if second < hanging:
            site.request("web", 8, errors=5)
        else:
            site.request("web", 4)
    assert site.finish(2).state == state


def test_errors_of_an_unchanged_proxy_revert_its_backend():
    site = Site()
    site.deploy(web("proxy", needs="back"), app("back", "back:1"))
    site.request("web", 50)
    site.send(web("proxy", needs="back"), app("back", "back:2"))
    serve(site, 2, "web", errors=2)
    assert (site.finish(2).state, site.of_name("back")) == (State.REVERTED, ["back:1"])


def test_errors_from_before_or_during_a_migration_revert_nothing(site: Site):
    site.request("web", 50)
    site.send(migration("m:30"), web("web:2", after="migrate"))
    while site.of_route() == OLD:
        site.request("web", 4, errors=4)
    serve(site, 2, "web", errors=0)
    assert site.finish(2).state == State.SUCCEEDED
    for _ in range(10):
        site.request("web", 4, errors=4)
    site.send(web("web:3"), prune=True)
    serve(site, 3, "web", errors=4)
    assert site.finish(3).state == State.SUCCEEDED


def test_new_leader_watches_the_errors_again_with_the_stored_counts(site: Site):
    site.request("web", 50)
    site.send(web("web:2"))
    site.run(19)
    site.change_leader()
    site.run(10)
    assert release_of(site, 2).state in ACTIVE
    serve(site, 2, "web", errors=4)
    assert "and 0 of 50 before" in site.finish(2).cause.message


@pytest.mark.parametrize("visits", [0, 1, 2, 3])
def test_release_that_fails_most_requests_is_reverted_however_few_came_before(site: Site, visits: int):
    site.request("web", visits)
    site.send(web("web:2"))
    site.run_until_change()
    serve(site, 2, "web", errors=3)
    assert site.finish(2).state == State.REVERTED


def test_errors_in_a_fifth_of_the_requests_revert_a_release(site: Site):
    site.request("web", 600)
    site.send(web("web:2"))
    while release_of(site, 2).state == State.RUNNING:
        site.request("web", 10, errors=2)
    assert site.finish(2).state == State.REVERTED


def test_errors_while_clients_reconnect_after_an_outage_do_not_count(site: Site):
    def database(image: str):
        return app("db", image, update=UpdateConfig(monitor=20 * SECOND), labels={updates.SWITCH: "false"})

    site.deploy(web("web:1"), database("db:1"))
    site.request("web", 600)
    site.send(web("web:1"), database("db:2"))
    for _ in range(10):
        site.request("web", 10, errors=10)
    assert site.finish(3).state == State.SUCCEEDED


# Ports that never open, and problems after the watch


def test_release_fails_if_no_published_port_opens():
    site = Site()
    release = site.deploy(app("web", "deaf:1", port=8080))
    assert (release.state, release.cause.code) == (State.FAILED, Cause.NOT_READY)
    assert "does not listen on port 8000" in release.cause.message


def test_exposed_port_that_was_never_open_blocks_nothing():
    site = Site()
    assert [site.deploy(app("web", f"deaf:{number}")).state for number in (1, 2)] == [State.SUCCEEDED] * 2


def test_crashes_after_the_watch_name_the_release_and_the_way_back(site: Site):
    assert site.deploy(web("fails:40"), server("other", "other")).state == State.SUCCEEDED
    site.run(80)
    (finding,) = (item for item in of_service(site.store, site.named("web"), site.now) if item.code is Code.FAILURES)
    assert finding.is_problem
    assert finding.message.startswith("since release 2: ")
    assert finding.command == "pyswarm stack rollback shop"
    assert site.images()["web"] == "fails:40"


def test_new_tasks_are_spread_whatever_the_nodes_of_the_old_ones():
    site = Site()
    site.put_node(replace(site.node("node-0"), id="node-2"))
    site.deploy(web("web:1", 2))
    for node_id in {task.node_id for task in site.live(site.named("web").id)}:
        on_node = Placement(constraints=(f"node.id=={node_id}",))
        site.create(spec(3, name=f"busy-{node_id}", placement=on_node))
    site.deploy(web("web:2", 2))
    assert len({task.node_id for task in site.live(site.named("web").id)}) == 2
