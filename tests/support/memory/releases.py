"""Stacks and releases for a `SmallCluster`."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from core.clock import SECOND
from core.model import (
    DependencyCondition,
    Release,
    ReleaseOptions,
    ReleaseRequest,
    ReleaseResult,
    RestartCondition,
    RestartPolicy,
    Service,
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskState,
    UpdateConfig,
    UpdateOrder,
    WantedService,
)
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, Revert
from manager.control.releases import submission
from manager.state.store import Change, EventKind
from tests.support.memory.small_cluster import SmallCluster, spec

SAFE_UPDATE = UpdateConfig(monitor=20 * SECOND, order=UpdateOrder.START_FIRST)
COMPLETED = DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY


def server(name: str, image: str, replicas: int = 1, after: str = "", needs: str = "", **fields: Any) -> ServiceSpec:
    """Return a service of the stack `shop`. It waits until `after` has completed, and until `needs` has started."""
    conditions = ((after, COMPLETED), (needs, DependencyCondition.SERVICE_STARTED))
    waits = [ServiceDependency(other, condition, True) for other, condition in conditions if other]
    fields = {"update": SAFE_UPDATE, "labels": {}, **fields}
    fields["labels"] = {STACK: "shop", **fields["labels"]}
    return replace(spec(replicas, name=name, image=image), depends_on=tuple(waits), **fields)


def migration(image: str, name: str = "migrate", retries: bool = False, is_job: bool = False) -> ServiceSpec:
    restart = RestartPolicy(RestartCondition.ON_FAILURE if retries else RestartCondition.NONE)
    mode, replicas = (ServiceMode.REPLICATED_JOB, None) if is_job else (ServiceMode.REPLICATED, 1)
    return replace(spec(replicas, name=name, mode=mode, image=image, restart=restart), labels={STACK: "shop"})


def request_for(*specs: ServiceSpec, **fields: Any) -> ReleaseRequest:
    """`fields` are those of the request or of its options. The defaults are those of the policy `safe`."""
    options = {key: fields.pop(key) for key in list(fields) if hasattr(ReleaseOptions, key)}
    options = ReleaseOptions(**{"is_ordered": True, "revert": Revert.DEFAULT, "by": "ann", **options})
    return ReleaseRequest("shop", options, tuple(map(WantedService, specs)), **fields)


def submit(cluster: SmallCluster, request: ReleaseRequest) -> ReleaseResult:
    """Check and store a release, like the control API. The controllers do not run yet."""
    release_id = cluster.new_id()
    submission.check_release(cluster.store.copy()(), release_id, request, cluster.new_id, cluster.now)
    return cluster.write(lambda tx: submission.submit_release(tx, release_id, request, cluster.new_id, cluster.now))


def release_of(cluster: SmallCluster, number: int) -> Release:
    return cluster.store.named(Release, f"shop/{number}")


class Shop(SmallCluster):
    """A cluster whose tasks behave as their images say. Tests advance it with `run`.

    An image `m:N` completes after N seconds, and `fails:N` fails then. `slow:N` needs N seconds to start. Other images
    run for ever.
    """

    def __init__(self, history: int = 5, changes_leader: bool = False) -> None:
        self._is_stale = self._changes_leader = False
        super().__init__(nodes=2)
        self.write(lambda tx: tx.change(tx.cluster, spec=replace(tx.cluster.spec, release_history=history)))
        self._changes_leader = changes_leader
        self.started: list[tuple[str, str]] = []
        """The service and the image of each task that has been started."""
        self.release_writes: Counter[int] = Counter()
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
            for task in list(self.store.tasks()):
                if TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING:
                    self._run_task(task)

    def _run_task(self, task: Task) -> None:
        image = task.spec.container.image
        kind, _, tag = image.partition(":")
        if task.desired_state >= TaskState.SHUTDOWN:
            self.report(task.id, TaskState.SHUTDOWN)
        elif task.desired_state > TaskState.READY:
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

    def named(self, name: str) -> Service:
        return self.store.service_by_name(name)

    def images(self) -> dict[str, str]:
        return {service.spec.name: service.spec.task.container.image for service in self.store.services()}

    def serving(self, name: str) -> list[str]:
        """Return the ids of the service's running tasks."""
        return [task.id for task in self.running(self.named(name).id)]
