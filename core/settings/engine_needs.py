"""The one list of the features of tasks that need a Docker Engine. The native executor offers all others."""

from collections.abc import Iterable, Iterator

from core.executors import EXECUTOR_LABEL, NATIVE
from core.model import (
    ContainerSpec,
    LogDriver,
    MountType,
    NodeDescription,
    PortConfig,
    PublishMode,
    RunOptions,
    SELinuxContext,
    TaskSpec,
)
from core.settings.run_options import is_cdi_name
from core.settings.socket_mounts import is_engine_socket, wants_engine

_FILE_OPTIONS = frozenset({"max-size", "max-file"})
NATIVE_LOG_OPTIONS = {
    "json-file": _FILE_OPTIONS,
    "local": _FILE_OPTIONS,
    "journald": frozenset({"tag"}),
    "none": frozenset[str](),
}
"""The log drivers of the native executor, with their options."""
ENGINE_OPTIONS = ("gpus", "runtime", "cgroup_parent", "storage_opt", "annotations", "cpu_rt_period", "cpu_rt_runtime")
"""Fields of RunOptions. Annotations are among them because crun has some that turn confinement off."""


def is_native(description: NodeDescription) -> bool:
    return description.engine_labels.get(EXECUTOR_LABEL) == NATIVE


def engine_needs(
    spec: TaskSpec, ports: Iterable[PortConfig] = (), default_log_driver: LogDriver | None = None
) -> tuple[str, ...]:
    """Return the features of a task that need an engine, such as `the option gpus`; empty if it runs on any node.

    `default_log_driver` is the cluster's, as in `Task.log_driver`.
    """
    container = spec.container
    options = container.run_options or RunOptions()
    found = [f"the option {name}" for name in ENGINE_OPTIONS if getattr(options, name)]
    if any(map(is_cdi_name, options.devices)):
        found.append("CDI devices")
    if _has_selinux_labels(container, options):
        found.append("SELinux labels")
    if any(network.driver_options for network in spec.networks):
        found.append("driver options for a network")
    if any(port.publish_mode == PublishMode.HOST and ":" in port.host_ip for port in ports):
        found.append("a host-mode port on an IPv6 address")
    found += _of_mounts(container)
    if driver := spec.log_driver or default_log_driver:
        found += _of_log_driver(driver)
    return tuple(dict.fromkeys(found))


def _has_selinux_labels(container: ContainerSpec, options: RunOptions) -> bool:
    context = (container.privileges and container.privileges.selinux) or SELinuxContext()
    return (
        any((context.user, context.role, context.type, context.level))
        or any(text.startswith("label=") and text != "label=disable" for text in options.security_opt)
        or any(mount.bind and mount.bind.selinux for mount in container.mounts)
    )


def _of_mounts(container: ContainerSpec) -> Iterator[str]:
    for mount in container.mounts:
        if mount.volume is not None and mount.volume.driver not in ("", "local", "local:latest"):
            yield f"the volume driver {mount.volume.driver}"
        elif mount.volume is not None and "size" in mount.volume.driver_options:
            yield "the volume option size"
        elif mount.type == MountType.BIND and is_engine_socket(mount.source) and wants_engine(container.labels):
            yield "the engine's socket"


def _of_log_driver(driver: LogDriver) -> Iterator[str]:
    known = NATIVE_LOG_OPTIONS.get(driver.name or "json-file")
    if known is None:
        yield f"the log driver {driver.name}"
    else:
        yield from (f"the log option {name}" for name in sorted(driver.options.keys() - known))
        if "tag" in known and "{{" in driver.options.get("tag", ""):
            yield "a template in the log option tag"
