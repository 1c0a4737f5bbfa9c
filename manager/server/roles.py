"""Promotes and demotes nodes according to their specs."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from core.clock import SECOND
from core.errors import PyswarmError
from core.logs import logger
from core.model import Node, Role
from manager.state.replicator import Replicator
from manager.state.store import Commit, EventKind, Store, Transaction
from raft import Consensus, Member

RETRY = 5 * SECOND
"""The roles are checked at this interval (ns), because new Raft members cause no event in the store."""

log = logger("manager.roles")


@dataclass(frozen=True, slots=True)
class Step:
    node_id: str
    role: Role
    leave_raft: bool = False
    """Whether the node must first be removed from Raft."""


def next_steps(nodes: Iterable[Node], members: Sequence[Member]) -> list[Step]:
    """Return the necessary steps, promotions first.

    A promoted node joins Raft by itself. No worker may have a vote, so a demoted node leaves Raft before it becomes a
    worker.

    A node that was demoted while it was joining may be both a worker and a Raft member. It must leave Raft before it
    can be promoted again.
    """
    member_ids = {member.node_id for member in members}
    promotions, demotions = [], []
    for node in nodes:
        if node.role is Role.WORKER and node.id in member_ids:
            demotions.append(Step(node.id, Role.WORKER, leave_raft=True))
        elif node.role is Role.WORKER and node.spec.role is Role.MANAGER:
            promotions.append(Step(node.id, Role.MANAGER))
        elif node.role is Role.MANAGER and node.spec.role is Role.WORKER:
            demotions.append(Step(node.id, Role.WORKER, leave_raft=node.id in member_ids))
    return promotions + demotions


class RoleManager:
    """Changes one role at a time. Runs only on the leader.

    `is_worker` returns whether a node is connected with a worker's certificate. Only such a node is promoted, because
    any other node may still have the Raft log from before its demotion, and must not join Raft with this log. A node
    deletes this log when it gets a worker's certificate.
    """

    def __init__(
        self, store: Store, replicator: Replicator, consensus: Consensus, is_worker: Callable[[str], bool]
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._consensus = consensus
        self._is_worker = is_worker
        self._wake = asyncio.Event()
        self._managers: set[str] = set()
        """The nodes that are managers, or shall be. Only these nodes and the Raft members can need a step."""

    async def run(self) -> None:
        self._managers = {node.id for node in self._store.nodes() if _has_manager_role(node)}
        unwatch = self._store.watch(self._take)
        try:
            while True:
                self._wake.clear()
                await self._work()
                await self._sleep(RETRY)
        finally:
            unwatch()

    async def _work(self) -> None:
        members = self._consensus.members()
        ids = self._managers.union(member.node_id for member in members)
        nodes = [node for node_id in sorted(ids) if (node := self._store.node(node_id)) is not None]
        for step in next_steps(nodes, members):
            if step.role is Role.MANAGER and not self._is_worker(step.node_id):
                continue
            try:
                await self._carry_out(step)
            except PyswarmError as error:
                log.warning("cannot change a role yet", node=step.node_id, role=step.role.name, reason=error.message)

    async def _carry_out(self, step: Step) -> None:
        if step.leave_raft:
            # If the node is this leader, the call hands over the leadership and raises. The next leader continues.
            await self._consensus.remove_member(step.node_id)
        await self._replicator.update(lambda tx: set_role(tx, step))
        log.info("role changed", node=step.node_id, role=step.role.name)

    async def _sleep(self, nanoseconds: int) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(nanoseconds / SECOND):
                await self._wake.wait()

    def _take(self, commit: Commit) -> None:
        if commit.restored:
            self._managers = {node.id for node in self._store.nodes() if _has_manager_role(node)}
            self._wake.set()
        for event in commit.events:
            node = event.object
            if not isinstance(node, Node):
                continue
            if event.kind is not EventKind.DELETE and _has_manager_role(node):
                self._managers.add(node.id)
                self._wake.set()
            elif node.id in self._managers:
                self._managers.discard(node.id)
                self._wake.set()


def _has_manager_role(node: Node) -> bool:
    return Role.MANAGER in (node.role, node.spec.role)


def set_role(tx: Transaction, step: Step) -> None:
    """Save the node's new role.

    A demotion is completed even if a user has promoted the node again meanwhile. The node has already left Raft, and
    can join Raft again only after it has become a worker.
    """
    node = tx.node(step.node_id)
    if node is None or node.role is step.role:
        return
    if step.role is Role.WORKER:
        tx.update(replace(node, role=Role.WORKER, manager=None))
    elif node.spec.role is Role.MANAGER:
        tx.update(replace(node, role=Role.MANAGER))
