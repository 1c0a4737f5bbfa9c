"""Watchers do not receive the nodes' reports on volumes, which change often."""

from dataclasses import replace

from core.model import LocalVolume, Meta, Node, NodeState, NodeStatus, NodeVolumes
from manager.state.store import Commit, Event, EventKind
from manager.streams.watch import History


def reporting(node: Node, version: int) -> Node:
    return replace(node, meta=Meta(version), volumes=NodeVolumes((LocalVolume("data", size=version),)))


def test_reports_do_not_displace_other_changes_of_nodes() -> None:
    history, node = History(0, kept=4), Node("1")
    history.take(Commit(1, (Event(EventKind.CREATE, node),), at=1))
    for version in range(2, 20):
        old, node = node, reporting(node, version)
        history.take(Commit(version, (Event(EventKind.UPDATE, node, old),), at=version))
    down = replace(reporting(node, 20), status=NodeStatus(NodeState.DOWN))
    history.take(Commit(20, (Event(EventKind.UPDATE, down, node),), at=20))
    created, changed = history.after(0, [Node])
    assert (created.version, changed.version, history.complete_since([Node])) == (1, 20, 0)
    assert changed.events == (Event(EventKind.UPDATE, replace(down, volumes=None), replace(node, volumes=None)),)
