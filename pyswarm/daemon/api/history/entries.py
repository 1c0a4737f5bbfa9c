"""Groups equal events of a service's history, so that a task that keeps failing takes one line."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from core.clock import SECOND
from core.model import TaskState
from pyswarm.daemon.api.history.service_changes import Step

MERGED = 60 * SECOND
"""Equal events of tasks are shown together if each follows the previous one within this time (ns)."""
STARTED = "started"
STOPPED = "stopped"
ENDS = {
    TaskState.COMPLETE: "completed",
    TaskState.FAILED: "failed",
    TaskState.REJECTED: "rejected",
    TaskState.ORPHANED: "lost",
}
_MAX_TASKS = 6
"""The maximum number of tasks that an entry names."""


class Place(NamedTuple):
    """The task that an event concerns, or the volume whose backup has failed."""

    task_id: str
    """Empty for a volume."""
    slot: str
    """Such as `web.1`. A task and the tasks that replace it have the same slot."""
    shown: str
    """The task's name and node, such as `web.1 on w1`."""


class Occurrence(NamedTuple):
    at: int
    """Nanoseconds."""
    step: Step
    place: Place | None = None
    """None if the event concerns no task."""


@dataclass
class Entry:
    """One or more equal events."""

    at: int
    """The time (ns) of the first event. `last_at` is the time of the last event."""
    last_at: int
    step: Step
    places: list[Place] = field(default_factory=list)
    """The place of each event; empty if the event concerns no task."""
    slots: set[str] = field(default_factory=set)

    @property
    def details(self) -> str:
        return ": ".join(filter(None, (self._shown_places(), self.step.details)))

    def _shown_places(self) -> str:
        if len(self.slots) < len(self.places):
            return f"{len(self.places)} times, last {self.places[-1].shown}"
        others = len(self.places) - _MAX_TASKS
        shown = ", ".join(place.shown for place in self.places[:_MAX_TASKS])
        return shown + (f" and {others} more" if others > 0 else "")


def grouped(occurrences: Sequence[Occurrence]) -> list[Entry]:
    """Return the entries for `occurrences`, which are sorted by time.

    An event without a task, such as an update, can cause the events after it. These events begin new entries,
    so that no entry before the update contains its effects.
    """
    entries: list[Entry] = []
    extensible: dict[Step, Entry] = {}
    repeated: set[Step] = set()
    """The events that already have a second entry. An event without a task clears this set."""
    last: dict[str, Step] = {}
    """The last event of each slot."""
    for at, step, place in _without_restarts(occurrences):
        if place is None:
            extensible.clear()
            repeated.clear()
            entries.append(Entry(at, at, step))
            continue
        entry = extensible.get(step)
        if entry is not None and place.slot in entry.slots and last[place.slot] != step and step not in repeated:
            # The event has happened again in the same slot, such as a start after a failure. Begin a second entry,
            # which all further repetitions extend.
            repeated.add(step)
            entry = None
        if entry is None or at - entry.last_at > MERGED:
            entry = extensible[step] = Entry(at, at, step)
            entries.append(entry)
        entry.last_at = at
        entry.places.append(place)
        entry.slots.add(place.slot)
        last[place.slot] = step
    return entries


def _without_restarts(occurrences: Sequence[Occurrence]) -> Iterator[Occurrence]:
    """Leave out each start between two ends of tasks in the same slot, if these ends are at most `MERGED` apart."""
    left_out: set[int] = set()
    ends: dict[str, int] = {}
    """The time of each slot's last end."""
    starts: dict[str, int] = {}
    """The index of each slot's last start, until the slot's next end."""
    for index, (at, step, place) in enumerate(occurrences):
        if place is None:
            ends.clear()
        elif step.event == STARTED:
            starts[place.slot] = index
        elif step.event in ENDS.values():
            start = starts.pop(place.slot, None)
            if start is not None and place.slot in ends and at - ends[place.slot] <= MERGED:
                left_out.add(start)
            ends[place.slot] = at
        elif step.event == STOPPED:
            ends.pop(place.slot, None)
    return (item for index, item in enumerate(occurrences) if index not in left_out)
