"""Backups with a cron schedule. The cluster's clock starts at 2023-11-14 22:13:20 UTC."""

from datetime import datetime

import pytest

from core.clock import SECOND
from core.model import BackupSnapshot, NodeState, VolumeAction
from core.model import VolumeJobKind as Job
from core.settings.cron import time_in_zone
from core.settings.volumes import BACKUP
from manager.storage.volumes import problems
from tests.support.memory.clock_steps import step_clock
from tests.support.memory.volume_cluster import VolumeCluster, mount, using


class Backups(VolumeCluster):
    def schedule(self, text: str) -> None:
        self.command(VolumeAction.UPDATE, labels={BACKUP: f"offsite {text}"})

    def wait_until(self, time: str) -> None:
        """Let time pass until `time` in UTC."""
        self.wait(datetime.fromisoformat(f"{time}Z").timestamp() - self.now // SECOND)

    def finish(self, clock_error: int = 0) -> str:
        """Complete the running backup, and return its start in Berlin."""
        start = self.volume().backup.started_at
        self.respond(Job.BACKUP, is_done=True, data_at=start + clock_error * SECOND)
        return time_in_zone(start, "Europe/Berlin")

    def is_overdue(self) -> bool:
        return "is overdue" in "".join(problems.of_volume(self.store, self.volume(), self.now))


@pytest.fixture
def cluster():
    made = Backups()
    made.add_target()
    made.deploy(using(mount(backup="offsite cron=30 2 * * * timezone=Europe/Berlin")))
    return made


def test_first_backup_waits_for_its_time_and_a_new_leader_does_not_repeat_it(cluster):
    cluster.wait_until("2023-11-15 01:29:59")
    assert (cluster.jobs(), cluster.is_overdue()) == ([], False)
    cluster.wait(2)
    assert cluster.finish() == "2023-11-15 02:30:00 CET"
    cluster.change_leader()
    cluster.wait_until("2023-11-16 01:29:59")
    assert (cluster.jobs(), cluster.is_overdue()) == ([], False)


@pytest.mark.parametrize(("day", "start"), [("2024-03-31", "03:00:00 CEST"), ("2024-10-27", "02:30:00 CEST")])
def test_night_in_which_the_clocks_change_has_one_backup(cluster, day, start):
    cluster.command(VolumeAction.UPDATE, labels={BACKUP: "off"})
    cluster.wait_until(f"{day} 00:00")
    cluster.schedule("cron=30 2 * * * timezone=Europe/Berlin")
    cluster.wait_until(f"{day} 01:10")
    assert cluster.finish() == f"{day} {start}"
    cluster.change_leader()
    cluster.wait_until(f"{day} 23:00")
    assert (cluster.jobs(), cluster.is_overdue()) == ([], False)


def test_one_backup_follows_many_missed_times(cluster):
    cluster.schedule("cron=*/5 * * * *")
    cluster.set_state(cluster.volume().node_id, NodeState.DOWN)
    cluster.wait_until("2023-11-15 12:01")
    assert cluster.is_overdue()
    cluster.set_state(cluster.volume().node_id, NodeState.READY)
    assert cluster.finish() == "2023-11-15 13:01:00 CET"
    assert (cluster.jobs(), cluster.is_overdue()) == ([], False)


@pytest.mark.parametrize(("back", "is_missed"), [("02:30:00", False), ("02:30:01", True)])
def test_time_that_is_over_an_hour_ago_gets_no_backup_and_is_overdue(cluster, back, is_missed):
    cluster.set_state(cluster.volume().node_id, NodeState.DOWN)
    cluster.wait_until(f"2023-11-15 {back}")
    cluster.set_state(cluster.volume().node_id, NodeState.READY)
    assert (cluster.jobs() == [], cluster.is_overdue()) == (is_missed, is_missed)
    cluster.command(VolumeAction.BACKUP)
    cluster.finish()
    assert not cluster.is_overdue()


def test_changed_schedule_counts_from_now(cluster):
    cluster.wait_until("2023-11-15 05:10")
    cluster.finish()
    cluster.schedule("cron=0 3,5 * * *")
    assert (cluster.jobs(), cluster.is_overdue()) == ([], False)
    cluster.wait_until("2023-11-16 03:01")
    assert cluster.finish() == "2023-11-16 04:00:00 CET"


def test_running_backup_is_overdue_after_half_an_interval(cluster):
    cluster.wait_until("2023-11-15 13:30")
    assert not cluster.is_overdue()
    cluster.wait(1)
    assert cluster.is_overdue()


def test_backup_from_a_home_whose_clock_is_behind_is_not_overdue(cluster):
    cluster.wait_until("2023-11-15 01:31")
    cluster.finish(clock_error=-20)
    cluster.wait_until("2023-11-16 01:29")
    assert not cluster.is_overdue()


def test_failed_backup_is_repeated_after_its_backoff_or_at_the_next_time(cluster):
    cluster.schedule("cron=* * * * *")
    cluster.wait_until("2023-11-14 22:14")
    cluster.respond(Job.BACKUP, is_done=True, error="no space")
    cluster.wait(29)
    assert cluster.jobs() == []
    cluster.wait(1)
    cluster.respond(Job.BACKUP, is_done=True, error="no space")
    cluster.wait(120)
    assert cluster.finish() == "2023-11-14 23:15:00 CET"


@pytest.mark.parametrize("step", [-5, -2400, 80 * 86400, -80 * 86400])
def test_step_of_the_clock_neither_repeats_nor_ends_the_backups(cluster, step):
    cluster.wait_until("2023-11-15 01:30:01")
    cluster.finish()
    for seconds in (step, -step):
        step_clock(cluster, seconds)
        cluster.wait(3600)
        assert cluster.jobs() == []
    cluster.wait_until("2023-11-16 01:30:01")
    assert cluster.finish() == "2023-11-16 02:30:00 CET"


def test_backup_from_a_clock_that_was_ahead_does_not_stay_the_newest(cluster):
    made = []
    for day, error in ((15, 80 * 86400), (16, 0)):
        cluster.wait_until(f"2023-11-{day} 01:30:01")
        at = cluster.now + error * SECOND
        made.insert(0, BackupSnapshot(str(day), at, tag=cluster.volume().data_tag))
        cluster.respond(Job.BACKUP, is_done=True, data_at=at, snapshots=tuple(made))
    assert (cluster.volume().newest_snapshot.id, cluster.volume().backup.data_at) == ("16", cluster.now)
