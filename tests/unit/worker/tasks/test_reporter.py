"""The task statuses that an agent sends to the leader.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from core.model import TaskState, TaskStatus
from worker.tasks.reporter import Reporter

RUNNING, FAILED = TaskStatus(state=TaskState.RUNNING), TaskStatus(state=TaskState.FAILED)
STARTING = TaskStatus(state=TaskState.STARTING)


def states(report):
    return {update.task_id: TaskState(update.status.state) for update in report.updates}


def test_AGT_07_only_the_newest_status_of_a_task_is_sent():
    reporter = Reporter()
    reporter.report("a", STARTING)
    reporter.report("b", STARTING)
    reporter.report("a", RUNNING)
    assert states(reporter.take()) == {"a": TaskState.RUNNING, "b": TaskState.STARTING}


def test_AGT_07_acknowledged_status_is_not_sent_again():
    reporter = Reporter()
    reporter.report("a", RUNNING)
    report = reporter.take()
    assert reporter.take() is None
    reporter.acked(report.sequence)
    assert reporter.take() is None


def test_AGT_07_next_report_waits_until_the_previous_report_is_acknowledged():
    reporter = Reporter()
    reporter.report("a", STARTING)
    first = reporter.take()
    reporter.report("a", RUNNING)
    reporter.report("b", RUNNING)
    assert reporter.take() is None
    reporter.acked(first.sequence)
    second = reporter.take()
    assert states(second) == {"a": TaskState.RUNNING, "b": TaskState.RUNNING}
    assert second.sequence > first.sequence


def test_AGT_07_retry_sends_the_newest_status_of_each_unacknowledged_task():
    reporter = Reporter()
    reporter.report("a", STARTING)
    reporter.report("b", STARTING)
    first = reporter.take()
    reporter.report("a", FAILED)
    reporter.retry()
    second = reporter.take()
    assert states(second) == {"a": TaskState.FAILED, "b": TaskState.STARTING}
    reporter.acked(first.sequence)
    assert reporter.take() is None
    reporter.retry()
    assert states(reporter.take()) == {"a": TaskState.FAILED}


def test_AGT_07_late_acknowledgement_ends_the_retries():
    reporter = Reporter()
    reporter.report("a", RUNNING)
    first = reporter.take()
    reporter.retry()
    reporter.take()
    reporter.acked(first.sequence)
    reporter.retry()
    assert reporter.take() is None


def test_AGT_07_new_session_starts_with_all_statuses():
    reporter = Reporter()
    reporter.report("a", STARTING)
    reporter.take()
    reporter.restart({"a": RUNNING, "b": FAILED})
    assert states(reporter.take()) == {"a": TaskState.RUNNING, "b": TaskState.FAILED}


def test_forgotten_task_is_not_reported():
    reporter = Reporter()
    reporter.report("a", RUNNING)
    reporter.forget("a")
    assert reporter.take() is None
    reporter.report("b", RUNNING)
    reporter.take()
    reporter.forget("b")
    reporter.retry()
    assert reporter.take() is None


def test_on_pending_is_called_for_a_new_status():
    calls = []
    reporter = Reporter()
    reporter.on_pending = lambda: calls.append("pending")
    reporter.report("a", RUNNING)
    assert calls == ["pending"]
