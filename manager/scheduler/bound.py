"""Tasks with bound volumes, with paths of the nodes, with sidecars, or with a claim to their predecessor's room.

The scheduler places them one at a time, because each may decide a volume's home.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from core.model import Node, Task, VolumeClaim
from manager.state.store import Transaction, View
from manager.state.worklist import Worklist


class Destination(NamedTuple):
    """Where the data of a task allows it to run. With the defaults, any suitable node may take it."""

    node_id: str = ""
    may_leave: bool = False
    """Whether another node may take the task if this node cannot."""
    reason: str = ""
    """Why the task must wait."""
    code: str = ""
    """The StatusCode for `reason`, if one applies."""
    is_pending: bool = False
    """Whether the wait is a normal step of a start."""
    among: frozenset[str] | None = None
    """The ids of the only nodes that may take the task."""
    claimants: tuple[Task, ...] = ()
    """The tasks that must claim their data on the chosen node. The first one is the reason for `node_id`."""
    next_node_id: str = ""
    """The node to which the data of a waiting task is moving."""
    is_for_cache: bool = False
    """Whether the reason for `node_id` is an unnamed volume without a home."""


class Storage(Protocol):
    """Answers which nodes have a task's data."""

    def begin_step(self) -> None:
        """Forget the answers of the scheduler's last step."""
        ...

    def concerns(self, view: View, task: Task) -> bool:
        """Return whether the task's data limits its nodes."""
        ...

    def locate(self, tx: Transaction, tasks: Sequence[Task], node_id: str, now: int) -> Destination:
        """Return where the tasks can run together. `node_id` is their node if it is fixed already.

        The state and availability of the returned node are already checked.
        """
        ...

    def explain(self, view: View, destination: Destination, node: Node, objection: str) -> str:
        """Return the reason for a task that waits because of an objection to the node with its data."""
        ...

    def claim(self, tx: Transaction, task: Task, node: Node, now: int) -> tuple[VolumeClaim, ...]:
        """Make `node` the home of the claimant's data, and return its claims."""
        ...


class BoundTasks:
    """The ids of tasks to place now, and of tasks that wait for a change.

    `has_task` returns whether the service with this id has a task on a node.
    """

    def __init__(self, has_task: Callable[[str], bool]) -> None:
        self._has_task = has_task
        self.due: Worklist[str] = Worklist()
        self.waiting: dict[str, str] = {}
        """Maps task ids to service ids."""

    def wake(self) -> None:
        """Make the waiting tasks due, beginning with one of each service that has none."""
        oldest: dict[str, str] = {}
        for task_id, service_id in self.waiting.items():
            oldest.setdefault(service_id, task_id)
        self.due.extend(task_id for service_id, task_id in oldest.items() if not self._has_task(service_id))
        self.due.extend(self.waiting)
        self.waiting.clear()
