"""Warnings about a service's spec: values that are almost surely mistakes, and ports that may not respond."""

import re
from collections.abc import Iterator

from core.host_addresses import is_loopback, is_wildcard
from core.model import PublishMode, Service, ServiceSpec
from core.settings.service import settings_of
from manager.rules.tasks import counts_as_running, replaces_tasks
from manager.state.store import View

_PAGE = 4096
"""Bytes. A tmpfs cannot be smaller, and a log file of this size holds a few lines."""


def address_warnings(view: View, spec: ServiceSpec) -> Iterator[str]:
    ports = [port for port in (spec.endpoint.ports if spec.endpoint else ()) if port.host_ip]
    if not ports:
        return
    nodes = list(view.nodes())
    specific = [port for port in ports if not is_wildcard(port.host_ip) and not is_loopback(port.host_ip)]
    for address in sorted({port.host_ip for port in specific} - {node.status.addr for node in nodes}):
        yield f"no node advertises {address}: the port of {spec.name} answers only while a node has this address"
    has_constraints = spec.task.placement is not None and spec.task.placement.constraints
    if len(nodes) > 1 and not has_constraints:
        for address in sorted({port.host_ip for port in specific if port.publish_mode is PublishMode.HOST}):
            yield (
                f"tasks of {spec.name} fail on nodes without the address {address}: add a placement constraint, or "
                "publish the port in mode ingress"
            )


def protocol_warnings(view: View, spec: ServiceSpec, before: Service | None) -> Iterator[str]:
    """Yield a warning for each port that gets another protocol, although its tasks stay. No check notices a mistake."""
    if before is None or replaces_tasks(before.spec.task, spec.task):
        return
    if not any(counts_as_running(view, task) for task in view.tasks_of_service(before.id)):
        return
    earlier = {route.port: route.protocol for route in settings_of(before.spec).routes}
    for port, route in {route.port: route for route in settings_of(spec).routes}.items():
        if earlier.get(port, route.protocol) != route.protocol:
            yield (
                f"the protocol of port {port} of {spec.name} changes from {earlier[port]} to {route.protocol}, but its "
                f"running tasks stay, and are not checked again: send a request to {route.key}"
            )


def unlikely_values(spec: ServiceSpec) -> Iterator[str]:
    """Yield a warning for each mode that was meant as octal, and for each size that lacks its unit."""
    container, log = spec.task.container, spec.task.log_driver
    tmpfs = {f"the tmpfs {mount.target}": mount.tmpfs for mount in container.mounts if mount.tmpfs}
    modes = {f"the secret {item.secret_name}": item.file.mode for item in container.secrets}
    modes |= {f"the config {item.config_name}": item.file.mode for item in container.configs}
    modes |= {name: options.mode for name, options in tmpfs.items()}
    for name, mode in modes.items():
        if _looks_octal(str(mode)):
            yield f"service {spec.name}: the mode {mode} of {name} is decimal, and means 0{mode:o}: write 0{mode}"
    sizes = {f"the size of {name}": options.size_bytes for name, options in tmpfs.items()}
    sizes["the size of /dev/shm"] = container.run_options.shm_size if container.run_options else 0
    if log and re.fullmatch("[0-9]{1,4}", limit := log.options.get("max-size", "")):
        sizes["the log's max-size"] = int(limit)
    for name, size in sizes.items():
        if 0 < size <= _PAGE:
            yield f"service {spec.name}: {name} is only {size} bytes: add a unit, such as {size}m"


def _looks_octal(digits: str) -> bool:
    """Return whether the digits are a usual mode: the group has at most the owner's rights, and others the group's."""
    return bool(re.fullmatch("1?[4-7][04-7]{2}", digits)) and digits[-3] >= digits[-2] >= digits[-1]
