"""Connects tasks to their networks, and disconnects them."""

import asyncio
import os
import socket
import threading
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from core.errors import PyswarmError
from core.logs import logger
from core.model import DNSConfig, PortConfig, PublishMode, Subnet, Task
from worker.executor.native.network import devices, names, plan, ports, record
from worker.executor.native.network.host import HostNetwork
from worker.executor.native.network.record import Record
from worker.network import Attachment
from worker.network.dns.resolvers import container_defaults, host_settings, outside_servers
from worker.network.namespace import new_namespace
from worker.task_errors import TaskError, TemporaryError

log = logger("worker.network")


@dataclass(frozen=True, slots=True)
class Connection:
    """A task's network namespace, with its files and ports. Call `close` once the container exists."""

    namespace: Path | None
    """None for the host's network. After `close`, the namespace ends with the task's last process."""
    binds: tuple[tuple[Path, str, bool], ...]
    """The files in /etc: each source, its target, and whether it is read-only."""
    address: str
    ports: tuple[PortConfig, ...]
    sockets: tuple[socket.socket, ...]
    """They reserve `ports`. A process that ends with the task must inherit them."""
    opened: ExitStack

    def close(self) -> None:
        self.opened.close()


class TaskNetworks:
    """The networks of all tasks on this node. Each task is identified by its folder."""

    def __init__(self, host: HostNetwork) -> None:
        self._host = host
        self._lock = threading.Lock()
        """Held while a task gets its address."""

    async def start(self, folders: Iterable[Path]) -> None:
        """Read the connections from before the daemon's restart, and set up the host. Call this first."""
        records = await asyncio.to_thread(lambda: {folder: record.load(folder) for folder in folders})
        self._host.tasks = {folder: found for folder, found in records.items() if found.links}
        try:
            await asyncio.to_thread(self._host.prepare)
        except (PyswarmError, OSError, TaskError) as error:  # each task tries again, and fails with the reason
            log.warning("cannot set up the host's network for tasks", reason=str(error))

    async def connect(self, task: Task, attachments: Sequence[Attachment], folder: Path, hostname: str) -> Connection:
        """Create the task's namespace and files. Raises TaskError; `disconnect` then undoes the completed steps."""
        connecting = asyncio.ensure_future(asyncio.to_thread(self._connect, task, attachments, folder, hostname))
        try:
            return await asyncio.shield(connecting)
        except asyncio.CancelledError:  # the thread must end before `disconnect` runs
            await asyncio.wait([connecting])
            if connecting.exception() is None:
                connecting.result().close()
            raise
        except (PyswarmError, OSError) as error:
            raise TaskError(f"cannot connect the task to its networks: {error}") from error

    async def disconnect(self, folder: Path) -> None:
        """Close the task's ports, and delete its links, if it has any. Raises TemporaryError."""
        try:
            await asyncio.to_thread(self._disconnect, folder)
        except (PyswarmError, OSError) as error:
            raise TemporaryError(f"cannot disconnect the task from its networks: {error}") from error

    def _connect(self, task: Task, attachments: Sequence[Attachment], folder: Path, hostname: str) -> Connection:
        self._disconnect(folder)  # an earlier attempt can have been interrupted
        default = self._host.prepare()
        with ExitStack() as opened:
            namespace, found = None, Record()
            reserved = [ports.reserve(port, opened) for port in task.ports if port.publish_mode == PublishMode.HOST]
            if "host" not in task.spec.node_networks:
                with self._lock:
                    places = attachments or (plan.default_attachment(default, self._addresses()),)
                    found = Record(plan.links(task.id, places), tuple(port for port, _ in reserved))
                    self._host.tasks[folder] = found
                record.save(folder, found)
                descriptor = new_namespace()
                opened.callback(os.close, descriptor)
                devices.plug(descriptor, found, plan.gateways(places), places[0].nameserver)
                if found.ports:
                    self._host.apply_ports(found)
                    devices.route_loopback(places[0].bridge)
                namespace = devices.path_of(descriptor)
            binds = _write_files(task, attachments, found, default, folder, hostname)
            sockets = tuple(holder for _, holder in reserved)
            return Connection(namespace, binds, found.address, found.ports, sockets, opened.pop_all())

    def _disconnect(self, folder: Path) -> None:
        found = record.load(folder)
        if found.ports:
            self._host.tasks[folder] = found._replace(ports=())
            self._host.apply_ports(found)
        devices.unplug(found.links)
        record.delete(folder)
        self._host.tasks.pop(folder, None)

    def _addresses(self) -> set[str]:
        return {found.address for found in list(self._host.tasks.values())}


def _write_files(
    task: Task, attachments: Sequence[Attachment], found: Record, default: Subnet, folder: Path, hostname: str
) -> tuple[tuple[Path, str, bool], ...]:
    """Write the task's files for /etc, and return their mounts."""
    spec = task.spec.container
    own, defaults = spec.dns or DNSConfig(), container_defaults()
    if attachments:
        own = names.with_resolver(attachments[0].dns, defaults)
    else:
        servers = outside_servers() if found.links else host_settings().nameservers
        defaults = DNSConfig(defaults.nameservers or servers, defaults.search, defaults.options)
    base = names.LOCAL_HOSTS if found.links else Path("/etc/hosts").read_text(errors="replace")
    domain = spec.run_options.domainname if spec.run_options else ""
    texts = {
        "hosts": names.hosts(base, spec.hosts, default.gateway, found.addresses, hostname, domain),
        "hostname": f"{hostname}\n",
        "resolv.conf": names.resolv_conf(own, defaults),
    }
    for name, text in texts.items():
        (folder / name).write_text(text)
        (folder / name).chmod(0o644)  # the daemon's umask could hide it from the task's user
    return tuple((folder / name, f"/etc/{name}", spec.read_only) for name in texts)
