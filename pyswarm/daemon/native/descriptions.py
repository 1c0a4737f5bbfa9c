"""Docker's JSON for native containers."""

import time
from collections.abc import Iterable, Mapping

from core.clock import SECOND
from core.model import Resources
from pyswarm.common.durations import duration_in_words
from pyswarm.common.json_objects import omit_none
from pyswarm.daemon.wire.container import show_health
from pyswarm.daemon.wire.json_types import Json, show_time
from pyswarm.daemon.wire.mounts import show_mount
from pyswarm.daemon.wire.task_containers import show_endpoints, show_listed_ports, show_mount_points
from worker.executor.labels import task_labels
from worker.executor.native.confinement.process import command_of
from worker.executor.native.container import NativeContainer
from worker.executor.native.health import HealthStatus
from worker.executor.native.logs.settings import driver_of
from worker.executor.native.records import Status
from worker.network.state import KnownNetwork
from worker.task_errors import TaskError
from worker.usage.counters import Counters


def labels_of(container: NativeContainer, cluster_id: str) -> dict[str, str]:
    task, image = container.task, container.record.image_config
    return {**(image.get("Labels") or {}), **task.spec.container.labels, **task_labels(task, cluster_id, task.node_id)}


def status_of(container: NativeContainer) -> str:
    return "paused" if container.is_paused else container.state.status.value


def health_of(container: NativeContainer) -> str:
    return "none" if container.check is None else container.health.status.value


def show_listed(container: NativeContainer, cluster_id: str, networks: Iterable[KnownNetwork]) -> Json:
    """Return an item of GET /containers/json."""
    ports = container.state.ports if container.is_running else ()
    return {
        "Id": container.id,
        "Names": [f"/{container.name}"],
        "Image": container.task.spec.container.image,
        "ImageID": container.record.image_id,
        "Command": " ".join(_command(container)),
        "Created": container.record.created_at // SECOND,
        "Ports": show_listed_ports(ports),
        "Labels": labels_of(container, cluster_id),
        "State": status_of(container),
        "Status": _status_text(container),
        "HostConfig": {"NetworkMode": _network_mode(container)},
        "NetworkSettings": {"Networks": _endpoints(container, networks)},
        "Mounts": show_mount_points(container.mounts),
    }


def show_inspected(container: NativeContainer, cluster_id: str, networks: Iterable[KnownNetwork]) -> Json:
    """Return the response to GET /containers/ID/json. The service's spec has the remaining options."""
    record, spec, config = container.record, container.task.spec.container, container.config()
    process, command, driver = config.get("process", {}), _command(container), driver_of(container.task)
    limits = (container.task.spec.resources and container.task.spec.resources.limits) or Resources()
    return {
        "Id": container.id,
        "Name": f"/{container.name}",
        "Created": show_time(record.created_at),
        "Path": "".join(command[:1]),
        "Args": command[1:],
        "State": _state(container),
        "Image": record.image_id,
        "RestartCount": 0,
        "Driver": "overlay",
        "Platform": "linux",
        "AppArmorProfile": process.get("apparmorProfile", ""),
        "HostConfig": {
            "NetworkMode": _network_mode(container),
            "LogConfig": {"Type": driver.name, "Config": dict(driver.options)},
            "Runtime": record.runtime,
            "Memory": limits.memory_bytes,
            "NanoCpus": limits.nano_cpus,
            "Mounts": list(map(show_mount, spec.mounts)),
        },
        "Mounts": show_mount_points(container.mounts),
        "Config": {
            "Hostname": config.get("hostname", ""),
            "User": spec.user or record.image_config.get("User") or "",
            "Tty": spec.tty,
            "OpenStdin": spec.open_stdin,
            "Env": process.get("env", []),
            "Cmd": command,
            "Image": spec.image,
            "WorkingDir": process.get("cwd", ""),
            "Labels": labels_of(container, cluster_id),
            "StopSignal": container.stop_signal,
            **omit_none(Healthcheck=container.check and show_health(container.check)),
        },
        "NetworkSettings": {"Ports": _ports(container), "Networks": _endpoints(container, networks)},
    }


def show_cpu(counters: Counters, system: int, cpus: int) -> Json:
    """Return the field `cpu_stats`. `system` is the sum of all CPUs' times in nanoseconds, including idle time."""
    return {
        "cpu_usage": {
            "total_usage": counters.cpu,
            "usage_in_kernelmode": counters.cpu_system,
            "usage_in_usermode": counters.cpu_user,
        },
        "system_cpu_usage": system,
        "online_cpus": cpus,
        "throttling_data": {
            "periods": counters.periods,
            "throttled_periods": counters.throttled_periods,
            "throttled_time": counters.throttled,
        },
    }


def show_counters(counters: Counters, machine_memory: int) -> Json:
    """Return the fields of GET /containers/ID/stats about memory, disks, processes and networks."""
    memory = {"inactive_file": counters.inactive_file, "anon": counters.anonymous, "file": counters.cache}
    disks = {"read": counters.disk_read, "write": counters.disk_written}
    return {
        "memory_stats": {"usage": counters.memory, "limit": counters.memory_limit or machine_memory, "stats": memory},
        "blkio_stats": {
            "io_service_bytes_recursive": [
                {"major": 0, "minor": 0, "op": operation, "value": value} for operation, value in disks.items()
            ]
        },
        "pids_stats": {"current": counters.processes},
        "networks": {
            each.name: {
                "rx_bytes": each.received,
                "rx_errors": each.receive_errors,
                "tx_bytes": each.sent,
                "tx_errors": each.send_errors,
            }
            for each in counters.interfaces
        },
    }


def _command(container: NativeContainer) -> list[str]:
    try:
        return command_of(container.task.spec.container, container.record.image_config)
    except TaskError:  # neither the task nor its image has one
        return []


def _state(container: NativeContainer) -> Json:
    state, health = container.state, container.health
    log = [
        {"Start": show_time(start), "End": show_time(end), "ExitCode": code, "Output": output}
        for start, end, code, output in health.log
    ]
    shown = {"Status": health.status.value, "FailingStreak": health.failing_streak, "Log": log}
    return {
        "Status": status_of(container),
        "Running": container.is_running,
        "Paused": container.is_paused,
        "Restarting": False,
        "OOMKilled": state.is_oom,
        "Dead": False,
        "Pid": state.pid,
        "ExitCode": state.exit_code,
        "Error": state.error,
        "StartedAt": show_time(state.started_at),
        "FinishedAt": show_time(state.finished_at),
        **omit_none(Health=container.check and shown),
    }


def _status_text(container: NativeContainer) -> str:
    """Return the column STATUS of `docker ps`."""
    state = container.state
    if state.status is Status.CREATED:
        return "Created"
    if state.status is Status.EXITED:
        return f"Exited ({state.exit_code}) {_time_since(state.finished_at)} ago"
    uptime = f"Up {_time_since(state.started_at)}"
    if container.is_paused:
        return f"{uptime} (Paused)"
    if container.check is None:
        return uptime
    if container.health.status is HealthStatus.STARTING:
        return f"{uptime} (health: starting)"
    return f"{uptime} ({container.health.status.value})"


def _time_since(at: int) -> str:
    return duration_in_words((time.time_ns() - at) / SECOND)


def _network_mode(container: NativeContainer) -> str:
    return next(iter(container.task.spec.node_networks), "default")


def _endpoints(container: NativeContainer, networks: Iterable[KnownNetwork]) -> Json:
    names = {network.id: network.settings.name for network in networks}
    found = show_endpoints(container.task, names, container.is_running)
    if not found and container.state.address:
        found["bridge"] = {"IPAddress": container.state.address}
    return found


def _ports(container: NativeContainer) -> Mapping[str, list[Json]]:
    found: dict[str, list[Json]] = {}
    for port in container.state.ports if container.is_running else ():
        binding = {"HostIp": "0.0.0.0", "HostPort": str(port.published_port)}  # noqa: S104
        found.setdefault(f"{port.target_port}/{port.protocol.name.lower()}", []).append(binding)
    return found
