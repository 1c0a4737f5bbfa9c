"""No code of the managers can stop a task without the gate."""

import ast
from pathlib import Path

import pytest

import manager
from core.settings.stops import StopReason, stop_text
from manager.stops.gate import GUARDS

ROOT = Path(manager.__file__).parent
ALLOWED = {
    "stops/gate.py": {"desired_state", "stop_reason", "REJECTED"},
    "rules/tasks.py": {"desired_state"},  # of a new task
    "orchestrator/reaper.py": {"delete"},  # of tasks that have ended
    "orchestrator/ordered.py": {"delete"},  # of a task that has no node yet
    "workloads/sidecars.py": {"delete"},  # the same
    "releases/restored.py": {"delete"},  # of the tasks in a restored backup
}
_STARTS = ("TaskState.RUNNING", "target_state_of(service)")


def ways_to_stop(source: str) -> set[str]:
    found = set()
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.keyword("desired_state" | "stop_reason" as name, value) if ast.unparse(value) not in _STARTS:
                found.add(name)
            case ast.keyword("state", ast.Attribute(attr="REJECTED")):
                found.add("REJECTED")
            case ast.Call(ast.Attribute(attr="delete"), [ast.Name("Task"), _]):
                found.add("delete")
    return found


@pytest.mark.parametrize(
    "source",
    [
        "tx.change(task, desired_state=TaskState.SHUTDOWN)",
        "tx.update(replace(task, desired_state=wanted))",
        "replace(task.status, state=TaskState.REJECTED)",
        "tx.delete(Task, task.id)",
    ],
)
def test_stop_without_the_gate_is_detected(source: str):
    assert ways_to_stop(source)


def test_only_the_gate_stops_tasks():
    found = {str(path.relative_to(ROOT)): ways_to_stop(path.read_text()) for path in ROOT.rglob("*.py")}
    assert {name: ways for name, ways in found.items() if ways} == ALLOWED


def test_each_reason_has_guards_and_a_text():
    assert set(GUARDS) == set(StopReason)
    assert all(stop_text(reason) != reason for reason in StopReason)
