"""The migration that records since when a node is down."""

import pytest

from core.model import Node, NodeState, NodeStatus
from manager.rules.nodes import is_lost
from manager.state_migrations.nodes import add_down_times
from tests.support.memory.migrating import STORED_AT, migrate, stored, written_by


def test_node_is_down_since_its_last_change_and_gets_no_grace_period() -> None:
    store = migrate(stored(Node("n", status=NodeStatus(NodeState.DOWN, "heartbeat failure"))))
    assert store.node("n").status == NodeStatus(NodeState.DOWN, "heartbeat failure", down_since=STORED_AT)
    assert is_lost(store.node("n"))


@pytest.mark.parametrize("status", [NodeStatus(NodeState.READY), NodeStatus(NodeState.DOWN, down_since=5)])
def test_other_nodes_are_not_written(status: NodeStatus) -> None:
    assert written_by(add_down_times, stored(Node("n", status=status))) == []
