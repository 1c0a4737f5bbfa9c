"""Decides whether the leader itself is why nodes seem silent, and when it hands over. Times are in ns.

A leader is deaf if most managers that respond in Raft send no heartbeats. Raft uses connections that the leader opens,
and so works while the leader's port is closed. It is starved if it often wakes up late without having used the CPU.
A leader that is only busy is not at fault: another one would have the same work, and that of a takeover too.
"""

from collections import deque
from collections.abc import Callable, Sequence

from core.clock import SECOND
from core.model.node import LeaderFault
from manager.dispatcher.liveness import Liveness
from raft import Member

_WAKE_UPS, _STARVED_WAKE_UPS = 10, 5
"""A leader is starved if so many of its last wake-ups were late. A single suspension does not count."""
_CONFIRMATION = 2 * SECOND
"""A fault must last this long. After an election, the other managers' agents can be a little late."""
_RECHECK = SECOND
_FIRST_BACKOFF, _BACKOFF_FACTOR = 30 * SECOND, 4
_QUIET = 3600 * SECOND
"""The backoff starts anew if a handover was allowed for this long, but not needed."""


class HandoverBackoff:
    """Keeps managers that all have a fault from passing the leadership around. It lasts from term to term."""

    def __init__(self) -> None:
        self._allowed_at = 0
        self._backoff = _FIRST_BACKOFF

    def allows(self, now: int) -> bool:
        return now >= self._allowed_at

    def record(self, now: int) -> None:
        if now > self._allowed_at + _QUIET:
            self._backoff = _FIRST_BACKOFF
        self._allowed_at = now + self._backoff
        self._backoff *= _BACKOFF_FACTOR


class SelfCheck:
    """Keeps `liveness` from finding overdue nodes while the leader is at fault."""

    def __init__(self, liveness: Liveness, members: Callable[[], Sequence[Member]], backoff: HandoverBackoff) -> None:
        self.fault: LeaderFault | None = None
        self._liveness = liveness
        self._members = members
        self._backoff = backoff
        self._since = 0
        self._has_held = False
        self._late_wake_ups = deque[bool](maxlen=_WAKE_UPS)

    def woke_up(self, late: int, cpu_time: int) -> None:
        """Record the end of a wait, which was `late`. Meanwhile, this process has used `cpu_time`."""
        self._late_wake_ups.append(late > self._liveness.timing.heartbeat_period // 4 and cpu_time < late // 2)

    @property
    def has_doubts(self) -> bool:
        """Whether `examine` must be called although no node is overdue."""
        return self.fault is not None or self._is_starved()

    def examine(self, now: int) -> bool:
        """Update `fault`, and return whether to hand over now. Call this before overdue nodes are taken."""
        responding = [member.node_id for member in self._members() if _could_lead(member)]
        had_fault, self.fault = self.fault is not None, self._find_fault(responding, now)
        if self.fault is None:
            self._let_nodes_return(now)
            return False
        if not had_fault:
            self._since = now
        may_hand_over = bool(responding) and self._backoff.allows(now)
        # A leader that has to stay, and hears most nodes, must still find the dead ones.
        if may_hand_over or self._liveness.are_most_silent(now):
            self._liveness.hold(now + _RECHECK)
            self._has_held = True
        if may_hand_over and now >= self._since + _CONFIRMATION:
            self._backoff.record(now)
            return True
        return False

    def _find_fault(self, responding: Sequence[str], now: int) -> LeaderFault | None:
        if self._is_starved():
            return LeaderFault.STARVED
        awaited = [node_id for node_id in responding if self._liveness.is_alive(node_id)]
        silent = sum(self._liveness.is_silent(node_id, now) for node_id in awaited)
        return LeaderFault.DEAF if 2 * silent > len(awaited) else None

    def _is_starved(self) -> bool:
        return sum(self._late_wake_ups) >= _STARVED_WAKE_UPS

    def _let_nodes_return(self, now: int) -> None:
        """After a fault, give the agents the time to try the other managers, and then this one again."""
        if self._has_held:
            timing = self._liveness.timing
            self._liveness.hold(now + 3 * timing.takeover_limit + timing.takeover_grace)
            self._has_held = False


def _could_lead(member: Member) -> bool:
    return member.reachable and not member.leader and not member.learner and member.has_same_version is not False
