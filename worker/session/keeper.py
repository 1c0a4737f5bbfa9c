"""Finds the leader and keeps a session with it."""

import asyncio
from collections.abc import Awaitable, Callable
from random import Random

from core.backoff import Backoff
from core.clock import SECOND
from core.errors import (
    AlreadyExists,
    DeadlineExceeded,
    NotLeader,
    OutOfSequence,
    PermissionDenied,
    PyswarmError,
    Removed,
    Unauthenticated,
    Unavailable,
    Untrusted,
)
from core.logs import logger
from core.timing import AgentTiming, Timeouts
from core.units import format_duration
from worker.session.managers import ManagerList
from worker.session.session import is_cancelled
from worker.tasks.reporter import do_nothing

LONGEST_PAUSE = 2.0
"""Longest pause in seconds between two attempts. It is short, because a new leader marks missing nodes as down after
three heartbeat periods plus 1 s."""

SHORT_SESSION = 60.0
"""Seconds. If a session breaks earlier, the manager may be overloaded."""

log = logger("worker.session")

Hold = Callable[[str, Timeouts], Awaitable[None]]
"""Runs one session with the manager at the given address.

Returns if this node ended the session. Otherwise, raises a PyswarmError."""


class SessionKeeper:
    """Tries the managers until one accepts a session, and starts again when that session ends."""

    def __init__(
        self,
        managers: ManagerList,
        rng: Random,
        hold: Hold,
        timeout_factor: int = 1,
        on_clone: Callable[[], None] = do_nothing,
    ) -> None:
        self._on_clone = on_clone
        self._managers = managers
        self._rng = rng
        self._backoff = Backoff(rng, limit=LONGEST_PAUSE)
        self._hold = hold
        self._timeout_factor = timeout_factor
        self.timing = AgentTiming()
        self._backoff_factor = 1
        """Multiplies the ping times. It doubles after each short session that breaks, so that the nodes of an
        overloaded manager do not overload it even more by connecting again and again."""
        self._addr = ""
        self.removal = ""
        """The managers' message that this node was removed; empty if the node was not removed. Only a new session
        clears the message. Errors of other managers do not, because their Raft logs may not contain the removal yet."""
        self.is_clone = False
        """Whether the leader has refused this machine, because another one runs the node."""
        self._refusal = ""
        self._redirected = False
        """Whether the last redirection is followed without a pause. A second redirection in a row causes a pause,
        because two managers may redirect to each other."""
        self._welcomed = False
        self._broken = False
        """Whether the last session was accepted, and ended with an error."""
        self._failed_after = 0.0
        """Duration of the last failed connection attempt in seconds. The next pause is shorter by this time, so that
        the node finds a new leader before the leader marks the node as down."""
        self._failures: dict[str, str] = {}
        """For each manager's address: why the last attempt failed. Empty during a session."""
        self._lost_at: float | None = None
        """When the first of these attempts failed."""
        self._has_connected = False
        self._new_leader = ""
        self._interruption: asyncio.Timeout | None = None

    @property
    def refusal(self) -> str:
        """Why the managers refuse this node, or why this node does not trust a manager; empty if there is no reason."""
        return self.removal or self._refusal

    @property
    def outage(self) -> str:
        """A warning if this node has had no session since its start, or none for an unusually long time; else empty."""
        seconds = 0.0 if self._lost_at is None else asyncio.get_running_loop().time() - self._lost_at
        if self._has_connected and seconds < self.timing.usual_outage:
            return ""
        since = f"for {format_duration(int(seconds) * SECOND)}" if self._has_connected else "since its daemon started"
        reasons = "".join(f"\n  {addr}: {reason}" for addr, reason in sorted(self._failures.items()))
        return (
            f"this node has not reached a leader {since}, so its tasks may be outdated: run `pyswarm node ls` on a "
            "manager to see whether it still belongs to the cluster. If the managers have new addresses, run "
            f"`pyswarm reconnect` here with these addresses{reasons}"
        )

    def welcomed(self) -> None:
        """Record that the manager has accepted the current session."""
        self.removal = self._refusal = ""
        self._welcomed = self._has_connected = True
        self._failures, self._lost_at = {}, None
        self._managers.leads(self._addr)
        self._backoff.reset()

    def switch_to(self, addr: str) -> None:
        """End the present session, attempt or pause, and open a session with the new leader at `addr`."""
        self._new_leader = addr
        if self._interruption is not None and not self._interruption.expired():
            self._interruption.reschedule(asyncio.get_running_loop().time())

    async def run(self) -> None:
        """Open one session after another until cancelled, or until this machine is refused as a clone."""
        while not is_cancelled() and not self.is_clone:
            self._addr, self._new_leader = self._new_leader or self._managers.next(), ""
            try:
                async with asyncio.timeout(None) as self._interruption:
                    await self._try_and_pause()
            except TimeoutError:
                log.info("another manager has become the leader", addr=self._new_leader)
            finally:
                self._interruption = None

    async def _try_and_pause(self) -> None:
        self._broken = False
        at_once = self._addr and await self._try()
        if is_cancelled():
            return
        if not at_once:
            await asyncio.sleep(max(0.0, self._backoff.next() - self._failed_after))
        if self._broken:
            await asyncio.sleep(self._rng.uniform(0, self.timing.jitter))

    async def _try(self) -> bool:
        """Run one session. Return whether to open the next session without a pause."""
        now = asyncio.get_running_loop().time
        started_at, self._welcomed, self._failed_after = now(), False, 0.0
        try:
            await self._hold(self._addr, self.timing.timeouts(self._timeout_factor, self._backoff_factor))
        except NotLeader as error:
            self._broken = self._welcomed
            if self._welcomed and now() - started_at >= SHORT_SESSION:
                self._backoff_factor = 1
            log.debug("not the leader", addr=self._addr, leader=error.leader)
            self._note_failure(f"the leader is {error.leader}" if error.leader else "this manager knows no leader")
            self._redirected = self._managers.not_leader(self._addr, error.leader) and not self._redirected
            return self._redirected
        except OutOfSequence as error:  # this manager leads, but cannot continue the standby session
            self._note_failure(error.message)
            self._backoff.reset()
            return False  # it stays the first in the list
        except PyswarmError as error:
            self._broken = self._welcomed
            if self._failures.get(self._addr) != error.message:
                log.info("no session", addr=self._addr, reason=error.message)
            self._note_failure(error.message)
            self._refusal = _refusal(self._addr, error)
            if isinstance(error, Removed):
                self.removal = error.message
            if isinstance(error, AlreadyExists):
                self.is_clone = True
                self._on_clone()
            duration = now() - started_at
            if self._welcomed:
                doubled = min(2 * self._backoff_factor, self.timing.max_backoff_factor)
                self._backoff_factor = doubled if duration < SHORT_SESSION else 1
            elif isinstance(error, Unavailable | DeadlineExceeded):
                self._failed_after = duration
        except Exception as error:
            log.exception("the session failed unexpectedly", addr=self._addr)
            self._note_failure(f"internal error: {error!r}")
        else:
            return True
        self._redirected = False
        self._managers.failed(self._addr)
        return False

    def _note_failure(self, reason: str) -> None:
        self._failures[self._addr] = reason
        if self._lost_at is None:
            self._lost_at = asyncio.get_running_loop().time()


def _refusal(addr: str, error: PyswarmError) -> str:
    if isinstance(error, Untrusted):
        return f"{addr}: {error.message}"
    return error.message if isinstance(error, PermissionDenied | Unauthenticated) else ""
