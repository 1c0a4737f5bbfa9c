"""Records since when a node is down. Versions before 0.5.0 did not."""

from dataclasses import replace

from core.model import NodeState
from manager.state.store import Transaction


def add_down_times(tx: Transaction) -> None:
    """Take the time of the node's last change. Its tasks have been replaced already, so they get no grace period."""
    for node in list(tx.nodes()):
        if node.status.state is NodeState.DOWN and not node.status.down_since:
            tx.change(node, status=replace(node.status, down_since=node.meta.updated_at))
