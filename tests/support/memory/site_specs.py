"""Specs of web services for a `Site`, and changes of them."""

from dataclasses import replace

from core.clock import SECOND
from core.model import Placement, ResourceRequirements, Resources, ServiceSpec, UpdateConfig
from tests.support.memory.releases import SAFE_UPDATE, server
from tests.support.memory.site import app

STOP_FIRST = UpdateConfig()
ONE_AT_A_TIME = UpdateConfig(parallelism=1, monitor=20 * SECOND)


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
