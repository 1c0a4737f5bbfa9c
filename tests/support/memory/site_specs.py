"""Specs of web services for a `Site`, and changes of them."""

from dataclasses import replace

from core.clock import SECOND
from core.model import (
    DependencyCondition,
    NetworkReference,
    Placement,
    ResourceRequirements,
    Resources,
    ServiceDependency,
    ServiceSpec,
    UpdateConfig,
)
from core.settings import smoke_tests
from tests.support.memory.releases import SAFE_UPDATE, migration, server
from tests.support.memory.site import app

STOP_FIRST = UpdateConfig()
ONE_AT_A_TIME = UpdateConfig(parallelism=1, monitor=20 * SECOND)


def smoke(image: str = "m:3", *needs: str, name: str = "smoke") -> ServiceSpec:
    spec = migration(image, name)
    started = DependencyCondition.SERVICE_STARTED
    return replace(
        spec,
        labels={**spec.labels, smoke_tests.LABEL: "true"},
        depends_on=tuple(ServiceDependency(other, started, True) for other in needs or ("web",)),
        task=replace(spec.task, networks=(NetworkReference("net"),)),
    )


def published_web(image: str = "web:1", replicas: int = 1, **fields):
    return app("web", image, replicas, host="shop.test", port=8080, **fields)


def web(image, replicas=2, **fields):
    return app("web", image, replicas, host="shop.test", rollback=SAFE_UPDATE, **fields)


def with_task(service, **fields):
    return replace(service, task=replace(service.task, **fields))


def reserving(service, cpus):
    return with_task(service, resources=ResourceRequirements(None, Resources(cpus * 10**9)))


def on_workers(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, task=replace(spec.task, placement=Placement(constraints=("node.role==worker",))))


def worker(replicas: int = 1, image: str = "slow:3") -> ServiceSpec:
    return server("web", image, replicas, update=UpdateConfig(parallelism=1))
