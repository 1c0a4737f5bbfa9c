"""Removes the objects that a stack has besides its services."""

from core.model import Config, Network, Secret
from manager.state.store import Transaction
from manager.state.store.kinds import Kind
from manager.transactions import networks, secrets_and_configs


def remove_stack_object(tx: Transaction, kind: Kind, object_id: str) -> None:
    """Remove a network, secret or config. Raise NotFound, or another PyswarmError if it is in use."""
    if kind is Network:
        networks.remove_network(tx, object_id)
    else:
        assert issubclass(kind, Secret | Config)
        secrets_and_configs.remove(tx, kind, object_id)
