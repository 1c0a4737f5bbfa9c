"""A command stops waiting for a service if no node accepts the service's tasks."""

from typing import Any

from core.limits import MAX_FAILURES
from pyswarm.client.progress.convergence import Convergence

SERVICE = {"ID": "s1", "Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 1}}}}
NODES = [{"ID": "n1", "Status": {"State": "ready"}}, {"ID": "n2", "Status": {"State": "ready"}}]


def rejected(second: int, node: str = "n1") -> dict[str, Any]:
    """Return a task that was created at `second` and rejected one second later."""
    return {
        "ID": f"{node}-{second}",
        "Slot": 1,
        "NodeID": node,
        "DesiredState": "shutdown",
        "CreatedAt": f"2026-11-21T07:06:{second:02}Z",
        "UpdatedAt": f"2026-11-21T07:06:{second + 1:02}Z",
        "Status": {"State": "rejected", "Err": "no such image"},
    }


def error_after(*polls: list[dict[str, Any]]) -> str:
    """Return the error after the last of `polls`. Each poll also finds a task that is being prepared."""
    convergence = Convergence("web")
    waiting = {**rejected(59), "ID": "new", "DesiredState": "running", "Status": {"State": "preparing"}}
    return [convergence.report(SERVICE, [*tasks, waiting], NODES, 0).error for tasks in polls][-1]


def test_wait_ends_when_a_node_rejects_more_than_MAX_FAILURES_tasks():
    tasks = [rejected(second) for second in (*range(MAX_FAILURES), 40)]
    assert error_after([], *([task] for task in tasks)) == "no node can run its tasks: no such image"
    assert error_after([], tasks[:-1]) == ""


def test_wait_continues_while_another_node_may_accept_the_tasks():
    tasks = [rejected(10 * number) for number in range(MAX_FAILURES)]
    assert error_after([], [*tasks, rejected(50, "n2")]) == ""
    # A task that was created before the previous rejection does not count as another failure.
    together = {**tasks[-1], "ID": "together"}
    assert error_after([], [*tasks, together]) == ""


def test_wait_continues_if_all_rejections_occur_within_30_seconds():
    assert error_after([], [rejected(second) for second in range(30)]) == ""


def test_tasks_that_were_rejected_before_the_wait_do_not_end_it():
    tasks = [rejected(10 * number) for number in range(MAX_FAILURES + 1)]
    assert error_after([], tasks) != ""
    assert error_after(tasks, tasks) == ""
