"""Adds, updates and removes members, one at a time. Only the leader does this."""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Sequence
from dataclasses import replace
from typing import Any

from core.errors import FailedPrecondition, UnknownOutcome
from core.logs import logger
from core.words import pluralize
from identity.credentials import Credentials
from raft.api import Member, Timing
from raft.cluster_view import ClusterView
from raft.formats import Formats
from raft.joining import probe
from raft.membership import Change, ChangePending, Peer, check_join
from raft.proposals import Proposals
from raft.transport.links import Links

log = logger("raft.members")


class Members:
    def __init__(
        self,
        view: ClusterView,
        proposals: Proposals,
        links: Links,
        formats: Formats,
        credentials: Credentials,
        timing: Timing,
        spawn: Callable[[Coroutine[Any, Any, None]], None],
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._links = links
        self._formats = formats
        self._credentials = credentials
        self._timing = timing
        self._spawn = spawn

    def list(self) -> tuple[Member, ...]:
        leader = self._view.status.leader
        peers = sorted(self._view.configuration.peers.values(), key=lambda peer: peer.node_id)
        return tuple(
            Member(
                peer.node_id,
                peer.addr,
                self._view.reachable(peer.node_id),
                peer.node_id == leader,
                peer.learner,
                self._formats.has_same_version(peer.node_id),
            )
            for peer in peers
        )

    def is_voter(self, node_id: str) -> bool:
        """Only the committed configuration counts."""
        return node_id in self._view.committed.voters

    async def add(self, node_id: str, addr: str, incarnation: int) -> None:
        """Add a learner and wait until it is a voter. If the member exists, update its address."""
        self._view.check_leader()
        peer = Peer(node_id, addr, incarnation, learner=True)
        check_join(self._view.configuration, peer)
        held = self._view.configuration.peers.get(node_id)
        if held is None or held.addr != addr:
            await probe(self._credentials, peer)
            await self._proposals.change(Change(peer if held is None else replace(held, addr=addr)))
        # `caught_up` makes the new member a voter. If the leader changes, the new leader does this.
        await self._view.until(lambda: self.is_voter(node_id), self._timing.catch_up)

    async def remove(self, node_id: str) -> None:
        """Remove another member. The leader cannot remove itself."""
        self._view.check_leader()
        await self._proposals.change(Change(self.check_removable(node_id), remove=True))

    def check_removable(self, node_id: str) -> Peer:
        """Raises FailedPrecondition if there is no such member, or if the remaining members would have no quorum."""
        configuration = self._view.configuration
        peer = configuration.peers.get(node_id)
        if peer is None:
            raise FailedPrecondition(f"node {node_id} is not a manager")
        remaining = configuration.voters - {node_id}
        if not remaining:
            raise FailedPrecondition(
                "the last manager cannot be removed; to end the whole cluster, run `pyswarm leave --force` on it, "
                "which deletes all services and secrets"
            )
        reachable = sum(map(self._view.reachable, remaining))
        if reachable < len(remaining) // 2 + 1:
            raise FailedPrecondition(
                f"without {node_id} the cluster would lose its quorum: only {reachable} of the {len(remaining)} "
                f"remaining {pluralize(len(remaining), 'manager')} can be reached; "
                "restart or reconnect the unreachable managers first"
            )
        return peer

    def caught_up(self, node_id: str) -> None:
        """Make a learner a voter. Call this when the learner has received all committed entries."""
        self._spawn(self._make_voter(node_id))

    async def _make_voter(self, node_id: str) -> None:
        """Make the learner a voter. Retry only while it is connected. A disconnected voter would count for the
        quorum, but could not vote."""
        while self._view.leadership.is_leader and self._view.reachable(node_id):
            peer = self._view.configuration.peers.get(node_id)
            if peer is None or not peer.learner:
                return
            try:
                await self._proposals.change(Change(replace(peer, learner=False)))
            except (ChangePending, UnknownOutcome) as error:
                log.info("a joining manager is no voter yet", node=node_id, reason=error.message)

    async def locate(self, addrs: Collection[str]) -> Sequence[str]:
        """Look for the other members at their recorded addresses and at `addrs`, and connect to those that have moved.

        Return the addresses at which members have answered. This needs no leader.
        """
        own = self._view.own
        others = [peer for peer in self._view.configuration.peers.values() if peer.node_id != own.node_id]
        candidates = [replace(peer, addr=addr) for peer in others for addr in {peer.addr, *addrs} - {own.addr}]
        answers = await asyncio.gather(*map(self._connect_if_found, candidates))
        return [peer.addr for peer, has_answered in zip(candidates, answers, strict=True) if has_answered]

    async def _connect_if_found(self, peer: Peer) -> bool:
        try:
            await probe(self._credentials, peer)
        except FailedPrecondition:
            return False
        if not self._links.reachable(peer.node_id):
            self._links.seen_at(peer.node_id, peer.addr)
        return True

    def record_addresses(self) -> None:
        """If this member leads, write the changed addresses of members into the log."""
        if self._view.leadership.is_leader:
            for node_id in self._moved():
                self._spawn(self._record_address(node_id))

    async def _record_address(self, node_id: str) -> None:
        while self._view.leadership.is_leader and (peer := self._moved().get(node_id)) is not None:
            try:
                await self._proposals.change(Change(peer))
            except (ChangePending, UnknownOutcome) as error:
                log.info("a manager's new address is not recorded yet", node=node_id, reason=error.message)

    def _moved(self) -> dict[str, Peer]:
        """Map node ids to members whose new address is not in the log yet."""
        own = self._view.own
        known = self._view.configuration.peers.get(own.node_id)
        moved = {peer.node_id: peer for peer in self._links.moved()}
        if known is not None and known.addr != own.addr:
            moved[own.node_id] = replace(known, addr=own.addr)
        return moved
