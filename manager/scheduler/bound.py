"""Tasks with bound volumes, with paths of the nodes or with sidecars.

The scheduler places them one at a time, because each may decide a volume's home.
"""

from collections.abc import Callable
from typing import NamedTuple, Protocol

from core.model import Node, Task, VolumeClaim
from manager.scheduler.requirements import PathAccess
from manager.state.store import Transaction, View
from manager.state.worklist import Worklist

FindPaths = Callable[[View, Task], PathAccess | None]
"""Returns None for a task that needs no path."""


class Route(NamedTuple):
    """Where a task must run. If all fields are empty, any suitable node may take it."""

    node_id: str = ""
    may_leave: bool = False
    """Whether another node may take the task if this node cannot."""
    reason: str = ""
    """Why the task must wait."""


class Homes(Protocol):
    def concerns(self, view: View, task: Task) -> bool:
        """Return whether the task has bound volumes. The other methods need such a task."""
        ...

    def route(self, tx: Transaction, task: Task, now: int) -> Route:
        """Return where the task must run. The node's state and availability are already checked."""
        ...

    def explain(self, view: View, task: Task, node: Node, objection: str) -> str:
        """Return the reason for a task that waits because of an objection to the home of its volumes."""
        ...

    def claim(self, tx: Transaction, task: Task, node: Node, now: int) -> tuple[VolumeClaim, ...]:
        """Make `node` the home of the task's volumes, and return the task's claims."""
        ...


class BoundTasks:
    """The ids of tasks to place now, and of tasks that wait for a change."""

    def __init__(self) -> None:
        self.due: Worklist[str] = Worklist()
        self.waiting: dict[str, None] = {}

    def wake(self) -> None:
        self.due.extend(self.waiting)
        self.waiting.clear()
