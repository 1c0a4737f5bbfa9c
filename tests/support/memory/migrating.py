"""A store with the objects of an earlier version, and its migration."""

from core.ids import new_id
from core.model import Cluster, StoreObject
from manager.state.store import Change, EventKind, Store, encode_entry
from manager.state_migrations import Step, migration_steps
from pyswarm.daemon.wire.service import read_service_spec

STORED_AT = 1_000
_MIGRATED_AT = 2_000


def stored(*items: StoreObject) -> Store:
    """Return a store in the format of 0.7.0, which may still have the objects of any earlier version."""
    store = Store()
    _commit(store, [Change(EventKind.CREATE, item) for item in (Cluster("cluster", format=9), *items)], STORED_AT)
    return store


def migrate(store: Store) -> Store:
    """Run each step of the migration twice, as after a change of the leader."""
    for step in migration_steps(store, _MIGRATED_AT, read_service_spec):
        for _ in range(2):
            _commit(store, _changes_of(step, store), _MIGRATED_AT)
    return store


def written_by(step: Step, store: Store) -> list[StoreObject]:
    return [change.object for change in _changes_of(step, store)]


def _changes_of(step: Step, store: Store) -> list[Change]:
    tx = store.transaction()
    step(tx)
    changes = tx.changes()
    tx.rollback()
    return changes


def _commit(store: Store, changes: list[Change], now: int) -> None:
    store.apply(store.index + 1, new_id().encode(), encode_entry(changes, now, store.spec))
