"""A simulated host. Its daemon consists of the product's `Agent` and `ManagerRole`, as in `Member`."""

import asyncio
import shutil
from collections.abc import Coroutine
from random import Random
from typing import Any

from core.clock import SteadyClock, WallClock
from core.faults import Part, keep_running
from core.model import Role
from core.ports import MANAGER_PORT
from identity.credentials import Credentials
from manager.server.config import Bootstrap, ManagerConfig
from manager.server.manager import Manager
from proto import dispatcher_pb2 as pb
from pyswarm.daemon.node.role import ManagerRole
from pyswarm.daemon.wire.service import read_service_spec
from tests.support.fakes.fake_executor import FakeExecutor
from tests.support.fakes.no_published_ports import NoPublishedPorts
from tests.support.node_sim.process import Process
from worker.agent import Agent
from worker.database import MemoryDatabase
from worker.session.connections import Connections
from worker.session.known_epoch import KnownEpoch
lazy from tests.support.node_sim.world import World


class Host:
    credentials: Credentials
    agent: Agent
    role: ManagerRole

    def __init__(self, world: World, name: str, ip: str) -> None:
        self.name = name
        self.ip = ip
        self.addr = f"{ip}:{MANAGER_PORT}"
        self.folder = world.folder / name
        self.folder.mkdir()
        self.raft = self.folder / "raft"
        self.epoch_file = self.folder / "epoch.json"
        self.executor = FakeExecutor(name)
        self.process: Process | None = None
        self.part = 0
        """The part of the former cluster that its manager belongs to. Each recovery creates the next part."""
        self.followed = 0
        """The newest part with whose leader the agent has had a session."""
        self.given_managers: list[str] = []
        self._world = world
        self._database = MemoryDatabase()

    def __repr__(self) -> str:
        return self.name

    @property
    def id(self) -> str:
        return self.credentials.identity.node_id

    @property
    def manager(self) -> Manager | None:
        return self.role.manager if self.process is not None else None

    @property
    def leads(self) -> bool:
        return self.manager is not None and self.manager.is_leader

    @property
    def running_tasks(self) -> list[str]:
        return [key for key, item in self.executor.containers.items() if item.started and not item.ended.done()]

    def start(self, bootstrap: Bootstrap | None = None) -> None:
        self._world.network.set_power(self.ip, True)
        self.process = Process(self._world.loop, self.ip)
        self.process.context.run(self._start_daemon, bootstrap)

    def kill(self) -> None:
        """Kill the daemon. The containers keep running."""
        process, self.process = self.process, None
        if process is not None:
            self._world.network.close_sockets(process)
            process.kill()
            self._world.loop.run(0)

    def power_off(self) -> None:
        self._world.network.set_power(self.ip, False)
        self.kill()
        for task_id in self.running_tasks:
            self.executor.exit(task_id, 255)

    def call[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run `work` in the daemon, and return its result."""
        assert self.process is not None
        task = self.process.spawn(work)
        self._world.wait(f"a call on {self.name} ends", task.done, 30, step=0.02)
        return task.result()

    def _start_daemon(self, bootstrap: Bootstrap | None) -> None:
        clock = SteadyClock()
        config = ManagerConfig(self.raft, self.addr, self.ip, MANAGER_PORT, read_service_spec)
        known_epoch = KnownEpoch(self.epoch_file, lambda: self.credentials.identity.role is Role.MANAGER)
        self.agent = Agent(
            connect=Connections(self.credentials.channel).connect,
            managers=self.given_managers,
            executor=self.executor,
            database=self._database,
            published_ports=NoPublishedPorts(),
            clock=WallClock(),
            steady_clock=clock,
            rng=Random(),
            on_info=self._on_info,
            addr=self.ip,
            machine_id=self.name,
            known_epoch=known_epoch,
        )
        self.role = ManagerRole(
            self.credentials,
            self.agent,
            known_epoch,
            self.addr,
            self.addr,
            lambda is_new: Manager(
                config, self.credentials, clock, bootstrap=is_new, on_superseded=self.role.supersede
            ),
            lambda manager: asyncio.sleep(0),
            lambda: shutil.rmtree(self.raft, ignore_errors=True),
            _spawn,
            bootstrap,
            lambda: None,
        )
        self.role.certificate_changed()
        _spawn("the change of this node's role", self.role.follow)
        _spawn("the agent", self.agent.run)

    def try_given_managers(self) -> None:
        """Let the agent try the address of its join again, as `Member` does during an outage."""
        self.agent.set_managers([*self.given_managers, *self.agent.managers])

    def _on_info(self, info: pb.SessionInfo) -> None:
        leader = self._world.host_at(self.agent.managers[0])
        if leader.part < self.followed:
            self._world.fail("one cluster", f"{self.name} has gone back to the replaced manager {leader.name}")
        self.followed = leader.part


def _spawn(name: str, run: Part) -> None:
    asyncio.get_running_loop().create_task(keep_running(name, run))
