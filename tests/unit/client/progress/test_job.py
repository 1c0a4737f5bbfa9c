from itertools import count

from pyswarm.cli.output.progress import Bars, PlainLines
from pyswarm.client.progress.job import JobProgress
from pyswarm.client.progress.report import Line, Report
from pyswarm.client.texts.services import mode_and_replicas
from tests.support.data.statuses import managers_status

_number = count()
NODES = [{"ID": name, "Status": {"State": "ready"}} for name in ("n1", "n2")]


def job(total: int | None = 4, at_once: int = 2, iteration: int = 0) -> dict:
    """Return a job as JSON of the API: a global job if `total` is None, otherwise a replicated job."""
    mode = (
        {"GlobalJob": {}} if total is None else {"ReplicatedJob": {"MaxConcurrent": at_once, "TotalCompletions": total}}
    )
    index = {"Index": iteration} if iteration else {}
    return {
        "ID": "s1",
        "Spec": {"Name": "j", "Mode": mode, "TaskTemplate": {"RestartPolicy": {"Condition": "none"}}},
        "JobStatus": {"JobIteration": index},
    }


def task(slot: int, state: str, iteration: int = 0, error: str = "", node: str = "n1") -> dict:
    return {
        **({"Slot": slot} if slot else {}),
        "NodeID": node,
        "DesiredState": "shutdown" if state == "failed" else "complete",
        "CreatedAt": f"2026-11-21T07:06:20.{next(_number):09}Z",
        "JobIteration": {"Index": iteration} if iteration else {},
        "Status": {"State": state, "Err": error},
    }


def texts(report: Report) -> list[str]:
    return [f"{line.label}: {line.text.strip()}" for line in report.lines]


def report_of(wait: JobProgress, service: dict, tasks: list[dict]) -> Report:
    return wait.report(service, managers_status(service, tasks, NODES), 0)


def test_job_is_done_when_all_completions_are_reached():
    wait = JobProgress()
    report = report_of(wait, job(3, 2), [task(0, "complete"), task(1, "running")])
    assert texts(report) == [
        "job progress: 1 out of 3 complete",
        "active tasks: 1 out of 2 tasks",
        "1/3: complete",
        "2/3: running",
    ]
    assert not report.done
    report = report_of(wait, job(3, 2), [task(slot, "complete") for slot in range(3)])
    assert report.done
    assert report.lines[-1] == Line("", "job complete")
    assert wait.converged


def test_replaced_tasks_and_earlier_runs_do_not_count():
    tasks = [task(0, "failed", 1, "boom"), task(0, "ready", 1), task(1, "complete", 0)]
    assert texts(report_of(JobProgress(), job(2, 2, iteration=1), tasks)) == [
        "job progress: 0 out of 2 complete",
        "active tasks: 1 out of 2 tasks",
        "1/2: boom",
    ]


def test_global_job_is_done_when_all_its_tasks_complete():
    wait = JobProgress()
    assert texts(report_of(wait, job(None), [])) == ["job progress: waiting for tasks"]
    tasks = [task(0, "complete", node="n1"), task(0, "pending", node="n2", error="no suitable node")]
    assert texts(report_of(wait, job(None), tasks)) == [
        "job progress: 1 out of 2 complete",
        "n1: complete",
        "n2: no suitable node",
    ]
    assert report_of(wait, job(None), [tasks[0]]).done


def test_job_fails_if_its_failed_tasks_are_not_retried():
    wait = JobProgress()
    tasks = [task(0, "complete"), task(1, "failed", error="task: non-zero exit (1)")]
    assert not report_of(wait, job(3), [*tasks, task(2, "running")]).error
    assert not report_of(wait, job(2), [*tasks, task(1, "new")]).error
    error = report_of(wait, job(2), tasks).error
    assert error == "job failed: 1 out of 2 tasks completed: task: non-zero exit (1)"


def test_many_tasks_are_not_listed():
    tasks = [task(slot, "running") for slot in range(21)]
    assert texts(report_of(JobProgress(), job(21, 21), tasks)) == [
        "job progress: 0 out of 21 complete",
        "active tasks: 21 out of 21 tasks",
    ]


def test_pipe_gets_plain_lines_and_terminal_gets_bars():
    lines = report_of(JobProgress(), job(1, 1), [task(0, "complete")]).lines
    assert PlainLines().text_of(lines) == "active tasks: 0 out of 0 tasks\njob complete\n"
    full = f"[{'=' * 50}>]"
    assert Bars(width=100).text_of(lines).splitlines() == [
        f"\x1b[Jjob progress: 1 out of 1 complete {full}",
        "active tasks: 0 out of 0 tasks",
        f"1/1: complete  {full}",
        "job complete",
    ]


def test_service_ls_shows_completed_tasks_and_the_limit_per_node():
    status = {"RunningTasks": 1, "DesiredTasks": 2, "CompletedTasks": 3}
    assert mode_and_replicas({**job(5), "ServiceStatus": status}) == ("replicated job", "1/2 (3/5 completed)")
    assert mode_and_replicas({**job(None), "ServiceStatus": status}) == ("global job", "1/2 (3/5 completed)")
    capped = {"Mode": {"Replicated": {"Replicas": 2}}, "TaskTemplate": {"Placement": {"MaxReplicas": 4}}}
    assert mode_and_replicas({"Spec": capped, "ServiceStatus": status}) == ("replicated", "1/2 (max 4 per node)")
