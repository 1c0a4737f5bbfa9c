"""Steps of the leader's clock change no wait, repeat no job and delete nothing. Schedules follow the new clock."""

import re
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import get_type_hints

import pytest

from core.clock import SECOND, SETTLING_TIME
from core.model import (
    Mount,
    RestartPolicy,
    ServiceMode,
    StoreObject,
    TaskState,
    VolumeOptions,
)
from core.settings.cron import CRON
from core.settings.labels import STACK
from manager.finding import Severity
from manager.rules.tasks import is_live
from manager.server.timekeeping import Timekeeper
from manager.state.store.times import MOVED, dataclasses_in
from manager.workloads.cron_findings import of_cron_job
from manager.workloads.cron_runs import with_new_run
from tests.support.memory.clock_steps import cold_start, step_clock
from tests.support.memory.releases import release_of, request_for, submit
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.volume_cluster import VolumeCluster, using

MINUTE = 60
HOUR = 60 * MINUTE
DAY = 24 * HOUR
MIDNIGHT = 19_700 * DAY * SECOND
STEPS = pytest.mark.parametrize("step", [5, -5, 40 * MINUTE, -40 * MINUTE, 80 * DAY, -80 * DAY])

# Waits


def _seconds_until(cluster: SmallCluster, condition) -> int:
    for seconds in range(HOUR):
        if condition():
            return seconds
        cluster.wait(1)
    raise AssertionError("the wait has not ended within an hour")


def _restart_delay(cluster: SmallCluster):
    service = cluster.create(spec(restart=RestartPolicy(delay=100 * SECOND)))
    cluster.run_agents()
    cluster.report(cluster.live(service.id)[0].id, TaskState.FAILED, 1)
    return lambda: any(task.desired_state is TaskState.RUNNING for task in cluster.live(service.id))


def _silent_node(cluster: SmallCluster):
    cluster.miss_heartbeats("node-0")
    silence = cluster.node("node-0").status.silence
    return lambda: cluster.node("node-0").status.silence is not silence


def _timeout_of_run(cluster: SmallCluster):
    labels = {CRON: "0 0 1 1 *", f"{CRON}.timeout": "100s"}
    job = cluster.create(replace(spec(None, mode=ServiceMode.REPLICATED_JOB), labels=labels))
    cluster.write(lambda tx: tx.update(with_new_run(job, cluster.now, cluster.now, is_manual=True)))
    assert cluster.service(job.id).cron.is_running
    return lambda: not cluster.service(job.id).cron.is_running


def _timeout_of_release(cluster: SmallCluster):
    submit(cluster, request_for(replace(spec(name="shop_web"), labels={STACK: "shop"})))
    cluster.settle()
    state = release_of(cluster, 1).state
    return lambda: release_of(cluster, 1).state != state


@STEPS
@pytest.mark.parametrize("begin", [_restart_delay, _silent_node, _timeout_of_run, _timeout_of_release])
def test_wait_takes_as_long_as_without_a_step(begin, step: int):
    def duration(step: int) -> int:
        cluster = SmallCluster(nodes=2)
        has_ended = begin(cluster)
        cluster.wait(3)
        step_clock(cluster, step)
        return _seconds_until(cluster, has_ended)

    assert duration(step) == duration(0) > 0


@STEPS
def test_all_managers_move_their_times_and_no_version_changes(step: int):
    cluster = SmallCluster(nodes=2)
    before, version = cluster.create(spec()), cluster.store.cluster.meta.version
    step_clock(cluster, step)
    after = cluster.service(before.id)
    assert after.meta.created_at == before.meta.created_at + step * SECOND == cluster.now
    assert (after.meta.version, cluster.store.cluster.meta.version) == (before.meta.version, version)
    assert list(cluster.store.freeze()()) == list(cluster.follower.freeze()())
    step_clock(cluster, -step)
    assert cluster.service(before.id) == before


def test_clock_that_steps_back_and_forth_by_seconds_is_followed_only_every_ten_minutes():
    cluster, keeper, steps = SmallCluster(), Timekeeper(), 0
    start = keeper.take_over(cluster.store, cluster.now, cluster.now)
    for seconds in range(0, HOUR, 10):
        steady = start + seconds * SECOND
        wall = steady + (5 * SECOND if seconds % 20 else 0)
        if keeper.is_due(cluster.store, steady, wall):
            cluster.write(partial(keeper.record, steady=steady, wall=wall))
            steps += 1
    assert steps == 6
    assert keeper.is_due(cluster.store, steady, wall + MINUTE * SECOND)


_FIXED = {
    "dates of the calendar": "Certificate.not_before Certificate.not_after Certificate.renew_at "
    "Certificate.next_attempt CronRun.scheduled_at CronStatus.next_at DroppedTimes.first DroppedTimes.last "
    "Node.certificate_expires_at Task.scheduled_at Token.created_at Token.expires_at",
    "by the clocks of nodes": "BackupCheck.data_at BackupCheck.read_at BackupSnapshot.at ReleaseBackup.earlier_data_at "
    "TaskStatus.fetched_at TaskStatus.started_at TaskStatus.timestamp VolumeCopy.at VolumeCopy.expires_at "
    "VolumeJobStatus.data_at VolumeRuns.data_at VolumeTransfer.data_at",
    "also ids": "Cluster.restored_at HostPath.since ImageHolder.since PathState.since",
    "written by each step": "ClusterTime.resumed_at ClusterTime.trusted_at",
}


def test_each_stored_time_either_moves_or_is_listed_as_fixed():
    fixed = {name for names in _FIXED.values() for name in names.split()}
    moved = {f"{kind.__name__}.{name}" for kind, names in MOVED.items() for name in names}
    found, kinds = set(), list(dataclasses_in(StoreObject))
    for kind in kinds:
        for name, hint in get_type_hints(kind).items():
            kinds += [other for other in dataclasses_in(hint) if other not in kinds]
            if re.search(r"\bint\b", str(hint)) and re.search(r"(^|_)(at|since|until|end|timestamp)$", name):
                found.add(f"{kind.__name__}.{name}")
    assert found - moved - fixed == set()
    assert not moved & fixed


# Schedules


class Job:
    """A cron job whose runs end at once. It is created at midnight."""

    def __init__(self, schedule: str) -> None:
        self.cluster = SmallCluster(nodes=1)
        self.cluster.now = MIDNIGHT
        self.id = self.cluster.create(replace(spec(None, mode=ServiceMode.REPLICATED_JOB), labels={CRON: schedule})).id
        self.elapsed = 0
        self.runs: list[int] = []
        """The real times (s) of the runs."""

    def wait(self, seconds: int, pace: int = 10) -> None:
        for _ in range(seconds // pace):
            self._end_runs()
            self.cluster.wait(pace)
            self.elapsed += pace
        self._end_runs()

    def _end_runs(self) -> None:
        for task in filter(is_live, self.cluster.tasks(self.id)):
            self.runs.append(self.elapsed)
            self.cluster.report(task.id, TaskState.COMPLETE)

    def problems(self) -> list[str]:
        found = of_cron_job(self.cluster.store, self.cluster.service(self.id), self.cluster.now)
        return [item.message for item in found if item.severity is not Severity.NOTE]


@STEPS
@pytest.mark.parametrize("since_run", [0, 20, 50])
def test_frequent_job_goes_on_without_a_burst_while_the_clock_is_wrong_and_afterwards(step: int, since_run: int):
    job = Job("* * * * *")
    job.wait(2 * MINUTE + since_run)
    for seconds in (step, -step):
        step_clock(job.cluster, seconds)
        job.wait(3 * MINUTE)
        assert job.problems() == []
    assert all(30 <= later - earlier <= 90 for earlier, later in pairwise([*job.runs]))
    assert job.elapsed - job.runs[-1] < MINUTE


@pytest.mark.parametrize("step", [-5, -40 * MINUTE, -3 * HOUR, -13 * HOUR, 80 * DAY, -80 * DAY, DAY - MINUTE])
@pytest.mark.parametrize("is_undone", [False, True])
def test_daily_job_does_not_run_again_after_a_step(step: int, is_undone: bool):
    job = Job("0 3 * * *")
    job.wait(3 * HOUR, pace=HOUR)
    step_clock(job.cluster, step)
    job.wait(MINUTE)
    if is_undone:
        step_clock(job.cluster, -step)
    assert job.problems() == []
    job.wait(23 * HOUR, pace=HOUR)
    assert len(job.runs) == 1
    job.wait(15 * HOUR, pace=HOUR)
    assert len(job.runs) == 2


@pytest.mark.parametrize(("step", "delay"), [(10 * MINUTE, 20 * MINUTE), (40 * MINUTE, 0), (-HOUR, 90 * MINUTE)])
def test_job_runs_at_its_time_on_the_corrected_clock_or_at_once_if_the_step_has_passed_it(step: int, delay: int):
    job = Job("0 1 * * *")
    job.cluster.wait(30 * MINUTE)
    step_clock(job.cluster, step)
    job.wait(3 * HOUR, pace=10 * MINUTE)
    assert job.runs == [delay]


def test_time_that_passed_while_the_cluster_was_off_runs_once_the_clock_is_corrected():
    job = Job("0 3 * * *")
    job.wait(DAY + 2 * HOUR, pace=HOUR)
    cold_start(job.cluster, 0)  # a board without a battery continues at the time of its shutdown
    step_clock(job.cluster, DAY + 70 * MINUTE)
    job.wait(MINUTE)
    assert len(job.runs) == 2


# Deletions


class Preview(VolumeCluster):
    def __init__(self, ttl: int = 2 * DAY) -> None:
        super().__init__()
        mount = Mount(source="shop_data", target="/data", volume=VolumeOptions(labels={STACK: "shop"}))
        service = replace(using(mount, name="shop_db"), labels={STACK: "shop"})
        submit(self, request_for(service, ttl=ttl * SECOND))
        self.wait(1)
        self.follow()
        self.wait(59)

    def lasts(self, hours: int) -> bool:
        """Return whether the stack is removed after so many further hours, give or take ten minutes."""
        self.wait(hours * HOUR - 10 * MINUTE)
        exists = self.named("shop_db") is not None
        self.wait(20 * MINUTE)
        return exists and self.named("shop_db") is None


@STEPS
def test_ttl_is_unaffected_by_a_clock_that_is_wrong_for_a_day(step: int):
    cluster = Preview()
    step_clock(cluster, step)
    cluster.wait(DAY)
    step_clock(cluster, -step)
    assert cluster.lasts(24)


@STEPS
@pytest.mark.parametrize("restarts", [0, 1])
def test_ttl_is_unaffected_by_a_boot_with_a_wrong_clock(step: int, restarts: int):
    cluster = Preview()
    created_at = cluster.named("shop_db").meta.created_at
    cold_start(cluster, step)
    for _ in range(restarts):
        cluster.wait(MINUTE)
        cold_start(cluster, 10)
    cluster.wait(HOUR - 5 * MINUTE)
    step_clock(cluster, -step)
    assert abs(cluster.named("shop_db").meta.created_at - created_at) <= MINUTE * SECOND
    assert cluster.lasts(47)


@STEPS
def test_ttl_is_unaffected_if_the_daemon_restarts_before_or_after_the_clock_is_corrected(step: int):
    cluster = Preview()
    step_clock(cluster, step)
    cold_start(cluster, 10)
    cluster.wait(MINUTE)
    cold_start(cluster, -step)
    assert cluster.lasts(48)


@STEPS
def test_reboot_corrects_the_clock_of_the_previous_boot(step: int):
    cluster = Preview()
    cold_start(cluster, step)
    cluster.wait(MINUTE)
    cold_start(cluster, -step)
    assert cluster.lasts(48)


@pytest.mark.parametrize("has_battery", [True, False])
def test_ttl_runs_on_while_the_cluster_is_off_and_ends_when_the_clock_has_settled(has_battery: bool):
    cluster = Preview()
    cold_start(cluster, 7 * DAY if has_battery else -20 * 365 * DAY)
    if not has_battery:
        step_clock(cluster, 20 * 365 * DAY + 7 * DAY)
    assert cluster.lasts(SETTLING_TIME // SECOND // HOUR)


def test_short_downtime_delays_a_ttl_only_by_its_own_length():
    cluster = Preview(ttl=10 * MINUTE)
    cold_start(cluster, MINUTE)
    assert _seconds_until(cluster, lambda: cluster.named("shop_db") is None) <= 11 * MINUTE
