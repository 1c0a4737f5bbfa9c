"""The leader's loop, which runs the controllers (manager.controllers) and commits their writes."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial

from core.clock import SECOND, Clock
from core.errors import PyswarmError
from core.logs import logger
from core.model import Node
from manager.rules.nodes import is_outdated
from manager.state.controller_runner import Controller, ControllerRunner
from manager.state.replicator import Replicator
from manager.state.store import Commit, Event, EventKind, Store, Transaction

_SHORTEST_PAUSE = 0.1
_LONGEST_PAUSE = 5.0
"""The maximum pause in seconds between a failed turn and the restart of the controllers. The pause doubles with each
failure."""

log = logger("manager.leader")


class LeaderLoop:
    """Runs the controllers while this manager leads.

    Each turn is one transaction. In it, the controllers process the store's events and each other's writes until no
    controller has more to do. So the tasks of a new service are created, allocated and scheduled in one log entry. API
    requests may share the turn's log entry. The requests run first, so the controllers also process the changes of the
    requests.

    After a failed turn, new controllers are created, because the old controllers may have a wrong state.
    """

    def __init__(
        self, store: Store, replicator: Replicator, clock: Clock, controllers: Callable[[], Sequence[Controller]]
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._clock = clock
        self._controllers = controllers
        self._events: list[Event] = []
        self._entry_seen = False
        """Whether `_take` skips the next commit, because the controllers have already processed its changes."""
        self._is_outdated = False
        self._pause = _SHORTEST_PAUSE
        self._wake = asyncio.Event()

    def wake(self) -> None:
        """Start a turn. Call this after a change outside the store, such as a broken connection to a node."""
        self._wake.set()

    async def run(self) -> None:
        """Run until cancelled. Call this only on the leader."""
        unwatch = self._store.watch(self._take)
        try:
            while True:
                try:
                    await self._lead()
                except PyswarmError as error:
                    log.warning(
                        "the controllers' changes were not committed; restarting the controllers", reason=error.message
                    )
                except Exception:
                    log.exception("a controller failed; restarting all controllers", seconds=self._pause)
                await asyncio.sleep(self._pause)
                self._pause = min(2 * self._pause, _LONGEST_PAUSE)
        finally:
            unwatch()

    async def _lead(self) -> None:
        """Run turns until one fails, a snapshot replaces the store, the time steps, or the outdated nodes change."""
        self._events.clear()
        self._is_outdated = self._entry_seen = False
        runner = ControllerRunner(self._controllers())
        while not self._is_outdated:
            self._wake.clear()
            wake_up = await self._replicator.update(partial(self._turn, runner), last=True)
            if runner.started:
                self._pause = _SHORTEST_PAUSE
            if not self._events and not self._is_outdated:
                await self._sleep_until(wake_up)

    def _turn(self, runner: ControllerRunner, tx: Transaction) -> int | None:
        if self._is_outdated:  # since this turn was requested
            return 0
        events = [*self._events, *tx.events_since(0)]
        self._events.clear()
        wake_up = runner.run_turn(tx, events, self._clock.now())
        self._entry_seen = bool(tx.changes())
        return wake_up

    async def _sleep_until(self, wake_up: int | None) -> None:
        seconds = None if wake_up is None else max(0.0, (wake_up - self._clock.now()) / SECOND)
        try:
            async with asyncio.timeout(seconds):
                await self._wake.wait()
        except TimeoutError:
            pass

    def _take(self, commit: Commit) -> None:
        self._is_outdated = self._is_outdated or commit.restored or commit.step != 0 or _changes_versions(commit)
        if self._entry_seen:
            self._entry_seen = False
            return
        self._events.extend(commit.events)
        self._wake.set()


def _changes_versions(commit: Commit) -> bool:
    """Return whether a node has begun or ceased to hold up changes (see manager.rules.outdated_nodes)."""
    for kind, node, old in commit.events:
        if isinstance(node, Node) and isinstance(old, Node):
            remains_outdated = kind is not EventKind.DELETE and is_outdated(node)
            if remains_outdated != is_outdated(old):
                return True
    return False
