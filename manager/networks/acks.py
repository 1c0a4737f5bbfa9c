"""Delays the start and stop of tasks until the nodes have acknowledged a change of the published ports or networks.

A task starts when the other nodes have received its addresses. A task stops when the other nodes send it no new
connections. Each change has a version, and a node that acknowledges a version has applied all earlier changes too.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from core.clock import MILLISECOND, SECOND
from core.logs import logger
from core.model import Task
from core.settings.routes import is_router
from manager.dispatcher.feed import Term, Timer
from manager.rules.clients import drain_timeout_of
from manager.rules.nodes import applies_changes, is_silent
from manager.state.store import Commit

GRACE = 20 * MILLISECOND
"""The time (ns) from the last acknowledgement until a task stops.

Connections that were already on their way at the last acknowledgement can still arrive in this time.
"""
LIMIT = 10 * SECOND
"""The maximum time (ns) that a task waits for nodes that are connected but slow."""
STOP_LIMIT = 30 * SECOND
"""The same for a stop, which also waits for silent nodes. The task's agent has a limit of its own."""

log = logger("manager.dispatcher")


@dataclass(slots=True)
class _Round:
    """Tasks that wait until the same nodes have acknowledged the same version."""

    version: int
    tasks: tuple[str, ...]
    nodes: set[str]
    """Nodes that have not acknowledged the version."""
    due: int
    """The time (ns) at which the tasks are released."""


class Acks:
    """Releases tasks `grace` ns after the last acknowledgement, or after `limit` ns."""

    def __init__(self, grace: int, limit: int = LIMIT) -> None:
        self._grace = grace
        self._limit = limit
        self._rounds: list[_Round] = []
        self._waiting: Counter[str] = Counter()
        """Maps task ids to the number of rounds in which the task waits."""

    def begin(self, version: int, task_ids: Iterable[str], nodes: Iterable[str], now: int) -> None:
        """Make the tasks wait until `nodes` have acknowledged `version`.

        Do not wait for nodes that connect later, because the first state that they receive contains this version.
        """
        round_ = _Round(version, tuple(task_ids), set(nodes), now + self._limit)
        if not round_.tasks or not (round_.nodes or self._grace):
            return
        self._waiting.update(round_.tasks)
        self._rounds.append(round_)
        self._set_due(round_, now)

    def acked(self, node_id: str, version: int, now: int) -> None:
        for round_ in self._rounds:
            if round_.version <= version:
                self._remove_node(round_, node_id, now)

    def node_left(self, node_id: str, now: int) -> None:
        for round_ in self._rounds:
            self._remove_node(round_, node_id, now)

    def is_waiting(self, task_id: str) -> bool:
        return task_id in self._waiting

    def release(self, now: int) -> list[str]:
        due = [round_ for round_ in self._rounds if round_.due <= now]
        self._rounds = [round_ for round_ in self._rounds if round_.due > now]
        for round_ in due:
            if round_.nodes:
                log.warning(
                    "tasks start or stop before slow nodes have applied a change of ports or networks",
                    tasks=len(round_.tasks),
                    slow=len(round_.nodes),
                    examples=sorted(round_.nodes)[:3],
                )
        released = [task_id for round_ in due for task_id in round_.tasks]
        for task_id in released:
            self._waiting[task_id] -= 1
            if not self._waiting[task_id]:
                del self._waiting[task_id]
        return released

    def next_due(self) -> int | None:
        """Return the time (ns) at which `release` must be called next, or None if no task waits."""
        return min((round_.due for round_ in self._rounds), default=None)

    def _remove_node(self, round_: _Round, node_id: str, now: int) -> None:
        if node_id in round_.nodes:
            round_.nodes.discard(node_id)
            self._set_due(round_, now)

    def _set_due(self, round_: _Round, now: int) -> None:
        if not round_.nodes:
            round_.due = min(round_.due, now + self._grace)


class AckTimer:
    """Releases each task that need not wait any longer."""

    def __init__(self, term: Term, grace: int, limit: int) -> None:
        self._clock = term.clock
        self._call_later = term.call_later
        self._on_release = term.release
        self._acks = Acks(grace, limit)
        self._timer: Timer | None = None
        self._next_release = asyncio.Event()

    def begin(self, version: int, task_ids: Iterable[str], nodes: Iterable[str]) -> None:
        self._acks.begin(version, task_ids, nodes, self._clock.now())
        self._schedule()

    def acked(self, node_id: str, version: int) -> None:
        self._acks.acked(node_id, version, self._clock.now())
        self._schedule()

    def node_left(self, node_id: str) -> None:
        self._acks.node_left(node_id, self._clock.now())
        self._schedule()

    def is_waiting(self, task_id: str) -> bool:
        return self._acks.is_waiting(task_id)

    async def until_released(self, task_id: str) -> None:
        """Wait until the task is released. After `close`, the task may never be released."""
        while self.is_waiting(task_id):
            await self._next_release.wait()

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _schedule(self) -> None:
        self.close()
        due = self._acks.next_due()
        if due is not None:
            delay = max(0, due - self._clock.now()) / SECOND
            self._timer = self._call_later(delay, self._release)

    def _release(self) -> None:
        for task_id in self._acks.release(self._clock.now()):
            self._on_release(task_id)
        self._next_release.set()
        self._next_release = asyncio.Event()
        self._schedule()


class StartTimer(AckTimer):
    """Waits only for nodes with a session."""

    def __init__(self, term: Term) -> None:
        super().__init__(term, 0, LIMIT)


class StopTimer(AckTimer):
    """Also waits for nodes without a session until they are lost, because they may still send clients to the tasks."""

    def __init__(self, term: Term) -> None:
        super().__init__(term, GRACE, STOP_LIMIT)
        self._store = term.store
        self._sessions = term.sessions
        self._absent = {node.id for node in term.store.nodes() if is_silent(node) and applies_changes(node)}

    @property
    def nodes(self) -> set[str]:
        """The ids of the nodes that may send clients to tasks."""
        return self._absent | self._sessions.keys()

    def node_left(self, node_id: str) -> None:
        self._absent.add(node_id)
        self._check(node_id)

    def observe(self, commit: Commit) -> None:
        for event in commit.events if self._absent else ():
            if event.object.id in self._absent:
                self._check(event.object.id)

    def holds_up(self, task: Task) -> bool:
        """Return whether the task's agent should wait for longer than usual, because no other task waits for it."""
        return self.is_waiting(task.id) and (is_router(task) or drain_timeout_of(self._store, task) > 0)

    def _check(self, node_id: str) -> None:
        if not applies_changes(self._store.node(node_id)):
            self._absent.discard(node_id)
            super().node_left(node_id)
