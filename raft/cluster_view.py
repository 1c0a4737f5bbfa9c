"""This member's view of the cluster. Use it only on the event loop."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from core.clock import SECOND
from core.errors import NoQuorum, NotLeader, PyswarmError, Unavailable, UnknownOutcome
from raft.algorithm.events import Status
from raft.api import Leadership
from raft.membership import Configuration, Peer


@dataclass
class ClusterView:
    own: Peer
    linked: Callable[[str], bool]
    """Whether the stream to a member is open."""
    configuration: Configuration
    """The members in the log, including uncommitted changes."""
    committed: Configuration = field(default_factory=Configuration)
    status: Status = field(default_factory=lambda: Status(0, "", False, 0))
    leadership: Leadership = field(default_factory=Leadership)
    failure: PyswarmError | None = None
    _changed: asyncio.Event = field(default_factory=asyncio.Event)

    def notify(self) -> None:
        """Wake the callers of `until`."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def until(
        self, condition: Callable[[], bool], timeout: int, progress: Callable[[], object] = lambda: None
    ) -> None:
        """Wait until `condition()` is true.

        Raises `failure` if this member stops. Raises UnknownOutcome if `progress()` stays the same for `timeout` ns.
        """
        while True:
            before = progress()
            try:
                async with asyncio.timeout(timeout / SECOND):
                    while self.failure is None and not condition():
                        await self._changed.wait()
                break
            except TimeoutError:
                if progress() == before:
                    raise UnknownOutcome(
                        f"the operation did not finish in time, but may still finish; {self.describe()}"
                    ) from None
        self.check_running()

    def check_running(self) -> None:
        if self.failure is not None:
            raise self.failure

    def check_leader(self) -> None:
        """Raise `failure`, NotLeader or NoQuorum if this member cannot propose commands."""
        self.check_running()
        if not self.leadership.is_leader:
            raise self.no_leader()
        if self.lacks_quorum():
            raise self.no_quorum()

    def lacks_quorum(self) -> bool:
        """Return whether the voters that answer are fewer than a quorum."""
        return len(self.configuration.voters - self.status.unresponsive) < self.configuration.quorum()

    def no_leader(self) -> PyswarmError:
        if not self.status.leader and not self.has_quorum():
            return self.no_quorum()
        return NotLeader("" if self.status.leader == self.own.node_id else self.leadership.leader_addr)

    def no_response(self) -> PyswarmError:
        """Return why a read was not confirmed in time."""
        self.check_running()
        if not self.has_quorum():
            return self.no_quorum()
        if not self.status.leader:
            return self.no_leader()
        if self.status.is_leader:
            return Unavailable(
                f"the leader, {self.leadership.leader_addr}, is this manager, and is too slow: check its load and "
                "disk, and try again in a moment"
            )
        return Unavailable(f"the leader, {self.leadership.leader_addr}, does not answer; try again in a moment")

    def no_quorum(self) -> NoQuorum:
        # Within seconds, the stream to a dead host closes, and a leader without a quorum steps down.
        voters = self.configuration.voters
        is_connected = sum(map(self.linked, voters)) >= self.configuration.quorum()
        follows_leader = bool(self.status.leader) and not self.status.is_leader
        return NoQuorum(self.count_reachable(), len(voters), others_run=is_connected or follows_leader)

    def reachable(self, node_id: str) -> bool:
        return self.linked(node_id) and node_id not in self.status.unresponsive

    def has_quorum(self) -> bool:
        if self.status.is_leader:
            return not self.lacks_quorum()
        return self.count_reachable() >= self.configuration.quorum()

    def count_reachable(self) -> int:
        return sum(map(self.reachable, self.configuration.voters))

    def describe(self) -> str:
        if not self.configuration.voters:
            return "no other manager has sent any part of the log yet"
        return f"{self.count_reachable()} of {len(self.configuration.voters)} managers can be reached"
