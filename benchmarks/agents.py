"""Runs many real agents with simulated containers."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from multiprocessing.synchronize import Barrier
from random import Random
from time import time_ns

from core import codec
from core.clock import SECOND, SteadyClock, WallClock
from core.event_loop import run_on_event_loop
from core.interpreter import tune_interpreter
from core.logs import configure
from core.model import Role
from core.timing import AgentTiming, timing
from identity.credentials import Credentials
from identity.keys import new_key_and_csr
from identity.model import NodeIdentity
from identity.root import issue
from tests.support.fakes.fake_executor import FakeExecutor
from tests.support.fakes.no_published_ports import NoPublishedPorts
from worker.agent import Agent
from worker.database import MemoryDatabase
from worker.link import Connect
from worker.session.connections import Connections

_DAY = 24 * 3600 * SECOND


@dataclass(frozen=True)
class Authority:
    """The root certificate and key of a test cluster. The benchmark's processes issue certificates with this key."""

    cluster_id: str
    root_cert: bytes
    root_key: bytes

    def credentials(self, node_id: str, role: Role = Role.WORKER) -> Credentials:
        key, csr = new_key_and_csr()
        identity = NodeIdentity(node_id, role, self.cluster_id)
        issued = issue(self.root_cert, self.root_key, csr, identity, time_ns(), _DAY)
        return Credentials(key, issued, self.root_cert)


def run_fleet(
    authority: Authority,
    node_ids: Sequence[str],
    nodes: int,
    first_standby_check: float,
    managers: Sequence[str],
    prepared: Barrier,
) -> None:
    """Create the agents' certificates, wait at `prepared`, and run the agents over gRPC until the process is killed."""
    configure(level="error")
    tune_interpreter()
    # Decode a network update only once if many agents receive it, because real agents run on other machines.
    codec.load = lru_cache(maxsize=1000)(codec.load)  # type: ignore[assignment]
    held = {node_id: authority.credentials(node_id) for node_id in node_ids}
    prepared.wait()
    with suppress(KeyboardInterrupt):
        run_on_event_loop(_run_connected(held, managers, nodes, first_standby_check))


async def _run_connected(
    held: Mapping[str, Credentials], managers: Sequence[str], nodes: int, first_standby_check: float
) -> None:
    links = {node_id: Connections(credentials.channel).connect for node_id, credentials in held.items()}
    await run_agents(links, managers, nodes, first_standby_check)


async def run_agents(
    links: Mapping[str, Connect],
    managers: Sequence[str],
    nodes: int,
    first_standby_check: float = 1.0,
) -> None:
    """Run an agent for each node id in `links` until this call is cancelled. The cluster has `nodes` nodes.

    All agents start at once, as after a power cut. Each agent starts with a stored heartbeat period, as after an
    earlier session.
    """
    times = timing(nodes).agent
    async with asyncio.TaskGroup() as group:
        for node_id, connect in links.items():
            group.create_task(_agent(node_id, connect, managers, times, first_standby_check).run())


def _agent(
    node_id: str, connect: Connect, managers: Sequence[str], times: AgentTiming, first_standby_check: float
) -> Agent:
    database = MemoryDatabase()
    database.put_timing(times)
    return Agent(
        connect=connect,
        managers=managers,
        executor=FakeExecutor(hostname=node_id),
        database=database,
        published_ports=NoPublishedPorts(),
        clock=WallClock(),
        rng=Random(node_id),
        on_info=lambda info: None,
        first_standby_check=first_standby_check,
        steady_clock=SteadyClock(),
    )
