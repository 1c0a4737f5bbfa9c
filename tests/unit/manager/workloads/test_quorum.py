"""Services with the label `pyswarm.quorum`."""

import re
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition, ServiceRefused
from core.model import (
    Availability,
    HealthCheck,
    NodeSpec,
    NodeState,
    Placement,
    Release,
    ReleasedService,
    ServiceMode,
    ServiceSpec,
    TaskState,
    TransferStep,
    UpdateConfig,
    UpdateState,
    VolumeAction,
    VolumeCommand,
    VolumeJobKind,
)
from core.settings.labels import STACK
from core.settings.quorum import LABEL
from core.settings.releases import Action, State
from core.settings.volumes import BACKUP, BACKUP_ON_MIGRATION
from manager.diagnosis import Code, Phase, Severity, status_of
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from manager.notifications.causes import problems_in
from manager.releases.backups import planned_backups
from manager.releases.stopping import start_services, stop_services
from manager.rules.conditions import serves
from manager.rules.releases import newest_release, pending_backups
from manager.storage.volumes import commands
from pyswarm.daemon.metrics.cluster import LeaderCollector
from tests.support.memory.quorums import NEEDED, Members, database
from tests.support.memory.releases import release_of, request_for, server, submit
from tests.support.memory.small_cluster import spec
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

DRAINED = NodeSpec(availability=Availability.DRAIN)


@pytest.mark.parametrize(
    ("wanted", "error"),
    [
        (database("3"), "needs at least 4 replicas"),
        (database("0"), "from 1 to 14"),
        (database("majority"), "invalid quorum 'majority'"),
        (database(replicas=16), "at most 15 replicas"),
        (database(volume="data"), "a local volume for each replica"),
        (database(sharing="all"), "a local volume for each replica"),
        (database(placement="prefer"), "placement=pin"),
        (replace(database(), mode=ServiceMode.GLOBAL, replicas=None), "a fixed number of replicas"),
    ],
)
def test_quorum_that_cannot_be_kept_is_refused(wanted: ServiceSpec, error: str):
    with pytest.raises(ServiceRefused, match=error):
        Members(wanted)


def test_each_member_gets_its_own_node():
    cluster = Members(database(replicas=4))
    assert "another member of the service on 3 nodes" in cluster.member(4).status.err
    cluster.add_node()
    assert cluster.member(4).node_id == "d"
    with pytest.raises(FailedPrecondition, match="another member of db"):
        cluster.command(VolumeAction.MOVE, "data-1", node="d")


def test_label_is_refused_if_two_replicas_have_their_data_on_one_node():
    cluster = Members(replace(database(replicas=4), labels={}))
    with pytest.raises(ServiceRefused, match="pyswarm volume move data-4"):
        cluster.update(cluster.db.id, database(replicas=4))


@pytest.mark.parametrize("cause", ["down", "unhealthy", "drained"])
def test_drain_of_a_needed_member_is_refused_unless_forced(cause: str):
    cluster = Members()
    if cause == "down":
        cluster.lose(1)
    elif cause == "unhealthy":
        cluster.set_health(1, False)
    else:
        cluster.set_node(1, DRAINED)
    with pytest.raises(FailedPrecondition, match=NEEDED):
        cluster.set_node(2, DRAINED)
    assert 2 in cluster.untouched()
    cluster.set_node(2, DRAINED, force=True)
    assert 2 not in cluster.untouched()


@pytest.mark.parametrize("state", [TaskState.ASSIGNED, TaskState.STARTING])
def test_drain_of_a_needed_member_is_refused_while_an_update_restarts_it(state: TaskState):
    cluster = Members()
    old = cluster.member(3)
    cluster.force_update(cluster.db)
    if state is TaskState.STARTING:
        cluster.report(old.id, TaskState.SHUTDOWN)
        cluster.report(cluster.member(3).id, state)
    cluster.lose(1)
    assert cluster.member(3).status.state is state
    with pytest.raises(FailedPrecondition, match=NEEDED):
        cluster.set_node(3, DRAINED)


def test_restarting_member_is_drained_if_the_others_are_the_quorum():
    cluster = Members()
    cluster.force_update(cluster.db)
    node_id = cluster.member(3).node_id
    cluster.set_node(3, DRAINED)
    assert cluster.node(node_id).spec.availability is Availability.DRAIN


def constrained(constraint: str) -> ServiceSpec:
    return replace(database(), task=replace(database().task, placement=Placement(constraints=(constraint,))))


def test_label_of_a_node_excludes_only_an_unhealthy_member():
    cluster = Members(constrained("node.labels.disk!=slow"))
    cluster.set_health(1, False)
    with pytest.raises(FailedPrecondition, match=NEEDED):
        cluster.set_node(2, NodeSpec(labels={"disk": "slow"}))
    cluster.set_node(1, NodeSpec(labels={"disk": "slow"}))
    assert cluster.untouched() == [2, 3]


def test_mistyped_constraint_stops_only_one_member():
    cluster = Members()
    cluster.update(cluster.db.id, constrained("node.labels.dsik==ssd"))
    cluster.change_leader()
    cluster.follow()
    assert cluster.untouched() == [1, 2]


def test_update_replaces_one_member_at_a_time_and_the_unhealthy_one_first():
    cluster = Members()
    cluster.set_health(2, False)
    cluster.force_update(cluster.db)
    assert cluster.untouched() == [1, 3]
    cluster.run_agents(without=[cluster.member(3).node_id])
    assert cluster.untouched() == [1]
    cluster.follow()
    cluster.wait(6)
    assert cluster.service(cluster.db.id).update_status.state is UpdateState.COMPLETED


@pytest.mark.parametrize("other", ["being replaced", "lost"])
def test_update_keeps_a_needed_member_whose_check_fails_briefly(other: str):
    cluster = Members()
    cluster.wait(600)
    if other == "lost":
        cluster.lose(3)
    cluster.force_update(cluster.db)
    for _ in range(3):
        cluster.set_health(2, False)
        cluster.wait(60)
        cluster.set_health(2, True)
    assert cluster.untouched() == [1, 2]


def test_update_repairs_members_that_stay_unhealthy():
    cluster = Members()
    for slot in (1, 2, 3):
        cluster.set_health(slot, False)
    cluster.wait(60)
    cluster.force_update(cluster.db)
    cluster.change_leader()
    cluster.wait(29)
    assert cluster.untouched() == [1, 2, 3]
    assert "has a quorum of 2" in cluster.service(cluster.db.id).update_status.message
    cluster.wait(2)
    assert cluster.untouched() == []


def test_needed_member_that_is_unhealthy_is_not_drained_but_can_be_emptied():
    cluster = Members()
    cluster.lose(1)
    cluster.set_health(2, False)
    with pytest.raises(FailedPrecondition, match=NEEDED):
        cluster.set_node(2, DRAINED)
    cluster.command(VolumeAction.FORGET, "data-2")
    assert 2 not in cluster.untouched()


@pytest.mark.parametrize(
    ("update", "rollback", "advice"),
    [(0, 0, "update_config and rollback_config"), (15, 14, "rollback_config"), (15, 15, "")],
)
def test_update_warns_if_its_delay_is_shorter_than_the_health_check_needs(update: int, rollback: int, advice: str):
    wanted = database()
    container = replace(wanted.task.container, health_check=HealthCheck(("CMD", "check"), interval=5 * SECOND))
    delays = {"update": UpdateConfig(delay=update * SECOND), "rollback": UpdateConfig(delay=rollback * SECOND)}
    cluster = Members(replace(wanted, task=replace(wanted.task, container=container), **delays))
    hazards = hazards_of(cluster.store, Proposal(restarted=["db"]))
    found = [hazard.message.partition("Set `delay: 15s` in ")[2] for hazard in hazards]
    assert found == ([advice] if advice else [])


def test_update_waits_for_a_lost_member_and_says_so():
    cluster = Members()
    node_id = cluster.member(1).node_id
    cluster.lose(1)
    assert "the update cannot restart these" in hazards_of(cluster.store, Proposal(restarted=["db"]))[0].message
    cluster.force_update(cluster.db)
    cluster.follow()
    assert cluster.untouched() == [2, 3]
    assert NEEDED in cluster.service(cluster.db.id).update_status.message
    cluster.set_state(node_id, NodeState.READY)
    cluster.follow()
    assert cluster.untouched() == []


def test_update_does_not_stop_two_members_whose_daemons_are_silent():
    cluster = Members()
    for slot in (1, 2):
        cluster.miss_heartbeats(cluster.member(slot).node_id)
    cluster.force_update(cluster.db)
    cluster.wait(60)
    assert cluster.untouched() == [1, 2, 3]


def test_member_of_a_returned_node_counts_only_after_the_node_could_report_its_end():
    cluster = Members()
    node_id = cluster.member(1).node_id
    cluster.miss_heartbeats(node_id)
    cluster.reconnect(node_id)
    cluster.change_leader()
    cluster.wait(9)
    with pytest.raises(FailedPrecondition, match=NEEDED):
        cluster.set_node(2, DRAINED)
    cluster.wait(2)
    cluster.set_node(2, DRAINED)


def test_update_ends_without_a_member_that_the_quorum_does_not_need():
    cluster = Members(database("1"))
    cluster.lose(3)
    cluster.force_update(cluster.db)
    cluster.follow()
    cluster.wait(6)
    assert cluster.untouched() == []
    assert status_of(cluster.store, cluster.service(cluster.db.id), cluster.now).phase is Phase.RUNNING


def test_scaling_keeps_the_members_that_the_quorum_needs():
    cluster = Members(database("1"))
    cluster.set_health(1, False)
    cluster.set_health(2, False)
    with pytest.raises(ServiceRefused, match="only 0 of the first 2 members"):
        cluster.update(cluster.db.id, database("1", replicas=2))


def test_move_fails_if_another_member_is_lost_during_the_copy():
    cluster = Members()
    cluster.add_node()
    cluster.command(VolumeAction.MOVE, "data-1")
    with pytest.raises(FailedPrecondition, match=NEEDED):
        cluster.set_node(2, DRAINED)
    cluster.lose(2)
    cluster.respond(VolumeJobKind.RECEIVE, is_ready=True)
    cluster.respond(VolumeJobKind.PRECOPY)
    assert cluster.volume("data-1").transfer.step is TransferStep.FAILED
    with pytest.raises(FailedPrecondition, match="volume move --force data-1"):
        cluster.command(VolumeAction.MOVE, "data-1")
    assert cluster.untouched() == [1, 2, 3]
    cluster.command(VolumeAction.MOVE, "data-1", force=True)
    cluster.finish_move()
    assert cluster.member(1).node_id == "d"


@pytest.mark.parametrize(("mode", "rounds"), [("pause", [1, 1, 1]), ("live", [3])])
def test_backups_that_pause_take_turns(mode: str, rounds: list[int]):
    cluster = Members(database(backup="offsite", backup_mode=mode))
    for count in rounds:
        cluster.wait(6)
        assert len(cluster.jobs(VolumeJobKind.BACKUP)) == count
        cluster.respond(VolumeJobKind.BACKUP)


@pytest.mark.parametrize("action", [VolumeAction.BACKUP, VolumeAction.FORGET])
def test_needed_member_is_not_paused_or_emptied(action: VolumeAction):
    cluster = Members(database(backup="offsite cron=@yearly"))
    cluster.lose(1)
    with pytest.raises(FailedPrecondition, match=NEEDED):
        cluster.command(action, "data-2")


def test_release_backs_up_only_one_member_before_its_migration():
    def backups() -> list[str]:
        changed = [ReleasedService("migrate", Action.UPDATE, is_one_shot=True)]
        return [item.volume for item in planned_backups(cluster.store, changed, {"db": wanted}, is_rollback=False)]

    wanted = database(backup="offsite cron=@yearly")
    cluster = Members(wanted)
    assert backups() == ["data-1"]
    cluster.command(VolumeAction.UPDATE, "data-3", labels={BACKUP_ON_MIGRATION: "true"})
    assert backups() == ["data-3"]


@pytest.mark.parametrize("has_begun", [False, True])
def test_backup_of_a_release_waits_for_a_node_that_reconnects(has_begun: bool):
    wanted = database(backup="offsite cron=@yearly", backup_mode="stop")
    wanted = replace(wanted, labels={**wanted.labels, STACK: "shop"})
    cluster = Members(wanted)
    first, node_id = cluster.member(1), cluster.member(2).node_id
    if not has_begun:
        cluster.set_state(node_id, NodeState.UNKNOWN)
    task = replace(wanted.task, container=replace(wanted.task.container, image="postgres:18"))
    submit(cluster, request_for(replace(wanted, task=task)))
    cluster.wait(1)
    if has_begun:
        cluster.set_state(node_id, NodeState.UNKNOWN)
        cluster.respond(VolumeJobKind.BACKUP, is_ready=True)
    cluster.wait(1)
    assert cluster.task(first.id).desired_state is TaskState.RUNNING
    cluster.set_state(node_id, NodeState.READY)
    cluster.wait(6)
    cluster.respond(VolumeJobKind.BACKUP, is_ready=True)
    assert cluster.task(first.id).desired_state is TaskState.SHUTDOWN
    assert newest_release(cluster.store, "shop").cause is None


def test_release_does_not_wait_with_its_backup_for_a_member_that_keeps_crashing():
    def deploy(image: str) -> None:
        wanted = database(backup="offsite cron=@yearly")
        task = replace(wanted.task, container=replace(wanted.task.container, image=image))
        submit(cluster, request_for(replace(wanted, task=task, labels={**wanted.labels, STACK: "shop"})))
        cluster.wait(1)

    def crash() -> None:
        cluster.report(cluster.member(3).id, TaskState.FAILED, exit_code=1)
        cluster.wait(10)

    first = database(backup="offsite cron=@yearly")
    cluster = Members(replace(first, labels={**first.labels, STACK: "shop"}))
    crash()
    deploy("postgres:18")
    release = newest_release(cluster.store, "shop")
    assert pending_backups(release) == ["data-1"], "a single restart may soon be over"
    crash()
    way_out = f"{NEEDED}.*`pyswarm volume update data-1 --backup-on-migration false`"
    assert re.search(way_out, release_of(cluster, release.number).cause.message)
    with pytest.raises(FailedPrecondition, match=way_out):
        deploy("postgres:18")
    cluster.command(VolumeAction.UPDATE, "data-1", labels={BACKUP_ON_MIGRATION: "false"})
    deploy("postgres:18")
    cluster.follow()
    assert cluster.member(3).spec.container.image == "postgres:18"


def test_member_is_restored_only_while_the_service_is_stopped():
    cluster = Members()
    with pytest.raises(FailedPrecondition, match="service scale db=0"):
        cluster.command(VolumeAction.RESTORE, "data-1", target="offsite")
    cluster.update(cluster.db.id, database(replicas=0))
    cluster.command(VolumeAction.RESTORE, "data-1", target="offsite")
    assert cluster.volume("data-1").transfer.is_active


def test_second_member_is_not_emptied_before_the_first_has_been_stopped():
    cluster = Members()

    def forget_two(tx) -> None:
        for name in ("data-1", "data-2"):
            commands.apply(tx, VolumeCommand(VolumeAction.FORGET, name), cluster.new_id(), cluster.now)

    with pytest.raises(FailedPrecondition, match=NEEDED):
        cluster.write(forget_two)


def test_member_of_a_lost_node_starts_empty_on_a_new_one():
    cluster = Members()
    cluster.lose(1)
    (finding,) = cluster.findings()
    assert "volume forget data-1 --node-is-off" in finding.remedy
    cluster.command(VolumeAction.FORGET, "data-1", node_is_off=True)
    assert not cluster.member(1).node_id
    cluster.add_node()
    cluster.follow()
    assert (cluster.member(1).node_id, cluster.findings()) == ("d", [])


def test_other_service_does_not_take_a_forgotten_volume_to_the_node_of_another_member():
    cluster = Members()
    cluster.lose(1)
    cluster.command(VolumeAction.FORGET, "data-1", node_is_off=True)
    dump = cluster.deploy(using(mount("data-1"), name="dump"))
    assert [task.node_id for task in cluster.live(dump.id)] == [""]
    cluster.add_node()
    cluster.follow()
    assert [task.node_id for task in (cluster.member(1), *cluster.live(dump.id))] == ["d", "d"]


@pytest.mark.parametrize("seconds", [10, 3600])
def test_earlier_crash_of_a_member_is_no_error_when_its_node_is_lost(seconds: int):
    cluster = Members()
    cluster.report(cluster.member(1).id, TaskState.FAILED, 1)
    cluster.wait(10)
    cluster.follow()
    cluster.wait(seconds)
    cluster.lose(1)
    assert [(item.code, item.severity) for item in cluster.findings()] == [(Code.MEMBERS, Severity.WARNING)]


def test_unhealthy_member_gets_no_clients_and_is_an_error_only_below_the_quorum():
    cluster = Members()
    cluster.set_health(1, False)
    assert not serves(cluster.store, cluster.member(1))
    (finding,) = cluster.findings()
    assert (finding.code, finding.severity) == (Code.MEMBERS, Severity.WARNING)
    (problem,) = problems_in(cluster.store, [replace(finding, services=("db",))], cluster.now).by_key.values()
    assert problem.is_urgent
    cluster.lose(2)
    assert [item.severity for item in cluster.findings()] == [Severity.ERROR] * 2
    counts = status_of(cluster.store, cluster.db, cluster.now).counts
    samples = (
        one for family in LeaderCollector(cluster.store, [(cluster.db, counts)]).collect() for one in family.samples
    )
    values = {sample.name: sample.value for sample in samples}
    assert (values["swarm_service_members_healthy"], values["swarm_service_quorum"]) == (1, 2)


def test_member_that_does_not_get_healthy_after_a_restart_is_reported():
    cluster = Members()
    cluster.report(cluster.member(1).id, TaskState.FAILED)
    cluster.wait(6)
    cluster.report(cluster.member(1).id, TaskState.STARTING)
    cluster.wait(90)
    assert Code.MEMBERS in [item.code for item in cluster.findings()]


def test_risks_follow_the_quorum_and_ask_for_one_backup():
    cluster = Members()

    def gaps() -> list[str]:
        return [
            item.message for item in cluster.risks(Code.OUTAGE, Code.FEWER_TASKS, Code.DATA_LOSS) if item.is_problem
        ]

    assert gaps() == ["volume data-1 belongs to one of the members of db, but no member has backups"]
    cluster.command(VolumeAction.UPDATE, "data-1", labels={BACKUP: "off"})
    assert gaps() == ["volume data-2 belongs to one of the members of db, but no member has backups"]
    cluster.command(VolumeAction.UPDATE, "data-2", labels={BACKUP: "offsite"})
    assert gaps() == []
    cluster.lose(1)
    assert gaps() == ["db stays down: the quorum of 2 is lost"] * 2


def test_risks_advise_no_second_replica_of_a_server_without_a_route():
    (risk,) = Members(spec(name="redis")).risks(Code.INTERRUPTION)
    assert risk.advice == ""


def release(cluster: VolumeCluster, number: int, labels: dict[str, str]) -> Release:
    """Deploy a version with a timeout of a minute, and return its release after two."""
    task = replace(database().task, container=replace(database().task.container, env=(f"V={number}",)))
    submit(cluster, request_for(replace(server("db", "db", 3, labels=labels), task=task), timeout=60 * SECOND))
    for _ in range(24):
        cluster.follow()
        cluster.wait(5)
    return release_of(cluster, number)


def versions_after_return(cluster: VolumeCluster) -> list[str]:
    cluster.set_state("a", NodeState.READY)
    cluster.follow()
    return [task.spec.container.env[0] for task in cluster.running(cluster.named("db").id)]


@pytest.mark.parametrize("labels", [{LABEL: "2"}, {}], ids=["quorum", "plain"])
def test_revert_ends_while_a_node_with_data_is_off(labels: dict[str, str]):
    cluster = VolumeCluster()
    assert release(cluster, 1, labels).state == State.SUCCEEDED
    cluster.set_state("a", NodeState.DOWN)
    assert release(cluster, 2, labels).state == State.REVERTED
    assert versions_after_return(cluster) == ["V=1"] * 3


def test_revert_ends_with_the_reason_if_the_quorum_needs_an_updated_member():
    cluster = VolumeCluster()
    release(cluster, 1, {LABEL: "2"})
    cluster.set_state("a", NodeState.DOWN)
    (task,) = cluster.store.tasks_of_node("b")
    cluster.report_status("b", task.id, replace(task.status, err="its check fails"))
    cluster.wait(90)
    failed = release(cluster, 2, {LABEL: "2"})
    assert failed.state == State.FAILED
    assert NEEDED in failed.revert_cause.message
    assert versions_after_return(cluster) == ["V=1"] * 3


def test_all_members_stop_without_an_alarm_and_start_at_their_data():
    cluster = Members(replace(database(), labels={LABEL: "2", STACK: "shop"}))
    homes = [cluster.member(slot).node_id for slot in (1, 2, 3)]
    cluster.write(lambda tx: stop_services(tx, "shop", (), "ann", cluster.now))
    cluster.settle()
    cluster.follow()
    assert (cluster.live(cluster.db.id), cluster.findings()) == ([], [])
    assert not any(risk.is_problem for risk in cluster.risks(Code.OUTAGE))
    cluster.write(lambda tx: start_services(tx, "shop", (), "ann", cluster.new_id, cluster.now))
    cluster.settle()
    assert [cluster.member(slot).node_id for slot in (1, 2, 3)] == homes
