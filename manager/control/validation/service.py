"""Validation of a service's spec."""

import re
from collections.abc import Sequence

from core import autoscale, cron, paths, ready, socket_mounts
from core.errors import InvalidArgument
from core.limits import MAX_SERVICE_NAME
from core.model import FailureAction, MountType, ServiceDependency, ServiceMode, ServiceSpec, UpdateConfig
from manager.control.validation.checks import check_count, check_duration, check_size
from manager.control.validation.ports import validate_endpoint
from manager.control.validation.task import validate_task_spec
from manager.control.validation.templates import validate_templates
from manager.orchestrator.ordered import ORDERED

MAX_REPLICAS = 100_000
_NAME = re.compile(r"[A-Za-z0-9](?:[-_A-Za-z0-9]*[A-Za-z0-9])?")


def validate_service_spec(spec: ServiceSpec) -> None:
    validate_name(spec.name)
    if spec.mode is ServiceMode.GLOBAL and spec.replicas is not None:
        raise InvalidArgument("a global service has one task on every node: leave the number of replicas out")
    numbers = {
        "replicas": spec.replicas,
        "completions": spec.total_completions,
        "concurrent tasks": spec.max_concurrent,
    }
    for what, number in numbers.items():
        check_count(f"the number of {what}", number)
        if number is not None and number > MAX_REPLICAS:
            raise InvalidArgument(f"a service can have at most {MAX_REPLICAS} {what}, not {number}")
    if spec.max_concurrent == 0:
        raise InvalidArgument("a job needs at least 1 concurrent task")
    if spec.mode.is_job and (spec.update is not None or spec.rollback is not None):
        raise InvalidArgument("update and rollback configuration is not supported for jobs: leave it out")
    placement = spec.task.placement
    if spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB) and placement is not None and placement.max_replicas:
        raise InvalidArgument("a global service has one task on every node: do not limit the replicas per node")
    validate_task_spec(spec.task)
    for name, config in (("update", spec.update), ("rollback", spec.rollback)):
        if config is not None:
            _validate_update(name, config)
    if spec.endpoint is not None:
        validate_endpoint(spec.endpoint)
        if spec.endpoint.ports and "host" in spec.task.node_networks:
            raise InvalidArgument(
                "a service on the network 'host' cannot publish ports, because its containers use the nodes' own "
                "ports: leave out the published ports or the network"
            )
    is_single = spec.mode is ServiceMode.REPLICATED and (spec.replicas or 0) <= 1
    if not is_single and (address := next(filter(None, (item.address for item in spec.task.networks)), "")):
        raise InvalidArgument(
            f"only a replicated service with one replica can have the fixed address {address}: leave the address out"
        )
    _validate_dependencies(spec.name, spec.depends_on)
    for label in (ORDERED, cron.CRON, autoscale.LABEL, ready.LABEL):
        if label in spec.task.container.labels:
            raise InvalidArgument(
                f"{label} is a label of the service, not of its containers: set it with --label, or under deploy.labels"
            )
    _validate_order(spec)
    ready.settings_of(spec.labels)
    _validate_socket_label(spec)
    paths.check_labels(spec.labels, [item.target for item in spec.task.container.mounts if item.type is MountType.BIND])
    check_size(spec)
    validate_templates(spec)


def validate_name(name: str) -> None:
    if not name:
        raise InvalidArgument("a service must have a name")
    if len(name) > MAX_SERVICE_NAME:
        raise InvalidArgument(f"name must be {MAX_SERVICE_NAME} characters or fewer")
    if not _NAME.fullmatch(name):
        raise InvalidArgument(
            "name must be valid as a DNS name component: letters, digits, '-' and '_', "
            "with a letter or a digit at both ends"
        )


def _validate_dependencies(name: str, dependencies: Sequence[ServiceDependency]) -> None:
    names = [dependency.service.lower() for dependency in dependencies]
    if "" in names:
        raise InvalidArgument("DependsOn: each dependency must name a service")
    if name.lower() in names:
        raise InvalidArgument(f"DependsOn: service {name} cannot depend on itself")
    if len(set(names)) < len(names):
        raise InvalidArgument("DependsOn: each service may be named only once")


def _validate_order(spec: ServiceSpec) -> None:
    value = spec.labels.get(ORDERED, "false")
    if value.lower() not in ("true", "false"):
        raise InvalidArgument(f"invalid label {ORDERED}={value!r}: use true or false")
    if value.lower() == "true" and spec.mode is not ServiceMode.REPLICATED:
        raise InvalidArgument(f"global services and jobs cannot be ordered: remove the label {ORDERED}")


def _validate_socket_label(spec: ServiceSpec) -> None:
    label, values = socket_mounts.LABEL, (socket_mounts.CLUSTER, socket_mounts.ENGINE)
    if label in spec.labels:
        raise InvalidArgument(
            f"{label} is a label of the containers, not of the service: set it with --container-label, or under "
            "`labels` outside `deploy`"
        )
    if (value := spec.task.container.labels.get(label, socket_mounts.CLUSTER)) not in values:
        raise InvalidArgument(f"invalid label {label}={value!r}: use {' or '.join(values)}")


def _validate_update(name: str, config: UpdateConfig) -> None:
    check_count(f"{name} parallelism", config.parallelism)
    check_duration(f"{name} delay", config.delay)
    check_duration(f"{name} monitor", config.monitor)
    if not 0 <= config.max_failure_ratio <= 1:
        raise InvalidArgument(f"{name} max failure ratio cannot be less than 0 or bigger than 1")
    if name == "rollback" and config.failure_action is FailureAction.ROLLBACK:
        raise InvalidArgument("a failed rollback cannot be rolled back: use the failure action pause or continue")
