"""Runs the migrations of the state (manager.state_migrations) on a new leader, once most managers have its version."""

import asyncio
from collections.abc import Callable, Sequence

from core.clock import Clock
from core.errors import NotLeader, Upgrading
from core.logs import logger
from manager.rules.nodes import name_of_node
from manager.state.replicator import Propose
from manager.state.store import Change, Store, Transaction
from manager.state.store.entry import split_changes
from manager.state_migrations import Step, migration_steps, needs_migration
from manager.state_migrations.stack_records import ReadSpec
from raft import Consensus

_ENTRY_SIZE = 256 << 10
"""In bytes."""

log = logger("manager.migrations")


class Migrator:
    def __init__(self, store: Store, consensus: Consensus, clock: Clock, read_spec: ReadSpec) -> None:
        self._read_spec = read_spec
        self._store = store
        self._consensus = consensus
        self._clock = clock

    async def migrate(self, propose: Propose) -> None:
        """Run the missing migrations, if there are any. Nothing else may write meanwhile.

        Raises Upgrading while too few managers have this version, and the errors of `propose`.
        """
        if not needs_migration(self._store):
            return
        self._check_majority()
        term = self._consensus.leadership.term
        log.info("migrating the cluster's state")
        for step in migration_steps(self._store, self._clock.now(), self._read_spec):
            # A large state would block the event loop for so long that this manager loses its leadership.
            for changes in await asyncio.to_thread(_entries_of, step, self._store.copy()):
                if self._consensus.leadership.term != term:  # another leader may have changed the objects
                    raise NotLeader(self._consensus.leadership.leader_addr)
                await propose(changes)
        log.info("the cluster's state is migrated")

    def _check_majority(self) -> None:
        """Raise Upgrading unless the managers of this version have a quorum. The others stop at the migration."""
        voters = [member for member in self._consensus.members() if not member.learner]
        others = [member for member in voters if not (member.has_same_version and member.reachable)]
        if 2 * len(others) >= len(voters):
            names = ", ".join(sorted(name_of_node(self._store, member.node_id) for member in others))
            raise Upgrading(
                "the cluster is being upgraded, and changes wait until most managers run the new version: run "
                f"`pyswarm node upgrade`, or upgrade {names} by hand"
            )


def _entries_of(step: Step, new_transaction: Callable[[], Transaction]) -> list[Sequence[Change]]:
    tx = new_transaction()
    step(tx)
    changes = tx.changes()
    tx.rollback()
    return split_changes(changes, _ENTRY_SIZE, tx.spec)
