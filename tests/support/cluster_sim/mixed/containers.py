"""The containers of the stack that really run, whatever the managers know of them."""

from collections.abc import Callable
from enum import StrEnum

from core.model import Task
from tests.support.cluster_sim.mixed.specs import is_in_stack, label_of
from tests.support.cluster_sim.mixed.story import Story


class End(StrEnum):
    STOPPED = "is stopped"
    COMPLETED = "completes"
    CRASHED = "fails"
    KILLED = "is killed by a fault"


class Containers:
    def __init__(self, story: Story) -> None:
        self.running: dict[str, Task] = {}
        self.taken: set[str] = set()
        """The ids of tasks whose container or sidecar has crashed or was killed."""
        self.on_start: list[Callable[[Task], None]] = []
        self.on_end: list[Callable[[Task, End], None]] = []
        self._story = story

    def of_service(self, name: str) -> list[Task]:
        return [task for task in self.running.values() if task.service_name == name]

    def start(self, task: Task) -> None:
        if not is_in_stack(task):
            return
        self.tell(task, "starts")
        for notify in self.on_start:
            notify(task)
        self.running[task.id] = task

    def end(self, task_id: str, end: End) -> None:
        task = self.running.pop(task_id, None)
        if task is None:
            return
        self.tell(task, end)
        if end in (End.CRASHED, End.KILLED):
            self.taken.add(task.main.id if task.main else task.id)
        for notify in self.on_end:
            notify(task, end)

    def tell(self, task: Task, event: str) -> None:
        if is_in_stack(task):
            self._story.tell(f"{task.node_id}: {label_of(task)} {event}", task.service_name)
