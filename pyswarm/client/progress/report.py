"""Progress reports for commands that wait for a service."""

from collections.abc import Sequence
from dataclasses import dataclass

from pyswarm.client.formatting import short_id
from pyswarm.common import api

STATES = ("new", "allocated", "pending", "assigned", "accepted", "preparing", "ready", "starting", "running")
ENDED = ("complete", "shutdown", "failed", "rejected")
RANK = {state: rank for rank, state in enumerate((*STATES, *ENDED), 1)}
STATE_WIDTH = max(map(len, STATES))
MAX_BARS = 20
"""If a service has more tasks than this, the tasks are not shown one by one."""
MAX_IDLE_POLLS = 25
"""After this number of consecutive polls, commands assume that an obstacle stays. Polls are counted, not seconds,
because a slow machine also polls more slowly."""
OVERALL, JOB = "overall progress", "job progress"
"""The labels of the lines that count a service's tasks."""
VERIFY = "verify"
WARNING, WAITING = "warning", "waiting"
"""The labels of a problem and of a slow start. Their lines are never cut, because they may end with commands."""
_ERROR_WIDTH = 75


@dataclass(frozen=True)
class Line:
    """A line `label: text`, or only the text if the label is empty. A `progress` is shown as a bar."""

    label: str
    text: str
    progress: int | None = None
    total: int = len(STATES)
    is_error: bool = False
    """Whether the text is the error of a task."""
    logged: str = ""
    """The text for logs and pipes, which get no bars. It should change less often than `text`."""
    is_detail: bool = False
    """Whether the line belongs to the warning above it."""
    is_output: bool = False
    """Whether the line quotes a task or its health check."""
    is_logged: bool = True
    """Whether logs and pipes get the line. They cannot remove it again, as a terminal does."""


@dataclass(frozen=True)
class Report:
    """The lines to show, and whether the service has reached its goal. `error` is set if it cannot reach the goal."""

    lines: Sequence[Line] = ()
    done: bool = False
    error: str = ""
    is_error_generic: bool = False
    """Whether `error` names no cause, because the service's findings have it."""

    @property
    def summary(self) -> str:
        """The number of tasks that have reached the goal, and the first error of a task."""
        count = [line.text.strip() for line in self.lines if line.label in (OVERALL, JOB)]
        errors = [line.text for line in self.lines if line.is_error]
        return ": ".join([*count[:1], *errors[:1]])


@dataclass
class Rejections:
    """Ends a wait if all nodes reject the tasks. Rejections before the wait do not, since the cause may be gone."""

    _earlier: int | None = None

    def error(self, status: api.ServiceStatus) -> str:
        count = status.get("Rejections", 0)
        self._earlier = count if self._earlier is None else self._earlier
        if count <= self._earlier:
            return ""
        return "no node can run its tasks: " + next((slot["Error"] for slot in status["Slots"] if "Error" in slot), "")


def slot_line(slot: api.Slot, total: int, is_global: bool) -> Line:
    """Return the line for one of the `Slots` of a status."""
    label = short_id(slot.get("NodeID", "")) if is_global else f"{slot['Number']}/{total}"
    if error := slot.get("Error"):
        return Line(label, one_line(error), is_error=True)
    return Line(label, slot["State"].ljust(STATE_WIDTH), RANK.get(slot["State"], 0))


def one_line(error: str) -> str:
    text = " ".join(error.split())
    return text if len(text) <= _ERROR_WIDTH else text[: _ERROR_WIDTH - 1] + "…"
