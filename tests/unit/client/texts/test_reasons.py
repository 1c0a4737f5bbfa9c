"""The texts of `stack explain` and of a failed `stack deploy`."""

from typing import Any

from pyswarm.client.texts.reasons import reasons

WAITS = {"Kind": "placement", "Severity": "error", "Message": "1 task waits"}
FAILS = {"Kind": "failures", "Severity": "error", "Message": "2 tasks failed", "Remedy": "fix it", "Details": ["| oh"]}


def explanation(*objections: str) -> dict[str, Any]:
    """Return an explanation with one node for each objection."""
    nodes = [
        {"Hostname": f"n{number}", "Objections": [{"Filter": "ready", "Reasons": [reason]}]}
        for number, reason in enumerate(objections)
    ]
    return {"ServiceName": "web", "Nodes": nodes}


def test_objections_of_nodes_are_shown_only_for_tasks_without_a_node():
    drained = explanation("its availability is drain")
    assert reasons([], drained) == []
    assert reasons([FAILS], drained) == ["2 tasks failed", "    | oh", "    fix it"]
    assert reasons([FAILS, WAITS], drained)[3:] == ["    1 task waits", "        n0: its availability is drain"]


def test_long_lists_of_nodes_are_shortened():
    lines = reasons([WAITS], explanation(*(f"reason {number}" for number in range(8))))
    assert (len(lines), lines[-1]) == (7, "    3 more: pyswarm service explain web")
    assert reasons([WAITS], explanation(*["the same reason"] * 8))[1:] == ["    n0, n1, n2 and 5 more: the same reason"]
