"""Builds the engine's container configuration for a task.

The fields have the same values as in Docker's swarm executor (moby, daemon/cluster/executor/container/container.go).
"""

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_address
from typing import Any

from core.clock import SECOND
from core.model import (
    BindOptions,
    ContainerSpec,
    LogDriver,
    Mount,
    MountType,
    PortConfig,
    Privileges,
    Protocol,
    PublishMode,
    ResourceRequirements,
    Resources,
    RunOptions,
    SELinuxContext,
    Task,
    TmpfsOptions,
    VolumeOptions,
)
from core.settings.log_limit import with_limit
from core.settings.one_offs import first_size, is_one_off
from worker.executor.docker.health import health_config
from worker.executor.docker.run_options import UNCONFINED_PATHS, host_options
from worker.executor.labels import host_ports, task_labels, task_variables
from worker.network import Attachment
from worker.task_errors import TaskError

# The first API versions, as (major, minor), that support these fields of a mount. Older versions ignore the fields.
_BIND_CREATE_API = (1, 42)
VOLUME_SUBPATH_API = (1, 45)
_TMPFS_OPTIONS_API = (1, 46)
_REVERSE_PATH_FILTER, _LOOSE = "net.ipv4.conf.all.rp_filter", "2"
SEVERAL_NETWORKS_API = (1, 44)
"""The first API version with which a create request can connect a container to several networks."""


def container_config(
    task: Task,
    cluster_id: str,
    node_id: str,
    api_version: tuple[int, int],
    attachments: Sequence[Attachment] = (),
) -> dict[str, Any]:
    """Return the body of a create request, which connects the container to the networks `attachments`.

    An engine before `SEVERAL_NETWORKS_API` gets only the first of these networks.

    Raises TaskError for an option that an engine of `api_version` would ignore.
    """
    spec = task.spec.container
    config: dict[str, Any] = {
        "Image": spec.image,
        "Labels": dict(spec.labels) | task_labels(task, cluster_id, node_id),
        "Env": [*spec.env, *task_variables(task)],
        "HostConfig": _host_config(task, api_version),
    }
    optional: dict[str, Any] = {
        "Entrypoint": list(spec.command),
        "Cmd": list(spec.args),
        "Hostname": spec.hostname,
        "Domainname": spec.run_options and spec.run_options.domainname,
        "WorkingDir": spec.dir,
        "User": spec.user,
        "StopSignal": spec.stop_signal,
        "Tty": spec.tty,
        "OpenStdin": spec.open_stdin,
        "StdinOnce": is_one_off(task),
        "Healthcheck": health_config(spec.health_check, api_version),
        "ExposedPorts": {_port_key(port): {} for port in host_ports(task)},
    }
    config.update({key: value for key, value in optional.items() if value})
    if spec.command == ("",):
        config["Entrypoint"] = []  # with `[""]`, the engine would also drop the image's command
    if attachments:
        config["HostConfig"] |= _network_options(spec, attachments)
        if api_version < SEVERAL_NETWORKS_API:
            attachments = attachments[:1]
            config["MacAddress"] = attachments[0].mac
        endpoints = {attachment.network: endpoint_config(attachment) for attachment in attachments}
        config["NetworkingConfig"] = {"EndpointsConfig": endpoints}
    if spec.stop_grace_period is not None:
        config["StopTimeout"] = -(-spec.stop_grace_period // SECOND)  # in whole seconds, rounded up
    return config


def endpoint_config(attachment: Attachment) -> dict[str, Any]:
    """Return the engine's settings for a container in one network.

    Engines before `SEVERAL_NETWORKS_API` ignore the MAC address. Like pyswarm, they derive it from the IPv4 address.
    """
    versions = {ip_address(address).version: address for address in attachment.addresses}
    keys = {4: "IPv4Address", 6: "IPv6Address"}
    addresses = {keys[version]: address for version, address in versions.items()}
    options = {"DriverOpts": dict(attachment.driver_options)} if attachment.driver_options else {}
    priority = {"GwPriority": -1} if attachment.internal else {}  # engines before version 28 ignore it
    return {"IPAMConfig": addresses, "MacAddress": attachment.mac, **options, **priority}


def limited_log_config(own: Mapping[str, Any], default: Mapping[str, Any], limit: int) -> dict[str, Any]:
    """Return a container's LogConfig with the cluster's limit. `default` is the engine's, and `own` may be empty."""
    name = own.get("Type") or default["Type"]
    inherited = default.get("Config") if name == default["Type"] else None
    driver = with_limit(LogDriver(name, frozendict({**(inherited or {}), **own.get("Config", {})})), limit)
    return {"Type": driver.name, "Config": dict(driver.options)}


def ignored_options(config: dict[str, Any], warnings: Iterable[str]) -> str:
    """Return the engine's warnings that options of `config` have no effect on this kernel; empty if there are none."""
    has_swap_limit = "MemorySwap" in config["HostConfig"]
    found = [text for text in warnings if "discarded" in text or (has_swap_limit and "without swap" in text)]
    return "; ".join(found)


def published_ports(task: Task, bindings: Mapping[str, Any] | None) -> tuple[PortConfig, ...]:
    """Return the host-mode ports of `task` with the host's port numbers that the engine has chosen.

    `bindings` is the container's NetworkSettings.Ports.
    """
    found = []
    for port in host_ports(task):
        for binding in (bindings or {}).get(_port_key(port)) or ():
            published = PortConfig(
                name=port.name,
                protocol=port.protocol,
                target_port=port.target_port,
                published_port=int(binding["HostPort"]),
                publish_mode=PublishMode.HOST,
                host_ip=port.host_ip,
            )
            is_own = port.published_port in (0, published.published_port) and port.host_ip in (
                "",
                binding.get("HostIp"),
            )
            if is_own and published not in found:
                found.append(published)
    return tuple(found)


def _host_config(task: Task, api_version: tuple[int, int]) -> dict[str, Any]:
    spec = task.spec.container
    log_driver = task.spec.log_driver or task.log_driver
    requirements = task.spec.resources or ResourceRequirements()
    options = spec.run_options or RunOptions()
    config: dict[str, Any] = {
        "Mounts": [
            mount_config(mount, api_version) for mount in spec.mounts if not _needs_bind_string(mount, api_version)
        ],
        "Binds": [_bind_string(mount) for mount in spec.mounts if _needs_bind_string(mount, api_version)],
        "PortBindings": _port_bindings(host_ports(task)),
        "Isolation": spec.isolation,
        "ConsoleSize": first_size(task.spec.service_labels),
        "GroupAdd": list(spec.groups),
        "ReadonlyRootfs": spec.read_only,
        "ExtraHosts": _extra_hosts(spec),
        "Sysctls": dict(spec.sysctls),
        "CapAdd": list(spec.cap_add),
        "CapDrop": list(spec.cap_drop),
        "Ulimits": [{"Name": limit.name, "Soft": limit.soft, "Hard": limit.hard} for limit in spec.ulimits],
        "OomScoreAdj": spec.oom_score_adj,
        "NetworkMode": "host" if "host" in task.spec.node_networks else "",
        "SecurityOpt": [
            *_security_options(spec.privileges),
            *(text for text in options.security_opt if text != UNCONFINED_PATHS),
        ],
        "LogConfig": log_driver and {"Type": log_driver.name, "Config": dict(log_driver.options)},
        **_dns(spec),
        **_limits(requirements),
    }
    meaningful_if_zero = {"Init": spec.init, "MemorySwappiness": requirements.memory_swappiness}
    non_empty = {key: value for key, value in config.items() if value}
    stated = {key: value for key, value in meaningful_if_zero.items() if value is not None}
    return non_empty | stated | host_options(options, task.generic, api_version)


def _security_options(privileges: Privileges | None) -> list[str]:
    """Return `privileges` as values of `docker run --security-opt`."""
    if privileges is None:
        return []
    selinux = privileges.selinux or SELinuxContext()
    parts = {"user": selinux.user, "role": selinux.role, "level": selinux.level, "type": selinux.type}
    options = ["label=disable"] if selinux.disable else []
    options += [f"label={name}:{value}" for name, value in parts.items() if value]
    if privileges.seccomp == "unconfined":
        options.append("seccomp=unconfined")
    elif privileges.seccomp == "custom":
        options.append(f"seccomp={privileges.seccomp_profile.decode()}")
    if privileges.apparmor == "disabled":
        options.append("apparmor=unconfined")
    if privileges.no_new_privileges:
        options.append("no-new-privileges=true")
    return options


def _limits(requirements: ResourceRequirements) -> dict[str, Any]:
    limits = requirements.limits or Resources()
    config: dict[str, Any] = {
        "Memory": limits.memory_bytes,
        "NanoCpus": limits.nano_cpus,
        "PidsLimit": limits.pids,
    }
    if requirements.swap_bytes is not None:
        # The engine's MemorySwap is the sum of memory and swap.
        config["MemorySwap"] = -1 if requirements.swap_bytes < 0 else limits.memory_bytes + requirements.swap_bytes
    return config


def _dns(spec: ContainerSpec) -> dict[str, Any]:
    if spec.dns is None:
        return {}
    return {
        "Dns": list(spec.dns.nameservers),
        "DnsOptions": list(spec.dns.options),
        "DnsSearch": list(spec.dns.search),
    }


def _network_options(spec: ContainerSpec, attachments: Sequence[Attachment]) -> dict[str, Any]:
    """Return the fields of HostConfig for a container in these networks."""
    options: dict[str, Any] = {"NetworkMode": attachments[0].network, **attachments[0].dns_settings()}
    if len(attachments) > 1:
        # The kernel's strict reverse path filter would drop packets if the route back to their sender leads through
        # another network.
        options["Sysctls"] = {_REVERSE_PATH_FILTER: _LOOSE, **spec.sysctls}
    return options


def _extra_hosts(spec: ContainerSpec) -> list[str]:
    """Return the lines of a hosts file, `ADDRESS NAME [NAME...]`, as `NAME:ADDRESS` entries."""
    lines = [line.split() for line in spec.hosts]
    return [f"{name}:{address}" for address, *names in lines for name in names]


def mount_config(mount: Mount, api_version: tuple[int, int]) -> dict[str, Any]:
    body: dict[str, Any] = {
        "Type": MountType(mount.type).name.lower(),
        "Source": mount.source,
        "Target": mount.target,
        "ReadOnly": mount.read_only,
    }
    if mount.consistency:
        body["Consistency"] = mount.consistency
    if mount.bind is not None:
        body["BindOptions"] = _bind_options(mount.bind)
    if mount.volume is not None:
        if mount.volume.subpath and api_version < VOLUME_SUBPATH_API:
            raise _too_old(mount, "to mount a folder of a volume", VOLUME_SUBPATH_API)
        body["VolumeOptions"] = _volume_options(mount.volume)
    if mount.tmpfs is not None:
        if mount.tmpfs.options and api_version < _TMPFS_OPTIONS_API:
            raise _too_old(mount, "for options of a tmpfs", _TMPFS_OPTIONS_API)
        body["TmpfsOptions"] = _tmpfs_options(mount.tmpfs)
    return body


def _needs_bind_string(mount: Mount, api_version: tuple[int, int]) -> bool:
    """Return whether this mount must be written as text.

    Only then an engine relabels the source, and an engine before `_BIND_CREATE_API` creates a missing source folder.
    """
    bind = mount.bind
    return bind is not None and (bool(bind.selinux) or (bind.create_mountpoint and api_version < _BIND_CREATE_API))


def _bind_string(mount: Mount) -> str:
    """Return a bind mount in the format of `docker run --volume`: `SOURCE:TARGET:OPTIONS`."""
    assert mount.bind is not None
    if ":" in mount.source + mount.target:
        raise TaskError(f"mount {mount.target}: with these options, the engine accepts no colon in the paths")
    options = ["ro" if mount.read_only else "rw", mount.bind.propagation, mount.bind.selinux]
    return f"{mount.source}:{mount.target}:{','.join(filter(None, options))}"


def _too_old(mount: Mount, purpose: str, api_version: tuple[int, int]) -> TaskError:
    needed = ".".join(map(str, api_version))
    return TaskError(
        f"mount {mount.target}: this node's engine is too old {purpose}; upgrade the engine (API {needed})"
    )


def _bind_options(options: BindOptions) -> dict[str, Any]:
    return {
        "Propagation": options.propagation,
        "NonRecursive": options.non_recursive,
        "CreateMountpoint": options.create_mountpoint,
    }


def _volume_options(options: VolumeOptions) -> dict[str, Any]:
    body: dict[str, Any] = {"NoCopy": options.no_copy, "Labels": dict(options.labels)}
    if options.driver or options.driver_options:
        body["DriverConfig"] = {"Name": options.driver, "Options": dict(options.driver_options)}
    if options.subpath:
        body["Subpath"] = options.subpath
    return body


def _tmpfs_options(options: TmpfsOptions) -> dict[str, Any]:
    body: dict[str, Any] = {"SizeBytes": options.size_bytes, "Mode": options.mode}
    if options.options:
        body["Options"] = [option.split("=", 1) for option in options.options]
    return body


def _port_key(port: PortConfig) -> str:
    return f"{port.target_port}/{Protocol(port.protocol).name.lower()}"


def _port_bindings(ports: list[PortConfig]) -> dict[str, list[dict[str, str]]]:
    bindings: dict[str, list[dict[str, str]]] = {}
    for port in ports:
        host_port = str(port.published_port) if port.published_port else ""
        address = {"HostIp": port.host_ip} if port.host_ip else {}
        bindings.setdefault(_port_key(port), []).append({**address, "HostPort": host_port})
    return bindings
