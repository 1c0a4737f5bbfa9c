"""Remembers the published ports that other programs have used on this node, and the ports of its SSH server.

A program closes its port when it restarts, and opens it late in a boot. Such a port stays free for the program, until
no service publishes it or the user hands it over (core.settings.port_handover).
"""

import asyncio
import json
import os
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from core.files import replace_private_file
from core.host_addresses import overlap
from core.linux import listening
from core.linux.listening import Owner, Socket
from core.logs import logger
from core.model import Binding, PortError, Protocol, PublishedPort, PublishMode, Task
from core.settings.port_handover import take_port_command

_SSH_SERVER = "the SSH server"
_PORT_HOLDERS = {"docker-proxy", "dockerd", "conmon"}
"""These programs hold the ports of containers, also those of tasks with ports in mode host."""
_TASK_MEMORY = 3600.0
"""Seconds for which a removed task may still have its ports."""

log = logger("ingress")


class Memory(NamedTuple):
    owners: Mapping[Binding, str] = frozendict()
    """The programs that have used published ports."""
    ssh: frozenset[Binding] = frozenset()
    """Where an SSH server has last listened."""

    def without(self, numbers: Collection[int]) -> Memory:
        owners = {binding: name for binding, name in self.owners.items() if binding.port not in numbers}
        return Memory(owners, frozenset(binding for binding in self.ssh if binding.port not in numbers))


class ForeignPorts:
    """`path` stores the memory. `tasks` returns the node's tasks, whose own processes are no other programs."""

    def __init__(self, path: Path, tasks: Callable[[], Iterable[Task]]) -> None:
        self.handed_over: Collection[int] = frozenset()
        """The numbers of the ports that the user has given to the cluster."""
        self.listening: Mapping[Binding, Owner] = {}
        """The TCP ports of other programs at the last `check_all`."""
        self._path = path
        self._tasks = tasks
        self._memory = self._stored = _load(path)
        self._published: Mapping[Binding, bool] | None = None
        """The ports in mode ingress, each with its `takes_over`; None until the leader has sent them."""
        self._recent_tasks: dict[str, tuple[Task, float]] = {}
        """The tasks with ports of the host, and when they were last seen."""
        self._owners: Mapping[Socket, Owner] = {}
        """A cache, because the search for an owner reads the files of all processes."""
        self._lock = asyncio.Lock()

    def errors(self, ports: Iterable[PublishedPort]) -> tuple[PortError, ...]:
        """Return an error for each of the ports that stays free for another program."""
        found = (self._error(binding) for binding in dict.fromkeys(port.binding for port in ports))
        return tuple(filter(None, found))

    def with_owner(self, error: PortError) -> PortError:
        """Return the relay's error with the name of the program that has the port now, if that is known."""
        names = (owner.name for binding, owner in self.listening.items() if binding[:2] == error.binding[:2])
        return next((replace(error, message=f"{error.message} ({name})") for name in names), error)

    async def follow(self, ports: Iterable[PublishedPort]) -> None:
        """Check the new ones among all published ports. Call this before the relay or the kernel takes them."""
        published = {port.binding: port.takes_over for port in ports}
        if published != self._published:
            async with self._lock:
                new = published.keys() - (self._published or {}).keys()
                self._published = published
                await self._update(new)

    async def refusal(self, task: Task) -> str:
        """Return why the task must not take one of its ports in mode host; empty if it may."""
        if not (bindings := _host_ports([task])):
            return ""
        async with self._lock:
            self._recent_tasks[task.id] = task, time.monotonic()
            await self._update(bindings, of_task=bindings)
        return "; ".join(error.message for error in map(self._error, sorted(bindings)) if error is not None)

    async def check_all(self, failed: Collection[Binding]) -> None:
        """Check all TCP ports of the host, and the ports that the relay has `failed` to bind."""
        async with self._lock:
            await self._update(failed, failed=failed, is_complete=True)

    def _error(self, binding: Binding) -> PortError | None:
        is_ssh = any(_conflict(binding, other) for other in self._memory.ssh)
        owner = _SSH_SERVER if is_ssh else self._memory.owners.get(binding)
        if owner is None or binding.port in self.handed_over:
            return None
        condition = f"If {owner} no longer needs it," if is_ssh else "To hand it over, stop that program for good, and"
        message = (
            f"port {str(binding).removesuffix('/tcp')} cannot be served: it is kept for {owner}, which has used it on "
            f"this node. {condition} run `{take_port_command(binding.port, os.uname().nodename)}`"
        )
        return PortError(binding.port, message, binding.protocol, binding.host_ip, owner=owner)

    async def _update(
        self,
        checked: Collection[Binding],
        of_task: Collection[Binding] = (),
        failed: Collection[Binding] = (),
        is_complete: bool = False,
    ) -> None:
        tasks = list(self._tasks())
        recent = self._recent(tasks)
        numbers = {binding.port for binding in checked}
        found = await asyncio.to_thread(self._read, numbers, is_complete) if numbers or is_complete else {}
        foreign = {item.binding: owner for item, owner in found.items() if not _is_ours(item.binding, owner, recent)}
        if self._published is None:
            wanted = {*self._memory.owners, *of_task}
        else:
            kept = (binding for binding, takes_over in self._published.items() if not takes_over)
            wanted = {*kept, *_host_ports(tasks), *of_task}
        memory = remembered(self._memory, wanted, failed, foreign, is_complete).without(self.handed_over)
        await self._save(memory)
        self._memory = memory
        if is_complete:
            self.listening = {binding: owner for binding, owner in foreign.items() if binding.protocol is Protocol.TCP}

    def _recent(self, tasks: Iterable[Task]) -> list[Task]:
        now = time.monotonic()
        with_ports = (task for task in tasks if _host_ports([task]) or "host" in task.spec.node_networks)
        known = self._recent_tasks | {task.id: (task, now) for task in with_ports}
        self._recent_tasks = {key: (task, seen) for key, (task, seen) in known.items() if now - seen < _TASK_MEMORY}
        return [task for task, _ in self._recent_tasks.values()]

    def _read(self, numbers: Collection[int], with_all_tcp: bool) -> Mapping[Socket, Owner]:
        """Return the listening sockets with these port numbers. Blocks."""
        tcp = listening.sockets(Protocol.TCP)
        udp = listening.sockets(Protocol.UDP) if numbers else []
        wanted = {item for item in (*tcp, *udp) if item.binding.port in numbers}.union(tcp if with_all_tcp else ())
        known = {item: self._owners[item] for item in (*tcp, *udp) if item in self._owners}
        self._owners = known | listening.owners(wanted - known.keys())
        return {item: owner for item, owner in self._owners.items() if item in wanted}

    async def _save(self, memory: Memory) -> None:
        if memory == self._stored:
            return
        text = json.dumps({"owners": sorted(memory.owners.items()), "ssh": sorted(memory.ssh)})
        try:
            await asyncio.to_thread(replace_private_file, self._path, text.encode())
        except OSError as error:
            log.warning("cannot save the ports of other programs; retrying", error=str(error))
        else:
            self._stored = memory


def remembered(
    before: Memory,
    wanted: Collection[Binding],
    failed: Collection[Binding],
    foreign: Mapping[Binding, Owner],
    is_complete: bool,
) -> Memory:
    """Return the memory for the `wanted` ports. If `is_complete`, `foreign` has all TCP ports of other programs.

    /proc does not show whether a socket on `::` also has IPv4. So for `failed` ports, the number is enough.
    """
    owners = {binding: name for binding, name in before.owners.items() if binding in wanted}
    for held, owner in foreign.items():
        for binding in wanted:
            if _conflict(binding, held) or (binding in failed and binding[:2] == held[:2]):
                owners[binding] = f"a container ({owner.name})" if owner.name in _PORT_HOLDERS else owner.name
    ssh = frozenset(binding for binding, owner in foreign.items() if owner.is_ssh_server)
    return Memory(owners, ssh if ssh and is_complete else before.ssh | ssh)


def _conflict(one: Binding, other: Binding) -> bool:
    return one[:2] == other[:2] and overlap(one.host_ip, other.host_ip)


def _is_ours(binding: Binding, owner: Owner, tasks: Collection[Task]) -> bool:
    if owner.is_pyswarm or owner.pid == os.getpid():
        return True
    if owner.name in _PORT_HOLDERS:
        return any(own[:2] == binding[:2] for own in _host_ports(tasks))
    containers = (task.status.container.container_id for task in tasks if task.status.container is not None)
    return any(container and container in owner.cgroups for container in containers)


def _host_ports(tasks: Iterable[Task]) -> set[Binding]:
    ports = (port for task in tasks for port in task.ports)
    return {port.binding for port in ports if port.publish_mode is PublishMode.HOST and port.published_port}


def _load(path: Path) -> Memory:
    def binding(protocol: int, port: int, address: str) -> Binding:
        return Binding(Protocol(protocol), port, address)

    try:
        data = json.loads(path.read_bytes())
        owners = {binding(*fields): name for fields, name in data["owners"]}
        return Memory(owners, frozenset(binding(*fields) for fields in data["ssh"]))
    except FileNotFoundError:
        return Memory()
    except (OSError, ValueError, KeyError, TypeError) as error:
        log.warning("the stored ports of other programs are damaged, and are checked again", error=str(error))
        return Memory()
