"""Cron jobs in simulated time."""

from dataclasses import replace
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import (
    ContainerSpec,
    CronResult,
    Node,
    NodeState,
    Placement,
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    TaskState,
)
from core.settings.cron import CRON, MAX_COUNTED
from core.settings.sidecars import SIDECAR_OF
from manager.finding import Severity
from manager.rules.tasks import is_live
from manager.server.recovery import with_first_node
from manager.validation import validate_service_spec
from manager.workloads.cron_findings import of_cron_job
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node

MODES = pytest.mark.parametrize("mode", [ServiceMode.REPLICATED_JOB, ServiceMode.GLOBAL_JOB])


def cron_job(schedule="* * * * *", mode=ServiceMode.REPLICATED_JOB, image="busybox", **settings) -> ServiceSpec:
    labels = {CRON: schedule, **{f"{CRON}.{key}": value for key, value in settings.items()}}
    return replace(spec(None, name="job", mode=mode, image=image), labels=labels)


class Job:
    """A cron job that is created at a full minute."""

    def __init__(self, wanted: ServiceSpec, start: int = 1_700_000_040 * SECOND) -> None:
        self.cluster = SmallCluster(nodes=2)
        self.start = self.cluster.now = start
        self.id = self.cluster.create(wanted).id

    @property
    def status(self):
        return self.cluster.service(self.id).cron

    @property
    def live(self):
        return [task for task in self.cluster.tasks(self.id) if is_live(task)]

    def report(self, state: TaskState) -> None:
        for task in self.live:
            self.cluster.report(task.id, state)

    def run_once(self, state: TaskState = TaskState.COMPLETE) -> None:
        self.cluster.wait(60)
        self.report(state)

    def without_leader(self, seconds: float) -> None:
        self.cluster.now += int(seconds * SECOND)
        self.cluster.change_leader()
        self.cluster.settle()

    def set_nodes(self, state: NodeState) -> None:
        for node_id in ("node-0", "node-1"):
            self.cluster.put_node(make_node(node_id, state=state))

    def problems(self) -> str:
        found = of_cron_job(self.cluster.store, self.cluster.service(self.id), self.cluster.now)
        return "\n".join(item.message for item in found if item.severity <= Severity.WARNING)


def test_constraints_that_no_node_satisfies_are_reported_before_the_first_run():
    wanted = cron_job()
    assert Job(wanted).problems() == ""
    job = Job(replace(wanted, task=replace(wanted.task, placement=Placement(("node.labels.disk==ssd",)))))
    assert "no node satisfies the constraints" in job.problems()


@MODES
def test_job_runs_only_at_its_times(mode):
    job = Job(cron_job(mode=mode))
    job.cluster.wait(59)
    assert not job.cluster.tasks(job.id)
    job.cluster.wait(1)
    assert [task.scheduled_at for task in job.live] == [job.start + 60 * SECOND] * (mode - 1)
    job.report(TaskState.COMPLETE)
    job.cluster.put_node(make_node("node-new"))
    job.cluster.wait(59)
    assert (job.status.run.result, job.live, job.problems()) == (CronResult.SUCCEEDED, [], "")


@MODES
def test_failed_run_is_not_retried_and_stays_beside_the_last_five_runs(mode):
    job = Job(cron_job(mode=mode))
    job.run_once(TaskState.FAILED)
    job.cluster.update(job.id, cron_job(mode=mode, image="new"))
    assert not job.live
    assert "has failed" in job.problems()
    for _ in range(10):
        job.run_once()
    assert {task.job_iteration for task in job.cluster.tasks(job.id)} == {1, 7, 8, 9, 10, 11}
    assert not job.problems()


def test_skip_drops_times_until_the_timeout():
    job = Job(cron_job(timeout="150s"))
    job.run_once(TaskState.RUNNING)
    job.cluster.wait(149)
    assert "2 times got no run" in job.problems()
    job.cluster.wait(1)
    job.cluster.run_agents()
    assert (job.status.run.result, job.live) == (CronResult.TIMED_OUT, [])
    job.cluster.wait(30)
    assert [task.job_iteration for task in job.live] == [2]


@MODES
def test_replace_starts_no_task_until_all_earlier_tasks_have_stopped(mode):
    job = Job(replace(cron_job(mode=mode, overlap="replace"), max_concurrent=2))
    job.run_once(TaskState.RUNNING)
    first, second = job.live
    job.cluster.wait(60)
    job.cluster.report(first.id, TaskState.SHUTDOWN)
    assert (job.status.previous.result, job.live) == (CronResult.REPLACED, [])
    assert "had to stop" in job.problems()
    job.cluster.report(second.id, TaskState.SHUTDOWN)
    assert [task.job_iteration for task in job.live] == [2, 2]


def test_only_the_latest_missed_time_runs():
    job = Job(cron_job())
    job.without_leader(400 * 24 * 3600 + 30)
    assert [task.scheduled_at for task in job.live] == [job.cluster.now - 30 * SECOND]
    missed = job.status.missed
    assert (missed.first, missed.last) == (job.start + 60 * SECOND, job.cluster.now - 90 * SECOND)
    assert missed.count == MAX_COUNTED


def test_time_past_its_deadline_is_missed():
    job = Job(cron_job(deadline="10s"))
    job.without_leader(71)
    assert not job.live
    assert "within the deadline of 10s" in job.problems()


def test_new_leader_waits_for_the_report_of_a_run_that_has_ended():
    job = Job(cron_job(timeout="30s"))
    job.run_once(TaskState.RUNNING)
    job.set_nodes(NodeState.UNKNOWN)
    job.without_leader(61)
    job.cluster.wait(5)
    job.set_nodes(NodeState.READY)
    job.cluster.wait(1)
    job.report(TaskState.COMPLETE)
    assert (job.status.previous.result, job.status.skipped, len(job.live)) == (CronResult.SUCCEEDED, None, 1)


@MODES
def test_task_on_a_down_node_fails_the_run(mode):
    job = Job(cron_job(mode=mode))
    job.run_once(TaskState.RUNNING)
    job.set_nodes(NodeState.DOWN)
    job.cluster.settle()
    assert "went down" in job.status.last_failure.message


def test_task_on_a_removed_node_fails_a_global_run():
    job = Job(cron_job(mode=ServiceMode.GLOBAL_JOB))
    job.run_once(TaskState.RUNNING)
    job.cluster.write(lambda tx: tx.delete(Node, "node-0"))
    job.cluster.settle()
    job.report(TaskState.COMPLETE)
    assert job.status.run.message.startswith("1 of 2 tasks failed")
    job.run_once(TaskState.FAILED)
    for _ in range(4):
        job.run_once()
    assert {task.node_id for task in job.cluster.tasks(job.id)} == {"node-1"}


def test_only_a_forced_update_starts_or_stops_a_run():
    job = Job(cron_job())
    job.run_once(TaskState.RUNNING)
    running, new = job.live, cron_job(image="new")
    job.cluster.update(job.id, new)
    job.cluster.roll_back(job.id)
    assert job.live == running
    job.cluster.update(job.id, replace(new, task=replace(new.task, force_update=1)))
    job.cluster.report(running[0].id, TaskState.SHUTDOWN)
    job.cluster.roll_back(job.id)
    job.cluster.roll_back(job.id)
    assert [(task.job_iteration, task.spec.container.image) for task in job.live] == [(2, "new")]


def test_update_corrects_a_task_that_has_no_node():
    wanted = cron_job()
    job = Job(replace(wanted, task=replace(wanted.task, placement=Placement(constraints=("node.id==none",)))))
    job.cluster.wait(60)
    job.cluster.update(job.id, wanted)
    job.report(TaskState.COMPLETE)
    assert job.status.run.result is CronResult.SUCCEEDED


@MODES
def test_new_constraints_apply_from_the_next_run(mode):
    wanted = cron_job(mode=mode)
    job = Job(wanted)
    job.run_once(TaskState.RUNNING)
    running, placement = job.live, Placement(constraints=("node.id==node-new",))
    job.cluster.update(job.id, replace(wanted, task=replace(wanted.task, placement=placement)))
    job.without_leader(1)
    assert job.live == running
    job.report(TaskState.COMPLETE)
    job.cluster.put_node(make_node("node-new"))
    job.cluster.wait(60)
    assert [task.node_id for task in job.live] == ["node-new"]


def test_end_of_a_pause_and_a_restore_count_from_now():
    job = Job(cron_job(paused="true"))
    job.cluster.wait(150)
    job.cluster.update(job.id, cron_job())
    assert (job.status.run, job.status.missed) == (None, None)
    job.run_once(TaskState.RUNNING)
    job.cluster.write(lambda tx: with_first_node(tx, make_node("new"), job.cluster.now + 600 * SECOND))
    job.without_leader(600)
    assert (job.status.run.result, job.status.missed, job.live) == (CronResult.FAILED, None, [])


@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/Santiago", "Australia/Lord_Howe"])
@pytest.mark.parametrize("schedule", ["15 2 * * *", "0 45 1 * * *", "30 23 * * *"])
def test_daily_job_runs_once_on_each_day_of_a_year(zone, schedule):
    start = int(datetime(2026, 1, 1, 12, tzinfo=ZoneInfo(zone)).timestamp()) * SECOND
    job, days = Job(cron_job(schedule, timezone=zone), start), []

    def local(time: int) -> datetime:
        return datetime.fromtimestamp(time // SECOND, ZoneInfo(zone))

    for _ in range(365):
        job.cluster.now = job.status.next_at
        job.cluster.settle()
        (task,) = job.live
        days.append(local(task.scheduled_at).toordinal())
        job.report(TaskState.COMPLETE)
        if local(job.cluster.now).utcoffset() != local(job.cluster.now + 7200 * SECOND).utcoffset():
            for _ in range(12):  # new leaders before, in and after the repeated hour
                job.without_leader(600)
                assert not job.live
    assert days == list(range(days[0], days[0] + 365))


@pytest.mark.parametrize(
    ("wanted", "advice"),
    [
        (cron_job("0 0 30 2 *"), "correct the day of month"),
        (cron_job("* 2 25-31 3 */7", timezone="Europe/Berlin"), "never occurs"),
        (cron_job("*/90 * * * *"), "for the minute, use at most 60"),
        (cron_job("0 0 */36 * * *"), "for the hour, use at most 24"),
        (cron_job("0 2 * * MON, FRI"), "it has six fields"),
        (cron_job("@every 5m"), "give minute, hour"),
        (cron_job(timezone="Europe/Atlantis"), "unknown time zone"),
        (cron_job(timezone="localtime"), "unknown time zone"),
        (cron_job(overlap="allow"), "use skip or replace"),
        (cron_job(timeout="0"), "at least 1s"),
        (cron_job(mode=ServiceMode.REPLICATED), "is not a job"),
        (replace(cron_job(), labels={CRON: "@daily", "swarm.cronjob.enable": "true"}), "two schedulers"),
        (replace(cron_job(), labels={f"{CRON}.paused": "true"}), "needs a schedule"),
        (replace(cron_job(), total_completions=0), "would start no task"),
    ],
)
def test_wrong_settings_are_refused(wanted, advice):
    with pytest.raises(InvalidArgument, match=advice):
        Job(wanted)


def test_schedule_among_the_containers_labels_is_refused():
    with pytest.raises(InvalidArgument, match="not of its containers"):
        validate_service_spec(replace(spec(), task=TaskSpec(ContainerSpec("db", labels={CRON: "@daily"}))))


def test_dependency_on_a_cron_job_is_refused_in_both_orders():
    waiting = replace(spec(), depends_on=(ServiceDependency("job", required=True),))
    for first, second in ((waiting, cron_job()), (cron_job(), waiting)):
        cluster = SmallCluster()
        cluster.create(first)
        with pytest.raises(InvalidArgument, match="only at its scheduled times"):
            cluster.create(second)


def test_service_can_be_scaled_after_its_dependency_has_got_a_schedule():
    job = Job(replace(cron_job(), labels={}))
    job.report(TaskState.RUNNING)
    web = job.cluster.create(replace(spec(), depends_on=(ServiceDependency("job", required=True),)))
    job.cluster.update(job.id, cron_job())
    assert job.cluster.update(web.id, replace(web.spec, replicas=2)).spec.replicas == 2


def test_sidecar_may_depend_on_its_own_cron_job_in_both_orders():
    needs = tuple(ServiceDependency(name, required=True) for name in ("job", "db"))
    sidecar = replace(cron_job(), name="proxy", labels={SIDECAR_OF: "job"}, depends_on=needs)
    for first, second in ((sidecar, cron_job()), (cron_job(), sidecar)):
        cluster = SmallCluster()
        cluster.create(first)
        assert cluster.create(second).spec.name == second.name
