"""A simulated node that keeps its images, checks readiness, and runs the stack's programs."""

from dataclasses import replace

from core.clock import MILLISECOND, SECOND
from core.model import NodeDescription, Readiness, ReadyState, Task, TaskState, TaskStatus
from core.model.status import Shortage
from core.settings import ready
from core.settings.routes import valid_routes
from tests.support.cluster_sim.agent import HeldTask, SimAgent
from tests.support.cluster_sim.mixed.containers import End
from tests.support.cluster_sim.mixed.specs import (
    DATABASE,
    JOBS,
    LISTENERS,
    PORT,
    TAKEN_PORT,
    Image,
    has_missing_path,
    has_wrong_route,
    image_of,
)
from worker.executor.machine import Call, Step, checked
lazy from tests.support.cluster_sim.mixed.world import MixedWorld


class MixedAgent(SimAgent):
    def __init__(self, world: MixedWorld, node_id: str, description: NodeDescription) -> None:
        super().__init__(world, node_id, description)
        self._containers = world.containers
        self._unreported: set[str] = set()

    @property
    def is_away(self) -> bool:
        return not self.connected

    def exit(self, task_id: str, reason: str) -> None:
        self._containers.end(task_id, End.KILLED)
        super().exit(task_id, reason)

    def _kill_all(self) -> None:
        for task_id in self.running:
            self._containers.end(task_id, End.KILLED)
        super()._kill_all()

    def _start_container(self, task: Task) -> None:
        self._containers.start(task)
        super()._start_container(task)

    def _stop_container(self, task_id: str) -> None:
        self._containers.end(task_id, End.STOPPED)
        super()._stop_container(task_id)

    def _report(self, task_id: str) -> None:
        """Report only the last of the states that a task passes at one instant, which saves log entries."""
        if task_id not in self._unreported:
            self._unreported.add(task_id)
            self._world.after(MILLISECOND, lambda: self._report_latest(task_id))

    def _report_latest(self, task_id: str) -> None:
        self._unreported.remove(task_id)
        if self.connected and task_id in self.held:
            super()._report(task_id)

    def _duration(self, held: HeldTask, step: Step) -> int | None:
        if step.call is Call.PREPARE:
            return self._pull_time(held.task)
        if step.call is Call.START:
            return self._start_time(held)
        if step.call is Call.WAIT:
            return self._life_time(held.task)
        return super()._duration(held, step)

    def _pull_time(self, task: Task) -> int:
        if task.spec.container.image in self.pulled:
            return 0
        return self._seconds(10, 60) if image_of(task.spec) == Image.LARGE else self._seconds(0, 2)

    def _start_time(self, held: HeldTask) -> int | None:
        readiness = _readiness(held.task)
        if readiness is None or not _waits_for_port(held.task):
            return 0
        if readiness.state is not ReadyState.READY:
            held.status = checked(held.status, readiness, self.system_time())
            self._report(held.task.id)
            return None
        if held.task.service_name == DATABASE and image_of(held.task.spec) == Image.SLOW:
            held.status = replace(held.status, has_written=True, is_converting=True)
            self._report(held.task.id)
        return self._seconds(5, 15) if image_of(held.task.spec) == Image.SLOW else self._seconds(0, 1)

    def _life_time(self, task: Task) -> int | None:
        if image_of(task.spec) == Image.CRASHING:
            return self._seconds(0, 8)
        return self._seconds(1, 40) if task.service_name in JOBS else None

    def _seconds(self, least: int, most: int) -> int:
        return self._world.rng.randrange(least * SECOND, most * SECOND)

    def _failure(self, held: HeldTask, step: Step) -> str:
        task = held.task
        reason = _error_of(task, step.call)
        if step.call is Call.PREPARE:
            self._note_pull(task, reason)
        elif reason:
            self._containers.end(task.id, End.CRASHED)
        elif step.call is Call.WAIT:
            self._containers.end(task.id, End.COMPLETED)
        return reason

    def _note_pull(self, task: Task, error: str) -> None:
        if error:
            self._containers.tell(task, f"is rejected: {error}")
        elif task.spec.container.image not in self.pulled:
            self.pulled.add(task.spec.container.image)
            self._containers.tell(task, "has got its image")

    def _set_status(self, held: HeldTask, status: TaskStatus) -> None:
        if status.state is TaskState.RUNNING:
            status = replace(status, readiness=_readiness(held.task))
        elif status.state is TaskState.FAILED and _takes_all_memory(held):
            self._containers.tell(held.task, "was evicted")
            status = replace(status, evicted_memory=1 << 30, shortage=Shortage.MEMORY)
        super()._set_status(held, status)


def _takes_all_memory(held: HeldTask) -> bool:
    """Return whether the task's crash or kill is an eviction by its node. That is so for a third of the versions."""
    return held.status.state is TaskState.RUNNING and held.task.spec_version % 3 == 0


def _error_of(task: Task, call: Call | None) -> str:
    if call is Call.PREPARE and image_of(task.spec) == Image.MISSING:
        return "No such image"
    if call is Call.PREPARE and has_missing_path(task.spec):
        return "bind source path does not exist"
    if call is Call.START and any(port.published_port == TAKEN_PORT for port in task.ports):
        return "address already in use"
    if call is Call.WAIT and image_of(task.spec) == Image.CRASHING:
        return "task: non-zero exit (1)"
    return ""


def _readiness(task: Task) -> Readiness | None:
    if ready.LABEL not in task.spec.service_labels:
        return None
    if task.service_name not in LISTENERS or image_of(task.spec) == Image.NEVER_READY:
        return Readiness(ReadyState.NOT_LISTENING, PORT if task.spec.service_labels[ready.LABEL] else 0)
    if has_wrong_route(task.spec):
        return Readiness(ReadyState.NOT_LISTENING, PORT + 1, open_ports=(PORT,))
    return Readiness(ReadyState.READY, PORT, open_ports=(PORT,))


def _waits_for_port(task: Task) -> bool:
    """Without a route, a task waits only for a port that another task of its service has opened."""
    return bool(valid_routes(task.spec.service_labels)) or (task.peers is not None and task.peers.listen)
