"""Which tasks a node reports while their images arrive."""

from types import SimpleNamespace

from core.model import ContainerSpec, Task, TaskSpec, TaskState, TaskStatus
from proto.streams_pb2 import ImageProgress
from worker.executor import Observed, machine
from worker.tasks.fetches import FetchWatch
from worker.tasks.task_manager import TaskManager

NOW = 1000


class Node:
    """Each task has the image of its name."""

    def __init__(self, **states: TaskState) -> None:
        self._stored: dict[str, int] = {}
        self._reported: list[str] = []
        self.managers = {name: self._manager(name, state) for name, state in states.items()}
        self._watch = FetchWatch(self.managers, self)

    def _manager(self, name: str, state: TaskState) -> TaskManager:
        task = Task(name, spec=TaskSpec(container=ContainerSpec(image=name)))
        clock = SimpleNamespace(now=lambda: NOW)
        return TaskManager(task, TaskStatus(state=state), SimpleNamespace(), clock, self._on_status)

    def _on_status(self, task_id: str, status: TaskStatus) -> None:
        assert status.fetched_at == status.timestamp == NOW
        self._reported.append(task_id)

    def progress(self, spec: TaskSpec) -> ImageProgress | None:
        stored = self._stored.get(spec.container.image)
        return None if stored is None else ImageProgress(stored=stored)

    def reported_with(self, **stored: int) -> list[str]:
        self._stored, self._reported = stored, []
        self._watch.check()
        return self._reported


def test_task_is_reported_only_while_its_bytes_change():
    node = Node(web=TaskState.PREPARING)
    assert [node.reported_with(web=count) for count in (0, 10, 10, 20)] == [[], ["web"], [], ["web"]]


def test_pull_that_waits_for_another_is_reported_but_no_task_without_a_pull():
    node = Node(web=TaskState.PREPARING, db=TaskState.PREPARING, stuck=TaskState.PREPARING, old=TaskState.RUNNING)
    assert node.reported_with(web=10, db=0, old=10) == ["web", "db"]
    assert node.reported_with(web=10, db=0, old=20) == []


def test_time_of_the_report_stays_after_the_pull():
    node = Node(web=TaskState.PREPARING)
    node.reported_with(web=10)
    step = machine.next_step(TaskState.PREPARING, TaskState.RUNNING, released=False)
    assert machine.succeeded(node.managers["web"].status, step, Observed(), 2 * NOW).fetched_at == NOW
