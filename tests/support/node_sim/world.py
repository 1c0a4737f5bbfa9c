"""The hosts of one run, and what an admin does with them."""

import asyncio
import secrets
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from random import Random
from typing import Any
from unittest import mock

from core import logs
from core.clock import SECOND
from core.errors import PyswarmError
from core.ids import new_id
from core.model import (
    Availability,
    Cluster,
    ClusterSpec,
    Config,
    ConfigSpec,
    ContainerSpec,
    NodeStatus,
    RestartPolicy,
    Role,
    ServiceSpec,
    TaskSpec,
    TaskState,
)
from identity.credentials import Credentials
from identity.keys import new_key_and_csr
from identity.model import MANAGER_NAME
from manager.ca import first_manager, new_cluster
from manager.ca.signing import admit
from manager.server import recovery
from manager.server.config import Bootstrap
from manager.state.store import Store
from pyswarm.daemon.wire.service import read_service_spec
from tests.support.node_sim.host import Host
from tests.support.node_sim.network import Channel, Cut, Network, Server
from tests.support.node_sim.process import ProcessLoop
from tests.support.raft_sim.replacements import RUNNING, SimulatedThread

_START = 1_800_000_000 * SECOND
GRACE_PERIOD = 3 * SECOND
"""Shorter than the default, so that short runs show which tasks a leader replaces."""
_key_and_csr = cache(new_key_and_csr)


class Violation(AssertionError):
    def __init__(self, rule: str, detail: str, story: Iterable[str]) -> None:
        super().__init__("\n".join((f"{rule}: {detail}", *story)))
        self.rule = rule
        self.detail = detail


class World:
    def __init__(self, seed: int, folder: Path) -> None:
        self.rng = Random(seed)
        self.folder = folder
        self.loop = ProcessLoop(Random(seed))  # type: ignore[abstract]
        self.network = Network(self.loop)
        self.hosts: list[Host] = []
        self.story: list[str] = []
        self._parts = 0

    def now(self) -> int:
        return _START + int(self.loop.now * SECOND)

    def tell(self, event: str) -> None:
        self.story.append(f"{self.loop.now - 1000:7.2f} {event}")

    def fail(self, rule: str, detail: str) -> None:
        """End the run at the loop's next step. Unlike an exception, this cannot be caught by the product."""
        self.loop.fail(Violation(rule, detail, self.story))

    def check(self, rule: str, holds: object, detail: str) -> None:
        if not holds:
            raise Violation(rule, detail, self.story)

    def run(self, seconds: float) -> None:
        self.loop.run(seconds)

    def wait(
        self, what: str, condition: Callable[[], object], seconds: float, rule: str = "progress", step: float = 0.25
    ) -> None:
        end = self.loop.now + seconds
        while not condition():
            self.check(rule, self.loop.now < end, f"not within {seconds} s: {what}")
            self.run(step)

    def cut(self, cuts: Iterable[tuple[Host, Host]], port: int = 0) -> None:
        """Drop the connections from the first host of each pair to the second one, and no others."""
        pairs = [(source, target) for source, target in cuts if source is not target]
        self.tell(f"cut: {' '.join(f'{source}>{target}' for source, target in pairs) or 'nothing'}")
        self.network.set_cuts(Cut(source.ip, target.ip, port) for source, target in pairs)

    def host_at(self, addr: str) -> Host:
        return next(host for host in reversed(self.hosts) if host.addr == addr)

    def leader(self, part: int = 0) -> Host | None:
        return next((host for host in self.hosts if host.leads and host.part == part), None)

    def await_leader(self, part: int = 0) -> Host:
        self.wait(f"part {part} has a leader", lambda: self.leader(part), 15)
        leader = self.leader(part)
        assert leader is not None
        return leader

    def accepts_changes(self, host: Host) -> bool:
        if host.manager is None or not host.leads:
            return False
        config = Config(spec=ConfigSpec(new_id(), data=b"x"))
        try:
            host.call(host.manager.control.create_object(config, secrets.token_bytes(16)))
        except PyswarmError:
            return False
        return True

    # -- an admin's commands

    def new_host(self, name: str, ip: str = "") -> Host:
        self.hosts.append(Host(self, name, ip or f"192.0.2.{len(self.hosts) + 1}"))
        return self.hosts[-1]

    def form(self, managers: int, workers: int) -> tuple[list[Host], list[Host]]:
        """Create a cluster with one task on each node. Return its managers and its workers."""
        self.tell(f"{managers} managers, {workers} workers")
        first, (key, csr) = self.new_host("m1"), _key_and_csr()
        cluster = replace(_template(), id=new_id())
        node, issued = first_manager(cluster, new_id(), csr, Availability.ACTIVE, self.now())
        first.credentials = Credentials(key, issued.certificate, issued.root)
        first.start(Bootstrap(cluster, replace(node, status=NodeStatus(addr=first.ip))))
        self.wait("m1 leads", lambda: first.leads, 5)
        for number in range(2, managers + 1):
            self.join(f"m{number}", Role.MANAGER, first)
        for number in range(1, workers + 1):
            self.join(f"w{number}", Role.WORKER, first)
        self.wait("all have joined", lambda: all(host.agent.connected for host in self.hosts), 15)
        self.wait("all managers run", lambda: all(host.manager for host in self.hosts[:managers]), 15)
        self.wait("all know the managers", lambda: all(len(h.agent.managers) == managers for h in self.hosts), 5)
        task = TaskSpec(ContainerSpec(image="web"), restart=RestartPolicy(delay=SECOND))
        assert first.manager is not None
        first.call(first.manager.control.create_service(ServiceSpec("web", task=task, replicas=len(self.hosts)), b"1"))
        self.wait("the tasks run", lambda: self.runs_all_tasks(first), 15)
        return self.hosts[:managers], self.hosts[managers:]

    def runs_all_tasks(self, leader: Host) -> bool:
        """Return whether the service has its replicas, and no host runs any other task."""
        assert leader.manager is not None
        (service,) = leader.manager.store.services()
        wanted = {task.id for task in leader.manager.store.tasks() if task.desired_state is TaskState.RUNNING}
        return len(wanted) == service.spec.replicas and wanted == {k for h in self.hosts for k in h.running_tasks}

    def join(self, name: str, role: Role, leader: Host, ip: str = "") -> Host:
        assert leader.manager is not None
        assert leader.manager.store.cluster is not None
        root, (key, csr) = leader.manager.store.cluster.root_ca, _key_and_csr()
        token = root.manager_token if role is Role.MANAGER else root.worker_token
        decide = partial(admit, token=token, csr=csr, availability=Availability.ACTIVE, node_id=new_id())
        issued = leader.call(leader.manager.replicator.update(partial(decide, now=self.now())))
        host = self.new_host(name, ip)
        host.credentials = Credentials(key, issued.certificate, issued.root)
        host.part, host.given_managers = leader.part, [leader.addr]
        host.start()
        return host

    def force_new_cluster(self, host: Host) -> None:
        self.tell(f"{host} is forced to form a new cluster")
        host.kill()
        recovery.remove_other_managers(host.raft, host.addr, host.credentials.identity, self.now())
        self._start_new_part(host)

    def restore(self, backup: Store, host: Host) -> None:
        self.tell(f"the backup is restored on {host}")
        arguments = host.raft, host.addr, host.ip, self.now(), read_service_spec
        host.credentials = recovery.start_from(backup, set(), *arguments)
        self._start_new_part(host)

    def _start_new_part(self, host: Host) -> None:
        self._parts += 1
        host.part, host.given_managers = self._parts, []
        host.start()
        self.wait(f"{host} leads", lambda: host.leads, 5)


def backup_of(host: Host) -> Store:
    assert host.manager is not None
    backup = Store()
    backup.restore(host.manager.store.index, host.manager.store.freeze()())
    return backup


@cache
def _template() -> Cluster:
    return new_cluster(_START, lambda: "", ClusterSpec(node_grace_period=GRACE_PERIOD))


@contextmanager
def simulated(seed: int) -> Iterator[World]:
    """Yield a world without hosts. The product's clocks, random numbers, threads and sockets follow it."""
    _template()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        world = World(seed, Path(folder))
        stack.enter_context(world.loop.running())
        for target, replacement in _replacements(world, Random(seed)).items():
            stack.enter_context(mock.patch(target, replacement))

        def on_exception(package: str, event: str, error: BaseException) -> None:
            process: Any = RUNNING.get(None)
            if process is not None and process.is_alive:
                world.fail("no internal error", f"{event}: {error!r}")

        logs.exception_listeners.add(on_exception)
        stack.callback(logs.exception_listeners.discard, on_exception)
        try:
            yield world
        finally:
            world.loop.forget_failure()
            for host in world.hosts:
                host.kill()


def _replacements(world: World, dice: Random) -> dict[str, object]:
    seed = Random.seed

    def channel(credentials: Credentials, addr: str, server: str = MANAGER_NAME, options: object = ()) -> Channel:
        return Channel(world.network, credentials, addr, server)

    return {
        "time.time_ns": world.now,
        "time.monotonic_ns": lambda: world.now() - _START,
        "time.process_time_ns": lambda: 0,
        "pysyncobj.syncobj.monotonicTime": world.loop.time,
        "raft.thread.monotonic": world.loop.time,
        "pysyncobj.syncobj.random": dice,
        "random._urandom": dice.randbytes,
        "random.Random.seed": lambda self, value=None: seed(self, dice.random() if value is None else value),
        "raft.storage.journal.Journal.keep_reserve": lambda journal: None,
        "os.fsync": lambda descriptor: None,
        "raft.storage.state.load.__defaults__": (lambda descriptor: None, b""),
        "raft.consensus.RaftThread": SimulatedThread,
        "manager.server.manager.catch_up_with_grpc": partial(asyncio.sleep, 0.001),
        "grpc.aio.server": partial(Server, world.network),
        "identity.credentials.Credentials.channel": channel,
        "identity.credentials.Credentials.server_credentials": lambda credentials: credentials,
        "identity.credentials.Credentials.bootstrap_server_credentials": lambda credentials: credentials,
    }
