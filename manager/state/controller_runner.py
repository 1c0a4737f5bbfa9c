"""Runs the leader's controllers in turns. A turn ends when no controller has more to do, or after many writes."""

from collections.abc import Sequence
from typing import Protocol

from manager.state.store import Event, Transaction

_MOST_WRITES = 400
"""Limits the duration of a turn and the size of its log entry."""


class Controller(Protocol):
    """A control loop. It writes its decisions to a transaction and has no other effect.

    A controller may keep only data that a new instance can rebuild from the store. Each new leader creates new
    instances, and replaces these instances after an error.
    """

    def start(self, tx: Transaction, now: int) -> int | None:
        """Scan the whole store, and repair what the previous leader left unfinished.

        Return the time of the next step, like `step`.
        """
        ...

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        """Process `events` and the work that is due. The amount of work in one step is limited.

        Return the time of the next step (ns), or None if it can wait for an event. If work is left, return `now`.
        """
        ...


class ControllerRunner:
    def __init__(self, controllers: Sequence[Controller]) -> None:
        self._controllers = controllers
        self._wake_ups: list[int | None] = [None] * len(controllers)
        self._unseen: list[list[Event]] = [[] for _ in controllers]
        self._begun = 0

    @property
    def started(self) -> bool:
        """Whether all controllers have started.

        Each turn starts at most one controller, because a start scans the whole store.
        """
        return self._begun == len(self._controllers)

    def run_turn(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        """Run one turn. Return the time of the next turn (ns), or None if it can wait for an event.

        `events` are the changes since the last turn, except changes by the controllers.
        """
        tx.reset_size()
        begin = tx.mark
        seen = [begin] * len(self._controllers)
        for unseen in self._unseen[: self._begun]:
            unseen.extend(events)
        if not self.started:
            self._wake_ups[self._begun] = self._controllers[self._begun].start(tx, now)
            seen[self._begun] = tx.mark
            self._begun += 1
        else:
            while self._pass(tx, seen, now) and tx.mark - begin < _MOST_WRITES:
                pass
        end = tx.mark
        for number in range(self._begun):
            if seen[number] < end:
                self._unseen[number].extend(tx.events_since(seen[number]))
        if not self.started or any(self._unseen):
            return now
        return min((time for time in self._wake_ups if time is not None), default=None)

    def _pass(self, tx: Transaction, seen: list[int], now: int) -> bool:
        """Run each controller that has work. Return whether a controller has written a change.

        A controller does not receive its own writes as events.
        """
        begin = mark = tx.mark
        for number, events in enumerate(self._unseen):
            if seen[number] < mark:
                events.extend(tx.events_since(seen[number]))
            if events or ((time := self._wake_ups[number]) is not None and time <= now):
                self._unseen[number] = []
                self._wake_ups[number] = self._controllers[number].step(tx, events, now)
                mark = tx.mark
            seen[number] = mark
        return mark > begin
