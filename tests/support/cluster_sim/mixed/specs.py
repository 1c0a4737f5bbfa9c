"""The names and images of the simulated stack, and facts about its specs."""

from dataclasses import replace
from enum import StrEnum

from core.clock import SECOND
from core.model import MountType, PublishMode, Service, ServiceMode, ServiceSpec, Task, TaskSpec, UpdateOrder
from core.settings.routes import valid_routes

STACK = "shop"
WEB, API, WORKER, DATABASE = "shop_web", "shop_api", "shop_worker", "shop_db"
MIGRATION, CRON, SIDECAR, QUORUM, GLOBAL = "shop_migrate", "shop_report", "shop_proxy", "shop_store", "shop_agent"
ADDED = "shop_added"
"""A service that some releases add, and the next ones remove."""
JOBS = (MIGRATION, CRON)
TESTS = ("shop_smoke", "shop_probe")
LISTENERS = (WEB, API, DATABASE, QUORUM)
MAY_RUN_TWICE = "test.may-run-twice"
"""The label that tells the rules that a service's file has `order: start-first` or autoscaling."""
HOST = "shop.test"
PORT = 8000
"""The only port on which containers listen."""
TAKEN_PORT = 22
"""Another program has this port on each node."""
CPU = 10**9
MINUTE, HOUR, DAY = 60 * SECOND, 3600 * SECOND, 24 * 3600 * SECOND
AMD64, ARM64 = "x86_64", "aarch64"
PLATFORMS = {AMD64: "linux/amd64", ARM64: "linux/arm64"}


class Image(StrEnum):
    """The name of an image determines how its containers behave."""

    GOOD = "good"
    LARGE = "large"
    """Takes long to pull."""
    SLOW = "slow"
    """Takes long to get ready. A database converts its data meanwhile."""
    MISSING = "missing"
    CRASHING = "crashing"
    NEVER_READY = "never-ready"
    HANGING = "hanging"
    """Gets ready, and then responds to no visitor."""
    ERRORS = "errors"
    """Gets ready, but responds to visitors with the status 500."""
    WRONG = "wrong"
    """Gives wrong pages with the status 200, which only a smoke test notices."""


GOOD_IMAGES = (Image.GOOD, Image.LARGE, Image.SLOW)


def image_of(spec: TaskSpec) -> str:
    return spec.container.image.partition(":")[0]


def version_of(spec: TaskSpec) -> int:
    return int(spec.container.env[0].removeprefix("VERSION="))


def version_and_image(spec: TaskSpec) -> tuple[int, str]:
    return version_of(spec), spec.container.image


def cpus_of(spec: TaskSpec) -> int:
    reserved = spec.resources and spec.resources.reservations
    return reserved.nano_cpus // CPU if reserved else 0


def place_of(task: Task) -> tuple[str, int | str]:
    """Return what a task has in common with its successor."""
    return task.service_name, task.slot or task.node_id


def label_of(task: Task) -> str:
    name = f"{task.service_name}.{task.slot}.{int(task.id)}"
    return f"{name} (version {version_of(task.spec)}, {task.spec.container.image})"


def is_in_stack(task: Task) -> bool:
    return task.service_name.startswith(f"{STACK}_")


def runs_on(spec: TaskSpec, machine: str) -> bool:
    """Return whether the image suits a machine of this architecture."""
    options = spec.container.run_options
    return options is None or options.platform in ("", PLATFORMS[machine])


def is_current(task: Task, service: Service) -> bool:
    ports = service.spec.endpoint.ports if service.spec.endpoint else ()
    has_ports = {port.published_port for port in ports} == {port.published_port for port in task.ports}
    return has_ports and _without_login(task.spec) == _without_login(service.spec.task)


def _without_login(spec: TaskSpec) -> TaskSpec:
    return replace(spec, container=replace(spec.container, registry_auth=""))


def must_run_once(spec: ServiceSpec) -> bool:
    """Return whether the service has one replica, and its file allows no second task."""
    is_single = spec.mode is ServiceMode.REPLICATED and spec.replicas == 1
    return is_single and MAY_RUN_TWICE not in spec.labels


def stops_first(spec: ServiceSpec) -> bool:
    return must_run_once(spec) or spec.update is None or spec.update.order is not UpdateOrder.START_FIRST


def has_missing_path(spec: TaskSpec) -> bool:
    return any(mount.type is MountType.BIND for mount in spec.container.mounts)


def has_wrong_route(spec: TaskSpec) -> bool:
    return any(route.port != PORT for route in valid_routes(spec.service_labels))


def can_work(spec: ServiceSpec) -> bool:
    """Return whether the service's containers work, provided that a node takes them."""
    ports = spec.endpoint.ports if spec.endpoint else ()
    if any(port.publish_mode is PublishMode.HOST for port in ports):
        return False
    if any(route.port != PORT for route in valid_routes(spec.labels)):
        return False
    return image_of(spec.task) in GOOD_IMAGES and not has_missing_path(spec.task)
