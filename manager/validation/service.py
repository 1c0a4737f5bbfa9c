"""Validation of a service's spec."""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from core.errors import InvalidArgument
from core.gotemplate import Budget, BudgetSpent
from core.host_addresses import PortHolders, is_loopback, parse_host_address
from core.limits import MAX_REPLICAS, MAX_SERVICE_NAME
from core.model import (
    EndpointMode,
    EndpointSpec,
    MountType,
    NodeDescription,
    Platform,
    PortConfig,
    Protocol,
    PublishMode,
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    Task,
    UpdateConfig,
)
from core.settings import autoscale, cron, outliers, paths, quorum, ready, socket_mounts, updates, zones
from core.settings.task_template import expand, templates_of
from manager.rules.update_order import ORDERED
from manager.validation.checks import check_count, check_duration, check_size
from manager.validation.task import validate_task_spec

_NAME = re.compile(r"[A-Za-z0-9](?:[-_A-Za-z0-9]*[A-Za-z0-9])?")
_LAST_PORT = 65_535
_ID = "0" * 25
_NODE = NodeDescription(hostname="n" * 63, platform=Platform("x86_64", "linux"))
_MAX_TEMPLATES = 16 << 10
"""The maximum total length of the templates in characters. Longer templates are accepted unchecked, because the check
would take too long."""
_BUDGET = 256 << 10
"""The number of characters that the templates may read and produce during the check. Templates that exceed it are
accepted without a complete check."""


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
    for label in (
        ORDERED,
        cron.CRON,
        autoscale.LABEL,
        quorum.LABEL,
        ready.LABEL,
        updates.SWITCH,
        updates.DRAIN_TIMEOUT,
        updates.END_STREAMS,
        zones.PREFER_ZONE,
    ):
        if label in spec.task.container.labels:
            raise InvalidArgument(
                f"{label} is a label of the service, not of its containers: set it with --label, or under deploy.labels"
            )
    _validate_order(spec)
    outliers.FAMILY.read(spec.labels)
    ready.FAMILY.read(spec.labels)
    updates.FAMILY.read(spec.labels)
    zones.FAMILY.read(spec.labels)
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


def validate_endpoint(endpoint: EndpointSpec) -> None:
    published = PortHolders[PortConfig]()
    for port in endpoint.ports:
        _validate_port(port)
        if endpoint.mode is EndpointMode.DNSRR and port.publish_mode is PublishMode.INGRESS:
            raise InvalidArgument("EndpointSpec: port published with ingress mode can't be used with dnsrr mode")
        if port.published_port and not published.is_free(port.binding):
            others = [str(other.binding) for other in published.of(port.binding) if other.host_ip != port.host_ip]
            overlap = f" overlaps with {others[0]}: remove one of them" if others else ""
            raise InvalidArgument(f"EndpointSpec: duplicate published ports provided: {port.binding}{overlap}")
        published.add(port.binding, port)


def _validate_port(port: PortConfig) -> None:
    if not 1 <= port.target_port <= _LAST_PORT:
        raise InvalidArgument(f"EndpointSpec: target port {port.target_port} must be from 1 to {_LAST_PORT}")
    if not 0 <= port.published_port <= _LAST_PORT:
        raise InvalidArgument(f"EndpointSpec: published port {port.published_port} must be from 1 to {_LAST_PORT}")
    if port.host_ip != (address := parse_host_address(port.host_ip)):
        raise InvalidArgument(f"EndpointSpec: write the host address {port.host_ip} as {address}")
    is_for_kernel = port.protocol is Protocol.SCTP and port.publish_mode is PublishMode.INGRESS
    if is_for_kernel and (":" in address or is_loopback(address)):
        raise InvalidArgument(
            f"EndpointSpec: SCTP ports in mode ingress work only for IPv4 clients on other hosts, so not on {address}: "
            "use another host address, or mode host"
        )


def validate_templates(spec: ServiceSpec) -> None:
    """Raise TemplateError for a template that no node can expand. The message names the field."""
    if not 0 < sum(map(len, templates_of(spec.task.container))) <= _MAX_TEMPLATES:
        return
    task_spec = replace(spec.task, service_labels=spec.labels)
    task = Task(id=_ID, service_id=_ID, service_name=spec.name, slot=1, node_id=_ID, spec=task_spec)
    with suppress(BudgetSpent):
        expand(task, _NODE, Budget(_BUDGET))
