"""Tasks stay with the data of their volumes."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from core.model import (
    Availability,
    EndpointSpec,
    LocalState,
    LocalVolume,
    NodeState,
    Placement,
    PortConfig,
    PublishMode,
    ResourceRequirements,
    Resources,
    ServiceMode,
    TaskState,
    TaskStatus,
    UpdateConfig,
    UpdateOrder,
    Volume,
    VolumeAction,
)
from core.settings.volumes import PLACEMENT, options_digest
from manager.control.explain import Scratch, explain_service
from manager.diagnosis.counts import count_tasks
from manager.hazards.judge import hazards_of
from manager.hazards.nodes import of_drain
from manager.hazards.proposal import Proposal
from manager.scheduler.scheduler import MAX_TASKS
from manager.storage.volumes import problems
from manager.transactions import nodes
from manager.validation import validate_service_spec
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

START_FIRST = UpdateConfig(order=UpdateOrder.START_FIRST)
HOST_PORT = EndpointSpec(ports=(PortConfig(target_port=80, published_port=80, publish_mode=PublishMode.HOST),))


@pytest.fixture
def cluster():
    return VolumeCluster()


def on(node_id):
    return Placement(constraints=(f"node.id=={node_id}",))


def places(cluster, service):
    return {task.slot: task.node_id for task in cluster.live(service.id)}


def test_updates_crashes_and_a_new_deployment_keep_the_node(cluster):
    db = cluster.deploy(using())
    home = cluster.volume().node_id
    cluster.deploy(using(mount("x", placement="any"), name="load", replicas=4, placement=on(home)))
    for _ in range(3):
        cluster.force_update(db)
        cluster.follow()
        cluster.wait(6)
        cluster.report(cluster.only_task(db).id, TaskState.FAILED)
        cluster.wait(6)
        cluster.follow()
    cluster.rebalance(db.id, 1, UpdateOrder.STOP_FIRST)
    assert {task.node_id for task in cluster.tasks(db.id)} == {home}
    assert cluster.service(db.id).rebalance.completed_at
    cluster.remove_service(db.id)
    cluster.follow()
    cluster.change_leader()
    assert cluster.only_task(cluster.deploy(using())).node_id == home
    assert cluster.volume().generation == 1


def test_REP_05_REP_07_DSP_11_pinned_task_is_left_alone_while_its_node_is_down(cluster):
    db = cluster.deploy(using())
    task = cluster.only_task(db)
    cluster.set_state(task.node_id, NodeState.DOWN)
    cluster.change_leader()
    cluster.wait(2 * 24 * 3600)
    assert cluster.tasks(db.id) == [task]
    assert count_tasks(cluster.store, db).running == 0
    assert f"db.1 waits for its data: volume data is on {task.node_id}, which is down" in cluster.problems(db)
    assert "pyswarm volume forget data --node-is-off" in cluster.problems(db)
    cluster.set_state(task.node_id, NodeState.READY)
    assert (cluster.tasks(db.id), cluster.problems(db)) == ([task], "")


def test_placement_any_releases_a_task_that_waits_for_its_node(cluster):
    db = cluster.deploy(using())
    home = cluster.volume().node_id
    cluster.set_state(home, NodeState.DOWN)
    cluster.command(VolumeAction.UPDATE, labels={PLACEMENT: "any"})
    assert cluster.only_task(db).node_id not in ("", home)


def test_REP_07_drain_stops_a_pinned_task_until_the_node_is_active(cluster):
    db = cluster.deploy(using())
    home = cluster.volume().node_id
    assert "so the tasks of db stop" in next(of_drain(cluster.store, cluster.node(home))).message
    cluster.set_availability(home, Availability.DRAIN)
    cluster.follow()
    assert "which is drained" in cluster.only_task(db).status.err
    cluster.set_availability(home, Availability.ACTIVE)
    assert cluster.only_task(db).node_id == home


@pytest.mark.parametrize(
    "spec",
    [
        using(mount(placement="any")),
        using(mount(options={"type": "nfs"})),
        using(mount("data-{{.Node.Hostname}}")),
        using(mount("data-{{.Task.ID}}")),
        using(mount("")),
        using(mount(read_only=True)),
        using(replicas=3, placement=Placement(max_replicas=1)),
        using(replicas=3, placement=Placement(max_replicas=2)),
        replace(using(replicas=3), endpoint=HOST_PORT),
        using(replace(mount(), target="/var/lib/mysql"), replicas=3),  # Docker's clients are not refused
        using(replicas=None, mode=ServiceMode.GLOBAL),
    ],
)
def test_volumes_that_are_not_bound(cluster, spec):
    service = cluster.deploy(spec)
    task = cluster.live(service.id)[0]
    cluster.set_state(task.node_id, NodeState.DOWN)
    assert cluster.task(task.id).desired_state is TaskState.SHUTDOWN
    assert cluster.store.all(Volume) == []


def test_external_volume_with_options_is_not_bound(cluster):
    cluster.report_volumes("b", volumes=(LocalVolume("data", options="nfs"),))
    db = cluster.deploy(using())
    assert (cluster.only_task(db).volumes, cluster.problems(db)) == ((), "")


def test_volume_with_other_options_is_a_problem(cluster):
    old = options_digest("", {"device": ":/old"})
    cluster.report_volumes("a", volumes=(LocalVolume("data", options=old),))
    assert not cluster.problems(cluster.deploy(using(mount(options={"device": ":/old"}), placement=on("a"))))
    spec = using(mount(options={"device": ":/new"}), name="new", placement=on("a"))
    assert "exists on a with another driver or other driver_opts" in cluster.problems(cluster.deploy(spec))
    assert "other driver_opts" in problems.of_spec(cluster.store, spec)[0]
    assert "there, which deletes the data" in problems.of_spec(cluster.store, spec)[0]


def test_services_that_share_a_volume_run_on_its_home(cluster):
    reader = cluster.deploy(using(mount(read_only=True), name="reader", replicas=3))
    services = [reader, cluster.deploy(using()), cluster.deploy(using(name="web", replicas=3))]
    assert {task.node_id for item in services for task in cluster.live(item.id)} == {cluster.volume().node_id}


def test_volumes_on_two_nodes_make_their_task_wait(cluster):
    cluster.deploy(using(mount("x"), name="x", placement=on("a")))
    cluster.deploy(using(mount("y"), name="y", placement=on("b")))
    both = cluster.deploy(using(mount("x"), mount("y")))
    assert "pyswarm volume move y --to a" in cluster.only_task(both).status.err


def test_RST_09_UPD_08_successor_waits_for_the_real_end_also_with_start_first(cluster):
    spec = replace(using(), update=START_FIRST)
    db = cluster.deploy(spec)
    assert "updates stop the old task first" in problems.of_spec(cluster.store, spec)[0]
    old = cluster.only_task(db)
    cluster.force_update(db)
    cluster.wait(3600)
    assert cluster.task(old.id).desired_state is TaskState.SHUTDOWN
    assert cluster.only_task(db).desired_state is TaskState.READY
    cluster.report(old.id, TaskState.SHUTDOWN)
    assert cluster.only_task(db).desired_state is TaskState.RUNNING


def test_sharing_all_lets_old_and_new_task_overlap(cluster):
    db = cluster.deploy(replace(using(mount(sharing="all")), update=START_FIRST))
    cluster.force_update(db)
    found = [(task.node_id, task.desired_state) for task in cluster.live(db.id)]
    assert found == 2 * [(cluster.volume().node_id, TaskState.RUNNING)]


def test_REP_03_each_slot_returns_to_its_own_volume(cluster):
    spec = using(mount("data-{{.Task.Slot}}"), replicas=5)
    db = cluster.deploy(spec)
    before = places(cluster, db)
    for replicas in (3, 1, 5):
        cluster.update(db.id, replace(spec, replicas=replicas))
        cluster.follow()
        assert places(cluster, db) == {slot: before[slot] for slot in range(1, replicas + 1)}
    assert {slot: cluster.volume(f"data-{slot}").node_id for slot in before} == before


@pytest.mark.parametrize("sizes", [[3], [1, 4], [3, 0, 2], [4, 1, 3]])
def test_all_replicas_run_on_the_home(cluster, sizes):
    web = cluster.deploy(using(replicas=sizes[0]))
    for size in sizes:
        assert problems.of_spec(cluster.store, using(replicas=size)) == []
        cluster.update(web.id, using(replicas=size))
        cluster.follow()
        assert list(places(cluster, web).values()) == size * [cluster.volume().node_id]
    assert (cluster.volume().generation, cluster.problems(web)) == (1, "")


def test_replicas_of_one_volume_may_start_first(cluster):
    spec = replace(using(replicas=2), update=START_FIRST)
    web = cluster.deploy(spec)
    cluster.force_update(web)
    assert [task.desired_state for task in cluster.live(web.id)].count(TaskState.RUNNING) > 2
    assert problems.of_spec(cluster.store, spec) == []


def test_empty_volumes_of_readers_do_not_split_the_replicas(cluster):
    reader = cluster.deploy(using(mount(read_only=True), name="reader", replicas=3))
    for node_id in "abc":
        cluster.report_volumes(node_id, volumes=(LocalVolume("data"),))
    web = cluster.deploy(using(replicas=3))
    assert {*places(cluster, web).values(), *places(cluster, reader).values()} == {cluster.volume().node_id}


def test_volume_that_exists_on_several_nodes_stays_so_until_one_is_adopted(cluster):
    for node_id in "abc":
        cluster.report_volumes(node_id, volumes=(LocalVolume("data"),))
    web = cluster.deploy(using(replicas=3))
    assert set(places(cluster, web).values()) == set("abc")
    cluster.command(VolumeAction.ADOPT, node="b")
    cluster.follow()
    assert list(places(cluster, web).values()) == 3 * ["b"]


def test_REP_03_first_replica_keeps_its_volume_when_each_node_gets_one(cluster):
    spec = using(placement=Placement(max_replicas=1))
    db = cluster.deploy(spec)
    first = cluster.only_task(db)
    cluster.update(db.id, replace(spec, replicas=3))
    cluster.follow()
    assert (len(set(places(cluster, db).values())), cluster.problems(db)) == (3, "")
    cluster.update(db.id, spec)
    cluster.follow()
    assert (cluster.only_task(db), cluster.volume().generation) == (first, 1)


def test_last_replica_binds_the_volume_of_its_node(cluster):
    spec = using(replicas=3, placement=Placement(max_replicas=1))
    db = cluster.deploy(spec)
    cluster.update(db.id, replace(spec, replicas=1))
    assert cluster.volume().node_id == cluster.only_task(db).node_id


def test_volume_without_data_follows_a_corrected_constraint(cluster):
    db = cluster.create(using(placement=on("a")))
    cluster.report(cluster.only_task(db).id, TaskState.REJECTED)
    retried = cluster.only_task(db)
    cluster.update(db.id, using(placement=on("b")))
    cluster.report_status("a", retried.id, TaskStatus(cluster.now, TaskState.SHUTDOWN))
    assert (cluster.only_task(db).node_id, cluster.volume().left) == ("b", None)


def test_SCH_01_constraint_that_excludes_the_home_makes_the_task_wait(cluster):
    db = cluster.deploy(using(placement=on("a")))
    cluster.update(db.id, using(placement=on("b")))
    cluster.follow()
    assert "volume data is on a, which cannot take the task (node.id is a" in cluster.problems(db)


def test_UPD_02_changed_settings_restart_no_task(cluster):
    db = cluster.deploy(using())
    task = cluster.only_task(db)
    cluster.update(db.id, using(mount(placement="move")))
    assert (cluster.only_task(db), cluster.volume().labels) == (task, {PLACEMENT: "move"})


def test_unknown_label_is_refused_with_a_suggestion():
    with pytest.raises(InvalidArgument, match=r"did you mean pyswarm\.volume\.placement"):
        validate_service_spec(using(mount(placment="pin")))


def test_only_existing_copy_is_adopted(cluster):
    cluster.report_volumes("c", volumes=(LocalVolume("data"),))
    assert problems.plan_of(cluster.store, using()) == ["volume data exists on c, and stays there (placement pin)"]
    assert cluster.only_task(cluster.create(using())).node_id == "c"


def test_two_unknown_copies_need_adoption(cluster):
    for node_id in "bc":
        cluster.report_volumes(node_id, volumes=(LocalVolume("data"),))
    db = cluster.deploy(using())
    assert "volume data exists on b and c" in cluster.problems(db)
    cluster.command(VolumeAction.ADOPT, node="c")
    assert cluster.only_task(db).node_id == "c"


def test_new_volume_waits_for_the_report_of_a_connected_node(cluster):
    empty = cluster.node("c").volumes
    cluster.change_node("c", volumes=None)
    db = cluster.create(using())
    assert "c has not reported" in cluster.only_task(db).status.err
    cluster.change_node("c", volumes=replace(empty, volumes=(LocalVolume("data"),)))
    assert cluster.only_task(db).node_id == "c"


def lose_volume(cluster, db, state):
    volume = cluster.volume()
    cluster.update(db.id, using(replicas=0))
    cluster.follow()
    cluster.report_volumes(volume.node_id, volumes=(LocalVolume("data", volume.id, 1, state),))
    cluster.update(db.id, using())


def test_missing_volume_makes_the_task_wait_until_it_is_forgotten(cluster):
    db = cluster.deploy(using())
    lose_volume(cluster, db, LocalState.MISSING)
    assert "volume data is missing on" in cluster.only_task(db).status.err
    cluster.command(VolumeAction.FORGET)
    assert cluster.only_task(db).volumes[0].generation == 2


def test_volume_removed_through_the_socket_starts_empty(cluster):
    db = cluster.deploy(using())
    old = cluster.volume()
    lose_volume(cluster, db, LocalState.REMOVED)
    assert cluster.only_task(db).volumes[0].volume_id != old.id


def test_only_an_operator_declares_a_home_lost(cluster):
    db = cluster.deploy(using())
    home = cluster.volume().node_id
    cluster.set_state(home, NodeState.DOWN)
    with pytest.raises(FailedPrecondition, match="--node-is-off"):
        cluster.command(VolumeAction.FORGET)
    with pytest.raises(FailedPrecondition, match="has the data of these volumes: data"):
        cluster.write(lambda tx: nodes.remove_node(tx, home, False, (), cluster.now))
    cluster.command(VolumeAction.FORGET, node_is_off=True)
    assert cluster.only_task(db).node_id not in ("", home)


def test_node_that_joins_again_is_the_home_again(cluster):
    db = cluster.deploy(using())
    home = cluster.node(cluster.volume().node_id)
    cluster.write(lambda tx: nodes.remove_node(tx, home.id, True, (), cluster.now))
    cluster.settle()
    assert "was removed from the cluster" in cluster.only_task(db).status.err
    cluster.put_node(replace(home, id="again", volumes=replace(home.volumes, volumes=())))
    cluster.report_volumes("again", volumes=home.volumes.volumes)
    assert (cluster.only_task(db).node_id, cluster.volume().generation) == ("again", 1)


def test_node_that_joins_again_beside_its_old_entry_gets_advice_that_loses_nothing(cluster):
    db = cluster.deploy(using())
    home = cluster.node(cluster.volume().node_id)
    cluster.set_state(home.id, NodeState.DOWN)
    cluster.put_node(replace(home, id="again", volumes=replace(home.volumes, volumes=())))
    cluster.report_volumes("again", volumes=home.volumes.volumes)
    cluster.settle()
    assert f"`pyswarm node rm --force {home.id}`" in cluster.problems(db)
    assert "forget" not in cluster.problems(db)
    cluster.write(lambda tx: nodes.remove_node(tx, home.id, True, (), cluster.now))
    cluster.settle()
    assert (cluster.only_task(db).node_id, cluster.volume().generation) == ("again", 1)


def test_prefer_adopts_volumes_and_still_fails_over():
    cluster = VolumeCluster("prefer")
    db = cluster.deploy(using())
    task = cluster.only_task(db)
    cluster.write(lambda tx: (tx.delete(Volume, cluster.volume().id), tx.change(task, volumes=())))
    cluster.change_leader()
    cluster.follow()
    assert (cluster.only_task(db).id, cluster.volume().node_id) == (task.id, task.node_id)
    cluster.set_state(task.node_id, NodeState.DOWN)
    cluster.follow()
    assert cluster.only_task(db).status.state is TaskState.RUNNING
    assert f"The data is on {task.node_id}, which was down" in cluster.problems(db)
    cluster.command(VolumeAction.ADOPT, node=cluster.volume().node_id)
    assert cluster.problems(db) == ""


def test_prefer_waits_for_a_broken_connection_and_for_the_old_task():
    cluster = VolumeCluster("prefer")
    db = cluster.deploy(using(resources=ResourceRequirements(reservations=Resources(nano_cpus=3 * 10**9))))
    home = cluster.volume().node_id
    cluster.force_update(db)
    assert cluster.only_task(db).node_id == ""
    cluster.suspects.add(home)
    cluster.follow()
    assert cluster.only_task(db).node_id == ""
    cluster.suspects.clear()
    cluster.wait(2)
    assert (cluster.only_task(db).node_id, cluster.volume().left) == (home, None)


def test_prefer_does_not_take_the_volume_from_a_service_that_still_runs():
    cluster = VolumeCluster("prefer")
    db = cluster.deploy(using(placement=on("a")))
    task = cluster.only_task(db)
    other = cluster.deploy(using(name="other", placement=on("b")))
    assert (cluster.only_task(db), cluster.volume().node_id) == (task, "a")
    assert "other.1 runs away from its data" in cluster.problems(other)


def test_volume_that_is_bound_again_stays_where_its_task_runs(cluster):
    db = cluster.deploy(using(placement=on("a")))
    cluster.update(db.id, using(mount(placement="any"), placement=on("b")))
    cluster.follow()
    task = cluster.only_task(db)
    cluster.update(db.id, using(placement=on("b")))
    assert (cluster.only_task(db).id, cluster.volume().node_id, cluster.volume().left.hostname) == (task.id, "b", "a")


def test_volume_that_was_filled_again_by_hand_can_be_adopted(cluster):
    db = cluster.deploy(using())
    home = cluster.volume().node_id
    lose_volume(cluster, db, LocalState.MISSING)
    cluster.command(VolumeAction.ADOPT, node=home)
    assert (cluster.only_task(db).node_id, cluster.volume().has_data, cluster.volume().origin) == (home, True, "")


def test_more_waiting_tasks_than_one_step_handles_come_to_rest(cluster):
    db = cluster.create(using(mount("data-{{.Task.Slot}}"), replicas=MAX_TASKS + 10, placement=on("a")))
    cluster.report_all_running(db.id)
    cluster.set_availability("a", Availability.DRAIN)
    cluster.set_state("b", NodeState.DOWN)
    assert all("which is drained" in task.status.err for task in cluster.live(db.id))


def test_explanation_names_the_volume_for_the_other_nodes(cluster):
    db = cluster.deploy(using())
    home = cluster.volume().node_id
    cluster.set_state(home, NodeState.DOWN)
    found = explain_service(Scratch(cluster.store.copy()(), (), cluster.now), cluster.service(db.id))
    assert found.message == "1 of 1 task of db cannot be replaced, because the node with the data is down"
    reasons = {fit.objections[0].reasons[0] for fit in found.nodes if fit.node_id != home}
    assert reasons == {f"volume data is on {home}"}


def test_report_on_volumes_keeps_the_version_of_the_node(cluster):
    before = cluster.node("a").meta
    cluster.report_volumes("a", volumes=(LocalVolume("other"),))
    assert (cluster.node("a").meta, cluster.follower.node("a")) == (before, cluster.node("a"))
    cluster.set_availability("a", Availability.PAUSE)
    assert cluster.node("a").meta.version > before.version


def test_plan_names_the_data_that_a_renamed_volume_leaves(cluster):
    cluster.deploy(using(placement=on("a")))
    hazard = hazards_of(cluster.store, Proposal({"db": using(mount("new"))}))[0]
    assert hazard.message.endswith("its data stays on a")


def test_rebalance_leaves_a_task_that_runs_away_from_its_data():
    cluster = VolumeCluster("prefer")
    cluster.deploy(using(placement=on("a")))
    web = cluster.deploy(using(name="web", replicas=3, placement=on("b")))
    cluster.update(web.id, using(name="web", replicas=3))
    before = cluster.tasks(web.id)
    assert cluster.rebalance(web.id, 1, UpdateOrder.STOP_FIRST).rebalance.completed_at
    assert cluster.tasks(web.id) == before


@pytest.mark.parametrize(("settings", "homes"), [({}, 2), ({"group": "shop"}, 1)])
def test_new_volumes_of_a_group_get_the_same_home(cluster, settings, homes):
    for name in ("one", "two"):
        cluster.deploy(using(mount(name, **settings), name=name))
    assert len({cluster.volume(name).node_id for name in ("one", "two")}) == homes


def test_group_yields_to_a_constraint(cluster):
    for name in "ab":
        cluster.deploy(using(mount(name, group="shop"), name=name, placement=on(name)))
    assert [cluster.volume(name).node_id for name in "ab"] == ["a", "b"]
