"""A simulated cluster of Raft members with one seeded random generator and one clock.

Links lose, repeat and reorder messages. Disks lose unsynced data. Threads, sockets and gRPC are simulated.
"""

import itertools
from collections import Counter, defaultdict
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

from core.clock import MILLISECOND, SECOND
from core.errors import PyswarmError
from raft.api import Timing
from tests.support.raft_sim.invariants import Invariants
from tests.support.raft_sim.loop import SimulatedLoop
from tests.support.raft_sim.member import Member
from tests.support.raft_sim.replacements import RUNNING

TIMING = Timing(
    election_min=400 * MILLISECOND,
    election_max=1000 * MILLISECOND,
    snapshot_entries=40,
    snapshot_bytes=50_000,
    keep_entries=5,
)
_CHECK_SECONDS = 0.4
MANAGER_TIMING = Timing(
    heartbeat=250 * MILLISECOND,
    election_min=1000 * MILLISECOND,
    election_max=1800 * MILLISECOND,
    check_quorum=3 * SECOND,
)
"""The timing that managers use."""


class World:
    def __init__(
        self, seed: int, folder: Path, timing: Timing = TIMING, timeout_factors: tuple[int, ...] = (1,)
    ) -> None:
        self.rng = Random(seed)
        self.loop = SimulatedLoop(self.rng)  # type: ignore[abstract]  # the product uses only the implemented methods
        self.folder = folder
        self.timing = timing
        self.timeout_factors = timeout_factors
        """Factors for the timeouts of members 1, 2 and so on. If there are more members, the factors repeat."""
        self.loss = self.repeat_rate = self.loop_lag = self.crash_in_compaction = 0.0
        self.delay = 0.005
        self.delays: dict[tuple[str, str], float] = {}
        """Maps (sender, receiver) to the longest delay in seconds. All other links use `delay`."""
        self.wall = 1_700_000_000
        """The wall-clock time at simulated time 0, in seconds."""
        self.cut: dict[tuple[str, str], bool] = {}
        """The broken links. Maps (sender, receiver) to true if the members notice that the link is broken."""
        self.held: dict[tuple[str, str], list[Callable[[], None]]] = {}
        """Maps (sender, receiver) to the messages that a scenario holds back."""
        self.sent: Counter[tuple[str, str]] = Counter()
        self.members: dict[str, Member] = {}
        self.faults: Counter[str] = Counter()
        self.rules: Counter[str] = Counter()
        self.acked: list[int] = []
        self.stopped: list[PyswarmError] = []
        self.events = 0
        self.invariants = Invariants(self.loop.fail)
        self._latest: defaultdict[tuple[str, str], float] = defaultdict(float)
        self._requests = itertools.count(1)

    def count(self, what: str) -> None:
        self.faults[what] += 1
        self.events += 1

    # -- time

    def run(self, seconds: float) -> None:
        self.loop.run(seconds)

    def run_until(self, condition: Callable[[], bool], seconds: float, what: str) -> None:
        """Raises AssertionError after `seconds` of simulated time."""
        end = self.loop.now + seconds
        while not condition():
            assert self.loop.now < end, f"{what}: not within {seconds} simulated seconds"
            self.run(0.05)

    def clock(self) -> float:
        """Return the monotonic time in seconds. Each process has its own offset."""
        member = RUNNING.get(None)
        return self.loop.now if member is None else self.loop.now + member.clock_offset + member.disk.lag

    def wall_clock(self) -> float:
        return self.wall + self.loop.now

    def wall_clock_ns(self) -> int:
        return int(self.wall_clock() * SECOND)

    # -- members

    def add_voter(self, number: int) -> None:
        member = self.create_member(number)
        if len(self.members) > 1:
            self.run_until(lambda: self.request_join(member), 30, f"member {number} joins")

    def create_member(self, number: int) -> Member:
        """The first member forms the cluster. All others must be added to the cluster."""
        member = Member(self, number, first=not self.members)
        self.members[member.id] = member
        self.schedule_connection_checks(member)
        return member

    def request_join(self, member: Member) -> bool:
        """Return whether `member` is a voter. If the leader's configuration lacks `member`, request its addition."""
        leader = self.leader()
        if leader is not None and member.id not in leader.node.configuration.peers:
            leader.spawn(leader.node.add_member(member.id, member.addr, member.node.own.incarnation))
        return leader is not None and leader.node._members.is_voter(member.id)

    def leader(self) -> Member | None:
        """Return the leader, if any. If two members accept proposals, return the one with the higher term."""
        leaders = [member for member in self.members.values() if member.running and member.node.leadership.is_leader]
        return max(leaders, key=lambda member: member.node.leadership.term, default=None)

    def await_leader(self) -> Member:
        self.run_until(lambda: self.leader() is not None, 10, "a leader")
        leader = self.leader()
        assert leader is not None
        return leader

    def check_all_connections(self) -> None:
        """Let all members notice broken and new connections now."""
        for member in self.members.values():
            if member.running:
                member.check_connections()

    def schedule_connection_checks(self, member: Member) -> None:
        if member.running and member.frozen_until <= self.loop.now:
            member.check_connections()
        self.loop.call_later(self.rng.uniform(0.01, _CHECK_SECONDS), self.schedule_connection_checks, member)

    # -- the network

    def connected(self, a: str, b: str) -> bool:
        return not self.cut.get((a, b)) and not self.cut.get((b, a))

    def latency(self, link: tuple[str, str] | None = None) -> float:
        return self.rng.uniform(0.0005, self.delays.get(link, self.delay) if link else self.delay)

    def carry(self, sender: str, receiver: str, wire: Any) -> None:
        self.events += 1
        self.sent[sender, receiver] += 1
        member = self.members[receiver]
        life = member.life

        def deliver() -> None:
            if member.running and member.life == life and (sender, receiver) not in self.cut:
                member.deliver(sender, wire)

        if (sender, receiver) in self.held:
            self.held[sender, receiver].append(deliver)
            return
        copies = 1 - (self.rng.random() < self.loss) + (self.rng.random() < self.repeat_rate)
        self.faults["lost"] += copies == 0
        self.faults["doubled"] += copies == 2
        for _ in range(copies):
            at = self.loop.now + self.latency((sender, receiver))
            self.faults["reordered"] += at < self._latest[sender, receiver]
            self._latest[sender, receiver] = max(at, self._latest[sender, receiver])
            self.loop.call_at(at, deliver, context=member.context)

    def partition(self, a: str, b: str, both: bool, noticed: bool = True) -> None:
        self.cut[a, b] = noticed
        if both:
            self.cut[b, a] = noticed

    def heal(self) -> None:
        self.cut.clear()

    # -- requests

    def request_id(self) -> bytes:
        return b"request %d" % next(self._requests)


def drop_everything(world: World, member: Member) -> None:
    """Cut all links of `member` without a TCP reset, as a power cut does."""
    for other in world.members:
        if other != member.id:
            world.partition(member.id, other, both=True, noticed=False)
