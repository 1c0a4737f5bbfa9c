"""Volumes of one task are copied in one run and restored together. Failed runs rarely pause the task again."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition, PermissionDenied
from core.model import (
    BackupSnapshot,
    CopyKind,
    NodeState,
    Team,
    TeamSpec,
    TransferStep,
    VolumeAction,
    VolumeCommand,
    VolumeCopy,
)
from core.model import VolumeJobKind as Job
from core.model.volumes import LATEST, STANDBY
from core.settings.volumes import BACKUP, BACKUP_MODE
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from manager.storage.volumes import problems
from manager.teams import policy
from pyswarm.daemon.metrics.volumes import volume_metrics
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

HOURLY = "offsite every=1h"
TOGETHER = {"data": ("wal",), "wal": ("data",)}
APART = {"data": (), "wal": ()}


class Database(VolumeCluster):
    """The service `db` has the volumes `data` and `wal`. `wal` has the settings in which that volume differs."""

    def __init__(self, wal=None, **settings) -> None:
        super().__init__()
        self.add_target()
        self.db = self.deploy(using(mount(**settings), mount("wal", **settings | (wal or {}))))

    def partners(self, kind=Job.BACKUP) -> dict[str, tuple[str, ...]]:
        return {job.name: job.partners for _, job in self.jobs(kind)}

    def finish_backups(self, pause=0) -> None:
        """The ids of the snapshots are dddd0, dddd1, ... for `data`, and aaaa0, ... for `wal`."""
        at = self.now
        for _, job in self.jobs(Job.BACKUP):
            known = self.volume(job.name).snapshots
            prefix = "dddd" if job.name == "data" else "aaaa"
            new = BackupSnapshot(f"{prefix}{len(known)}", at, tag=job.tag, partners=job.partners)
            self.respond(Job.BACKUP, job.name, is_done=True, data_at=at, snapshots=(*known, new), pause=pause)

    def warnings(self, action: VolumeAction, name="data", **fields) -> str:
        proposal = Proposal(volume_commands=[VolumeCommand(action, name, **fields)])
        return "\n".join(hazard.message for hazard in hazards_of(self.store, proposal))

    def restores(self) -> dict[str, str]:
        return {job.name: job.snapshot for _, job in self.jobs(Job.RESTORE)}


@pytest.fixture
def cluster() -> Database:
    """Return a cluster with two backups."""
    made = Database(backup=HOURLY)
    made.finish_backups()
    made.wait(3601)
    made.finish_backups()
    return made


def test_scheduled_and_manual_backups_have_one_run_for_both_volumes():
    cluster = Database({"backup": f"{HOURLY} keep=3"}, backup=HOURLY)
    assert cluster.partners() == TOGETHER
    cluster.finish_backups()
    assert cluster.partners() == {}
    cluster.command(VolumeAction.BACKUP, "wal")
    cluster.change_leader()
    assert cluster.partners() == TOGETHER
    runs = {(job.run_id, job.is_manual) for _, job in cluster.jobs(Job.BACKUP)}
    assert runs == {(cluster.volume().backup.run_id, True)}


def test_new_partner_waits_for_the_running_backup():
    cluster = Database({"backup": "off"}, backup=HOURLY)
    cluster.command(VolumeAction.UPDATE, "wal", labels={BACKUP: HOURLY})
    assert cluster.partners() == {"data": ()}
    cluster.finish_backups()
    assert cluster.partners() == TOGETHER


@pytest.mark.parametrize("plan", ["offsite every=1d", "offsite cron=0 0 1 7 *"])
def test_backup_that_is_due_also_copies_a_partner_with_another_schedule(plan):
    cluster = Database({"backup": plan}, backup=HOURLY)
    for _ in range(3):
        assert cluster.partners() == TOGETHER
        cluster.finish_backups()
        cluster.wait(3590)
        assert (cluster.partners(), cluster.problems(cluster.db)) == ({}, "")
        cluster.wait(11)


@pytest.mark.parametrize("wal", [{"backup_mode": "stop"}, {"backup_mode": "live"}])
def test_volumes_with_other_settings_are_backed_up_apart(wal):
    assert Database(wal, backup=HOURLY).partners() == APART


def test_backup_does_not_wait_for_a_partner_that_has_left():
    cluster = Database(backup=HOURLY)
    cluster.command(VolumeAction.UPDATE, "wal", labels={BACKUP: "off"})
    cluster.wait(31)
    assert cluster.partners() == {"data": ()}


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, {"data": LATEST, "wal": LATEST}),
        ({"snapshot": "dddd0"}, {"data": "dddd0", "wal": "aaaa0"}),
        ({"alone": True}, {"data": LATEST}),
        ({"new_name": "trial"}, {"trial": LATEST}),
    ],
)
def test_restore_takes_the_matching_snapshots(cluster, fields, expected):
    cluster.command(VolumeAction.RESTORE, **fields)
    assert cluster.restores() == expected


def test_task_is_replaced_only_when_both_volumes_are_fetched(cluster):
    task = cluster.only_task(cluster.db)
    cluster.command(VolumeAction.RESTORE, node=(node := cluster.other_node()))
    cluster.respond(Job.RESTORE, "data")
    cluster.follow()
    assert cluster.only_task(cluster.db).id == task.id
    cluster.respond(Job.RESTORE, "wal")
    cluster.follow()
    task = cluster.only_task(cluster.db)
    assert (task.node_id, [claim.generation for claim in task.volumes]) == (node, [2, 2])
    assert [cluster.volume(name).transfer.of_volume for name in TOGETHER] == ["data", "wal"]


@pytest.mark.parametrize("result", [{"error": "no space"}, {"data_at": 1}], ids=["failure", "other time"])
def test_restore_changes_no_volume_unless_both_match(cluster, result):
    cluster.command(VolumeAction.RESTORE)
    cluster.respond(Job.RESTORE, "data")
    cluster.respond(Job.RESTORE, "wal", is_done=True, **result)
    for volume in map(cluster.volume, TOGETHER):
        assert (volume.generation, volume.transfer.step) == (1, TransferStep.FAILED)


def test_restore_is_refused_if_the_partners_snapshot_has_expired(cluster):
    wal = cluster.volume("wal")
    cluster.write(lambda tx: tx.update(replace(wal, snapshots=wal.snapshots[1:])))
    with pytest.raises(
        FailedPrecondition, match=r"wal, which has no backup of \S+ ..:..:.. UTC.*--from dddd1.*--alone"
    ):
        cluster.command(VolumeAction.RESTORE, snapshot="dddd0")


@pytest.mark.parametrize("has_listed_snapshot", [False, True])
def test_partner_that_only_the_node_finds_is_restored_before_the_task_restarts(cluster, has_listed_snapshot):
    snapshot = "dddd0" if has_listed_snapshot else "eeee"
    cluster.write(lambda tx: tx.update(replace(cluster.volume("wal"), snapshots=())))
    task = cluster.only_task(cluster.db)
    cluster.command(VolumeAction.RESTORE, snapshot=snapshot)
    cluster.change_leader()
    cluster.respond(Job.RESTORE, is_done=True, partner_snapshots={"wal": "ffff"})
    cluster.follow()
    assert cluster.restores() == {"data": snapshot, "wal": "ffff"}
    assert cluster.only_task(cluster.db).id == task.id
    cluster.respond(Job.RESTORE, "wal")
    cluster.follow()
    assert [claim.generation for claim in cluster.only_task(cluster.db).volumes] == [2, 2]


@pytest.mark.parametrize("fields", [{"alone": True}, {"new_name": "trial"}])
def test_reported_partner_does_not_join_a_restore_of_one_volume(cluster, fields):
    cluster.command(VolumeAction.RESTORE, snapshot="eeee", **fields)
    cluster.respond(Job.RESTORE, partner_snapshots={"wal": "ffff"})
    assert len(cluster.restores()) == 1


def test_restore_fails_if_a_reported_partner_is_busy(cluster):
    cluster.command(VolumeAction.RESTORE, "wal", alone=True)
    cluster.command(VolumeAction.RESTORE, snapshot="eeee")
    cluster.respond(Job.RESTORE, "data", partner_snapshots={"wal": "ffff"})
    assert "volume wal is being restored" in cluster.volume().transfer.error


def test_removed_partner_joins_although_the_stack_is_deployed_during_the_restore():
    cluster = VolumeCluster()
    cluster.add_target()
    cluster.command(VolumeAction.RESTORE, target="offsite", node="b")
    service = cluster.deploy(using(mount(), mount("wal")))
    cluster.respond(Job.RESTORE, is_done=True, partner_snapshots={"wal": "ffff"})
    cluster.respond(Job.RESTORE, "wal")
    cluster.follow()
    assert (cluster.only_task(service).node_id, cluster.volume("wal").transfer.snapshot) == ("b", "ffff")


@pytest.mark.parametrize("is_reused", [False, True])
def test_partner_of_a_removed_service_is_restored_unless_another_service_has_it(cluster, is_reused):
    cluster.remove_service(cluster.db.id)
    cluster.follow()
    if is_reused:
        cluster.deploy(using(mount("wal"), name="other"))
    cluster.command(VolumeAction.RESTORE)
    assert ("wal" in cluster.restores()) != is_reused


def test_standby_copies_share_their_node_and_run_and_are_promoted_only_if_they_match():
    cluster = Database({"standby": "1h"}, standby="1m")
    for _ in range(2):
        (node,) = {node for node, _ in cluster.jobs(Job.RECEIVE)}
        cluster.respond(Job.RECEIVE, is_ready=True)
        assert cluster.partners(Job.RECEIVE) == cluster.partners(Job.SEND_STANDBY) == TOGETHER
        cluster.respond(Job.SEND_STANDBY, is_done=True, data_at=cluster.now)
        cluster.wait(61)
    cluster.set_state(cluster.volume().node_id, NodeState.DOWN)
    data, wal = (VolumeCopy(name, STANDBY, CopyKind.STANDBY, at=cluster.now) for name in TOGETHER)
    cluster.report_volumes(node, copies=(data, replace(wal, at=wal.at - 1)))
    with pytest.raises(FailedPrecondition, match="wal, which has no standby copy of"):
        cluster.command(VolumeAction.RESTORE, snapshot=STANDBY, node_is_off=True)
    cluster.report_volumes(node, copies=(data, wal))
    cluster.command(VolumeAction.RESTORE, snapshot=STANDBY, node_is_off=True)
    assert cluster.restores() == {"data": STANDBY, "wal": STANDBY}


def test_failure_of_one_receiver_ends_the_run_of_both():
    cluster = Database(standby="1m")
    cluster.respond(Job.RECEIVE, "wal", is_done=True, error="no space")
    assert (cluster.jobs(), cluster.volume().standby.error) == ([], "no space")


@pytest.mark.parametrize(
    ("every", "pause", "delays"),
    [("24h", 0, [30, 60, 120]), ("24h", 0.1, [30, 300, 3000]), ("1m", 0.1, [30, 60]), ("1m", 27, [2700, 2700])],
)
def test_retries_are_rarer_after_a_pause(every, pause, delays):
    cluster = Database(backup=f"offsite every={every}")
    for delay in delays:
        cluster.respond(Job.BACKUP, is_done=True, error="failed", pause=int(pause * SECOND))
        cluster.wait(delay - 1)
        assert cluster.partners() == {}
        cluster.wait(2)
        assert cluster.partners() == TOGETHER


def test_long_pause_is_a_problem_until_the_remedy_is_applied():
    cluster = Database(backup=HOURLY)
    cluster.finish_backups(pause=SECOND)
    assert cluster.problems(cluster.db) == ""
    cluster.command(VolumeAction.BACKUP)
    cluster.finish_backups(pause=8 * SECOND)
    assert "backup of volume data paused its tasks for 8 s" in cluster.problems(cluster.db)
    metrics = {metric.name: metric for metric in volume_metrics(cluster.store, cluster.now)}
    assert metrics["swarm_volume_backup_pause_seconds"].samples[0].value == 8
    cluster.command(VolumeAction.UPDATE, labels={BACKUP_MODE: "live"})
    assert "volume data" not in cluster.problems(cluster.db)


@pytest.mark.parametrize(("plan", "warns"), [("offsite every=2h", False), ("off", False), ("other", True)])
def test_spec_with_different_targets_gets_a_warning(cluster, plan, warns):
    warnings = problems.of_spec(cluster.store, using(mount(backup=HOURLY), mount("wal", backup=plan)))
    assert any("data, wal are made at different moments" in text for text in warnings) == warns


def test_restore_keeps_the_teams_policy_for_the_users_of_a_partner(cluster):
    cluster.deploy(using(mount("shop_data", backup=HOURLY), mount("shop_wal", backup=HOURLY), name="shop_db"))
    cluster.finish_backups()
    cluster.deploy(using(mount("shop_wal"), mount("foreign"), name="shop_tool"))
    cluster.write(
        lambda tx: tx.create(
            Team("team", spec=TeamSpec("shop", stacks=("shop",), allow=("backup:offsite", "network:bridge")))
        )
    )
    command = VolumeCommand(VolumeAction.RESTORE, "shop_data")
    policy.check_volume_command(cluster.store, replace(command, alone=True))
    with pytest.raises(PermissionDenied, match="first correct or remove shop_tool"):
        policy.check_volume_command(cluster.store, command)
    cluster.command(VolumeAction.RESTORE, "shop_data", snapshot="eeee")
    cluster.respond(Job.RESTORE, partner_snapshots={"wal": "ffff", "shop_wal": "ffff"})
    assert "first correct or remove shop_tool" in cluster.volume("shop_data").transfer.error
    assert cluster.volume("wal").transfer is None


def test_shorter_keep_warns_only_of_pauses_that_no_partner_keeps(cluster):
    shorter = {BACKUP: f"{HOURLY} keep=1"}
    assert cluster.warnings(VolumeAction.UPDATE, labels=shorter) == ""
    cluster.command(VolumeAction.UPDATE, labels=shorter)
    both = cluster.warnings(VolumeAction.UPDATE, "wal", labels=shorter)
    assert "volume wal deletes 2 more snapshots" in both
    assert "volume data deletes 2 more snapshots" in both
    assert "volume data deletes 2 more" in cluster.warnings(VolumeAction.UPDATE, "wal", labels={BACKUP: "off"})


def set_aside(cluster: Database, **seconds: int) -> str:
    """Give another node than the home a copy of each named volume, and return the node. The ids are the times."""
    node = cluster.other_node()
    copies = (VolumeCopy(name, str(at), CopyKind.SET_ASIDE, at=at * SECOND) for name, at in seconds.items())
    cluster.report_volumes(node, copies=tuple(copies))
    return node


@pytest.mark.parametrize("wal_at", [100, 101])
def test_adoption_takes_the_copies_that_were_set_aside_together(cluster, wal_at):
    node = set_aside(cluster, data=100, wal=wal_at)
    warnings = cluster.warnings(VolumeAction.ADOPT, node=node, copy_id="100")
    assert "without the present data of volume wal" in warnings
    assert "keeps its present data" not in warnings
    cluster.command(VolumeAction.ADOPT, node=node, copy_id="100")
    cluster.follow()
    assert (cluster.only_task(cluster.db).node_id, cluster.volume("wal").origin) == (node, str(wal_at))
    cluster.report_volumes(node, copies=())
    cluster.command(VolumeAction.ADOPT, "wal", node=node, copy_id=str(wal_at))  # as scripts for one volume do
    assert cluster.volume("wal").generation == 2


@pytest.mark.parametrize(("wal_at", "alone"), [(100, True), (200, False)])
def test_adoption_of_one_volume_warns_of_the_other(cluster, wal_at, alone):
    fields = {"node": set_aside(cluster, data=100, wal=wal_at), "copy_id": "100", "alone": alone}
    assert "volume wal keeps its present data" in cluster.warnings(VolumeAction.ADOPT, **fields)
    cluster.command(VolumeAction.ADOPT, **fields)
    assert [cluster.volume(name).generation for name in TOGETHER] == [2, 1]


def test_adoption_changes_nothing_if_a_partner_is_busy(cluster):
    node = set_aside(cluster, data=100, wal=100)
    cluster.command(VolumeAction.RESTORE, "wal", alone=True)
    with pytest.raises(FailedPrecondition, match="volume wal is being restored"):
        cluster.command(VolumeAction.ADOPT, node=node, copy_id="100")
    assert cluster.volume().generation == 1


@pytest.mark.parametrize(
    ("other", "warns"),
    [(mount("new"), True), (mount("new", read_only=True), False), (mount("new", placement="any"), False)],
)
def test_restore_warns_of_a_written_volume_that_its_backup_lacks(cluster, other, warns):
    cluster.update(cluster.db.id, using(mount(backup=HOURLY), other))
    cluster.follow()
    assert ("volume new keeps its present data" in cluster.warnings(VolumeAction.RESTORE)) == warns
    assert cluster.warnings(VolumeAction.RESTORE, new_name="trial") == ""


def test_restore_of_an_unlisted_snapshot_says_that_a_partner_may_join(cluster):
    assert "unless it was backed up in the same pause" in cluster.warnings(VolumeAction.RESTORE, snapshot="eeee")


def restore(cluster: Database, **fields) -> None:
    cluster.command(VolumeAction.RESTORE, snapshot="dddd0", **fields)
    cluster.respond(Job.RESTORE)
    cluster.follow()


def backup_kinds(cluster: Database) -> dict[str, tuple[bool, bool]]:
    return {job.name: (job.is_manual, job.keeps_all) for _, job in cluster.jobs(Job.BACKUP)}


@pytest.mark.parametrize("plan", ["offsite every=1d keep=1", "offsite cron=0 0 1 7 * keep=1"])
def test_restore_is_followed_by_one_backup_that_deletes_nothing(cluster, plan):
    for name in TOGETHER:
        cluster.command(VolumeAction.UPDATE, name, labels={BACKUP: plan})
    restore(cluster)
    assert (cluster.partners(), backup_kinds(cluster)) == (TOGETHER, {"data": (True, True), "wal": (True, True)})
    cluster.finish_backups()
    cluster.wait(3600)
    assert cluster.partners() == {}


def test_retry_of_the_backup_after_a_restore_may_make_room_but_displaces_no_scheduled_one(cluster):
    restore(cluster)
    cluster.respond(Job.BACKUP, is_done=True, error="the target is full")
    assert cluster.partners() == {}
    cluster.wait(31)
    assert backup_kinds(cluster) == {"data": (True, False), "wal": (True, False)}


def test_volumes_of_a_removed_service_stay_partners(cluster):
    cluster.remove_service(cluster.db.id)
    cluster.follow()
    restore(cluster)
    assert cluster.partners() == TOGETHER


def test_forget_warns_only_if_another_volume_of_the_task_keeps_its_data(cluster):
    assert "different times" in cluster.warnings(VolumeAction.FORGET)
    both = Proposal(volume_commands=[VolumeCommand(VolumeAction.FORGET, name) for name in ("data", "wal")])
    assert not any("different times" in hazard.message for hazard in hazards_of(cluster.store, both))
