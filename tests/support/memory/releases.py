"""Stacks and releases for a `SmallCluster`."""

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
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
    WantedService,
)
from core.model.releases import UpdatePlan
from core.settings.labels import STACK
from core.settings.releases import Revert
from manager.releases import submission
from manager.scheduler.memory import UNMEASURED, MemoryUse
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
    options = ReleaseOptions(**{"is_safe": True, "revert": Revert.DEFAULT, "by": "ann", **options})
    return ReleaseRequest("shop", options, tuple(map(WantedService, specs)), **fields)


def submit(cluster: SmallCluster, request: ReleaseRequest, memory: MemoryUse = UNMEASURED) -> ReleaseResult:
    """Check and store a release, like the control API. The controllers do not run yet."""
    release_id = cluster.new_id()
    submission.check_release(cluster.store.copy()(), release_id, request, cluster.new_id, cluster.now, memory)
    return cluster.write(
        lambda tx: submission.submit_release(tx, release_id, request, cluster.new_id, cluster.now, memory)
    )


def release_of(cluster: SmallCluster, number: int) -> Release:
    return cluster.store.named(Release, f"shop/{number}")


def plans_of(release: Release) -> dict[str, UpdatePlan]:
    return {member.name: member.plan for member in release.services}


def methods_of(release: Release) -> dict[str, str]:
    return {name: plan.method for name, plan in plans_of(release).items() if plan}
