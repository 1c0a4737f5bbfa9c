"""The states of a service's slots in a rolling update, and a table that finds slots by their state."""

from collections import OrderedDict, defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum, auto

from core.model import Task
from manager.state.store import Slot
from manager.state.worklist import Timers


class Phase(StrEnum):
    IDLE = auto()
    """The update has nothing to do in the slot."""
    DIRTY = auto()
    """The slot's task has to be replaced."""
    STARTING = auto()
    """The new task does not run yet."""
    DELAYED = auto()
    """The new task runs, and the configured delay is not over. Or a failed task may not be replaced yet."""
    MONITORED = auto()
    """The delay is over, but the new task is still monitored for failures."""
    DISCONNECTED = auto()
    """The slot belongs to a global service, and its node has not connected to the new leader yet."""
    STILL_UNPLACED = auto()
    """The task had no node before the update. It is up to date, but still has no node."""
    EXCUSED = auto()
    """The update no longer waits for the slot, although its new task has no node."""


class Trait(StrEnum):
    UNSETTLED = auto()
    """The task of a dirty slot is still starting."""
    RECOVERING = auto()
    """The task of a dirty slot is a member whose health check has only just begun to fail."""
    OVERLAPPING = auto()
    """The slot keeps its old task until the new task runs or is prepared."""
    HELD = auto()
    """The old task's stop waits for other slots."""
    RETRIED = auto()
    """The old task of a starting slot had ended, and would have been replaced even without an update."""
    WAITING = auto()
    """No node can take the new task."""
    UNPLACEABLE = auto()
    """No node can take the new task, although the old task has ended."""
    OVERDUE = auto()
    """The new task has been unplaceable for so long that it counts as failed."""


@dataclass(slots=True)
class SlotState:
    phase: Phase = Phase.IDLE
    traits: set[Trait] = field(default_factory=set)
    waiting_task: Task | None = None
    """The new task, if no node can take it."""
    wait: str = ""
    """The id of the old task that stops first, and what this waits for."""
    check_at: int | None = None
    """The time (ns) at which the state changes without an event."""

    @property
    def index_keys(self) -> list[Phase | Trait]:
        return [self.phase, *self.traits]


class SlotTable:
    """Has the state of each slot. No operation takes longer with more slots."""

    def __init__(self) -> None:
        self.timers: Timers[Slot] = Timers()
        self._states: dict[Slot, SlotState] = {}
        # An OrderedDict finds its first key quickly, even after many deletions.
        self._index: dict[Phase | Trait, OrderedDict[Slot, SlotState]] = defaultdict(OrderedDict)

    def having(self, key: Phase | Trait) -> Mapping[Slot, SlotState]:
        """Return the slots with this phase or trait, in the order in which their states were stored."""
        return self._index[key]

    def count(self, *keys: Phase | Trait) -> int:
        return sum(len(self._index[key]) for key in keys)

    def first_waiting_task(self, trait: Trait) -> Task | None:
        for state in self._index[trait].values():
            return state.waiting_task
        return None

    def put(self, slot: Slot, state: SlotState) -> None:
        """Replace the slot's state. `state` must not change afterwards."""
        self.remove(slot)
        self._states[slot] = state
        for key in state.index_keys:
            self._index[key][slot] = state
        if state.check_at is not None:
            self.timers.set(slot, state.check_at)

    def remove(self, slot: Slot) -> None:
        state = self._states.pop(slot, None)
        if state is None:
            return
        for key in state.index_keys:
            del self._index[key][slot]
        self.timers.clear(slot)
