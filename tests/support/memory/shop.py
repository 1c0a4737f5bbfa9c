"""A `SmallCluster` for tests of releases."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from core.clock import SECOND
from core.model import (
    Release,
    ReleaseResult,
    ServiceSpec,
    Task,
    TaskState,
)
from core.settings.releases import ACTIVE
from manager.state.store import Change, EventKind
from tests.support.memory.releases import release_of, request_for, submit
from tests.support.memory.small_cluster import SmallCluster


class Shop(SmallCluster):
    """A cluster whose tasks behave as their images say. Tests advance it with `run`.

    An image `m:N` completes after N seconds, and `fails:N` fails then. `slow:N` needs N seconds to start. `missing:N`
    cannot be pulled, and a task that waits for a stop needs N seconds to pull `large:N`. Other images run for ever.
    """

    def __init__(self, history: int = 5, changes_leader: bool = False) -> None:
        self._is_stale = self._changes_leader = False
        super().__init__(nodes=2)
        self.write(lambda tx: tx.change(tx.cluster, spec=replace(tx.cluster.spec, release_history=history)))
        self._changes_leader = changes_leader
        self.started: list[tuple[str, str]] = []
        """The service and the image of each task that has been started."""
        self.release_writes: Counter[int] = Counter()
        self.keeps_running: set[str] = set()
        """The ids of tasks that do not stop, as if they had open requests."""
        self._since: dict[str, int] = {}

    def _commit(self, changes: Sequence[Change]) -> None:
        super()._commit(changes)
        self._is_stale = self._changes_leader
        for kind, item in changes:
            if isinstance(item, Release) and kind is not EventKind.DELETE:
                self.release_writes[item.number] += 1

    def turn(self) -> None:
        if self._is_stale:
            self._is_stale = False
            self.change_leader()
        super().turn()

    def run(self, seconds: int) -> None:
        for _ in range(seconds):
            self.wait(1)
            self.run_tasks()

    def run_tasks(self) -> None:
        """Let the nodes take the next step for each of their tasks."""
        for task in list(self.store.tasks()):
            if TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING and task.id not in self.keeps_running:
                self._run_task(task)

    def _run_task(self, task: Task) -> None:
        image = task.spec.container.image
        kind, _, tag = image.partition(":")
        if task.desired_state >= TaskState.SHUTDOWN:
            self.report(task.id, TaskState.SHUTDOWN)
        elif kind == "missing":
            self.report(task.id, TaskState.REJECTED)
        elif task.desired_state is TaskState.READY:
            is_pulling = kind == "large" and self.now - task.meta.created_at < int(tag) * SECOND
            self.report(task.id, TaskState.PREPARING if is_pulling else TaskState.READY)
        else:
            if task.id not in self._since:
                self._since[task.id] = self.now
                self.started.append((task.service_name, image))
            is_over = kind in ("m", "fails", "slow") and self.now - self._since[task.id] >= int(tag) * SECOND
            self.report(task.id, TaskState.STARTING if kind == "slow" and not is_over else TaskState.RUNNING)
            if is_over and kind != "slow":
                self.report(task.id, TaskState.COMPLETE if kind == "m" else TaskState.FAILED, int(kind != "m"))

    def send(self, *specs: ServiceSpec, **fields: Any) -> ReleaseResult:
        result = submit(self, request_for(*specs, **fields))
        self.wait(0.1)
        return result

    def deploy(self, *specs: ServiceSpec, **fields: Any) -> Release:
        """Return the release after its end."""
        return self.finish(self.send(*specs, **fields).release.number)

    def finish(self, number: int, limit: int = 700) -> Release:
        for _ in range(limit):
            if (release := release_of(self, number)).state not in ACTIVE:
                return release
            self.run(1)
        raise AssertionError(f"release {number} is still {release.state}")

    def images(self) -> dict[str, str]:
        return {service.spec.name: service.spec.task.container.image for service in self.store.services()}

    def serving(self, name: str) -> list[str]:
        """Return the ids of the service's running tasks."""
        return [task.id for task in self.running(self.named(name).id)]
