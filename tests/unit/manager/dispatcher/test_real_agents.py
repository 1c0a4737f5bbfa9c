"""The real worker agent in sessions with the real dispatcher.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from random import Random

import pytest

from core.clock import SECOND, SteadyClock
from core.model import (
    LogLine,
    LogOptions,
    Network,
    NetworkAck,
    NetworkAddress,
    NetworkSpec,
    NetworkUpdate,
    NodeState,
    Subnet,
    Task,
    TaskState,
)
from core.model.router_messages import RouteError, RouterProxy
from core.timing import AgentTiming
from manager.networks import acks
from manager.networks.ingress_state import IngressTable
from tests.support.fakes.fake_executor import FakeExecutor
from tests.support.fakes.no_published_ports import NoPublishedPorts
from tests.support.fakes.recording_proxy import RecordingProxy
from tests.support.memory.leading import WEB, Leader, leading, make_service, make_task
from tests.support.memory.router_world import INGRESS, SHOP, put_all, routed_service, router_task, server_task
from tests.support.waiting import eventually
from worker.agent import Agent
from worker.database import MemoryDatabase
from worker.network import Networks, NoNetworks
from worker.session.connections import Connections
from worker.tasks import task_manager


class SlowNetworks(NoNetworks):
    """Networks on a node that applies updates only while `ready` is set."""

    def __init__(self) -> None:
        self.ready = asyncio.Event()
        self.ready.set()

    async def apply(self, update: NetworkUpdate) -> NetworkAck:
        await self.ready.wait()
        return await super().apply(update)


@asynccontextmanager
async def real_agent(
    leader: Leader,
    node_id: str,
    executor: FakeExecutor,
    networks: Networks | None = None,
    proxy: RouterProxy | None = None,
) -> AsyncIterator[Agent]:
    credentials = leader.issuer.credentials(node_id, cluster_id=leader.cluster.id)
    agent = Agent(
        connect=Connections(credentials.channel).connect,
        managers=[leader.addr],
        executor=executor,
        database=MemoryDatabase(),
        published_ports=NoPublishedPorts(),
        clock=SteadyClock(),
        rng=Random(1),
        on_info=lambda _: None,
        networks=networks,
        proxy=proxy,
    )
    running = asyncio.create_task(agent.run())
    try:
        yield agent
    finally:
        running.cancel()
        await asyncio.wait([running])


def state(leader: Leader, task_id: str) -> TaskState:
    task = leader.store.task(task_id)
    assert task is not None
    return task.status.state


async def test_task_starts_stops_and_is_removed() -> None:
    executor, other = FakeExecutor("vm1"), FakeExecutor("vm2")
    async with leading() as leader, real_agent(leader, "n1", executor), real_agent(leader, "n2", other):
        await eventually(
            "both nodes are ready", lambda: all(n.status.state is NodeState.READY for n in leader.store.nodes())
        )
        await leader.put(make_service(ports=WEB), make_task("a", "n1", ports=WEB))
        await eventually("task a runs", lambda: state(leader, "a") is TaskState.RUNNING)
        assert leader.store.task("a").status.container.address in _backends(leader)
        await leader.change(lambda tx: tx.update(_wanted(tx.task("a"), TaskState.SHUTDOWN)))
        await eventually("task a has stopped", lambda: state(leader, "a") is TaskState.SHUTDOWN)
        assert "a" in executor.containers
        await leader.change(lambda tx: tx.delete(Task, "a"))
        await eventually("the container of task a is removed", lambda: "a" not in executor.containers)


async def test_reconnected_agent_receives_the_current_tasks() -> None:
    executor = FakeExecutor("vm1")
    async with leading() as leader:
        await leader.put(make_service(), make_task("old", "n1"), make_task("stays", "n1"))
        async with real_agent(leader, "n1", executor) as agent:
            await eventually(
                "both tasks run", lambda: state(leader, "stays") is state(leader, "old") is TaskState.RUNNING
            )
            first = leader.dispatcher.sessions["n1"].id
            await leader.change(lambda tx: tx.delete(Task, "old"))
            agent.reconnect()
            await eventually("the agent has opened another session", lambda: _session(leader) not in ("", first))
            await leader.put(make_task("new", "n1"))
            await eventually("task new runs", lambda: state(leader, "new") is TaskState.RUNNING)
            await eventually(
                "the container of task old is removed", lambda: set(executor.containers) == {"stays", "new"}
            )


async def test_router_and_its_server_start_and_stop_in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(acks, "LIMIT", 600 * SECOND)
    monkeypatch.setattr(task_manager, "RELEASE_LIMIT", 0.05)
    proxy, other, slow, web = RecordingProxy(), RecordingProxy(), SlowNetworks(), routed_service(SHOP)
    async with (
        leading() as leader,
        real_agent(leader, "n1", FakeExecutor("vm1"), proxy=proxy),
        real_agent(leader, "n2", FakeExecutor("vm2"), slow, other),
    ):
        await leader.change(lambda tx: put_all(tx, INGRESS, web, server_task(web, 1, "n2", TaskState.ASSIGNED)))
        await eventually("the server runs", lambda: state(leader, "t1") is TaskState.RUNNING)
        slow.ready.clear()
        await leader.put(router_task("n1", TaskState.ASSIGNED))
        await eventually("the router is prepared", lambda: state(leader, "router-n1") >= TaskState.READY)
        await asyncio.sleep(0.2)
        assert state(leader, "router-n1") is TaskState.READY  # n2 would drop its packets
        assert leader.dispatcher.feeds().router.pending() == {"web"}
        slow.ready.set()
        await eventually("the router serves the route", lambda: not leader.dispatcher.feeds().router.pending())

        errors = (RouteError("web", "refused"),)
        proxy.report(draining=("t1",), errors=errors)
        await eventually("the error is stored", lambda: leader.store.node("n1").route_errors == errors)
        await leader.change(lambda tx: tx.update(_wanted(tx.task("t1"), TaskState.SHUTDOWN)))
        await eventually("the router has no server", lambda: not proxy.states[-1].services[0].servers)
        await asyncio.sleep(0.2)
        assert state(leader, "t1") is TaskState.RUNNING
        proxy.report(draining=())
        await eventually("the server has stopped", lambda: state(leader, "t1") is TaskState.SHUTDOWN)

        await leader.change(lambda tx: tx.update(_wanted(tx.task("router-n1"), TaskState.SHUTDOWN)))
        await eventually("the error is gone with the router", lambda: not leader.store.node("n1").route_errors)
        assert not other.states


async def test_task_starts_after_its_address_is_applied_on_the_other_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(acks, "LIMIT", 600 * SECOND)
    executor, slow = FakeExecutor("vm1"), SlowNetworks()
    network = Network("back", spec=NetworkSpec("back"), vni=4096, subnets=(Subnet("10.0.1.0/24", "10.0.1.1"),))
    addresses = (NetworkAddress("back", "10.0.1.2/24"),)
    async with (
        leading() as leader,
        real_agent(leader, "n1", executor),
        real_agent(leader, "n2", FakeExecutor("vm2"), slow),
    ):
        await eventually("both nodes have a session", lambda: len(leader.dispatcher.sessions) == 2)
        await leader.change(lambda tx: tx.create(network))
        await leader.put(make_service(), replace(make_task("first", "n2"), addresses=addresses))
        await eventually("the first task runs", lambda: state(leader, "first") is TaskState.RUNNING)
        slow.ready.clear()
        await leader.put(replace(make_task("second", "n1"), addresses=(NetworkAddress("back", "10.0.1.3/24"),)))
        await eventually("the second task is ready", lambda: state(leader, "second") is TaskState.READY)
        await leader.put(make_task("without-networks", "n1"))
        await eventually("the next task runs", lambda: state(leader, "without-networks") is TaskState.RUNNING)
        assert state(leader, "second") is TaskState.READY
        slow.ready.set()
        await eventually("the second task runs", lambda: state(leader, "second") is TaskState.RUNNING)


async def test_LOG_01_tail_returns_the_last_lines_of_a_task() -> None:
    executor = FakeExecutor("vm1")
    async with leading() as leader, real_agent(leader, "n1", executor):
        await leader.put(make_service(), make_task("a", "n1"))
        await eventually("task a runs", lambda: state(leader, "a") is TaskState.RUNNING)
        executor.containers["a"].lines += [
            LogLine("web", "n1", "a", stamp, False, b"%d\n" % stamp) for stamp in range(2000)
        ]
        lines = [line async for batch in leader.logs.logs(["web"], [], LogOptions(tail=1500)) for line in batch]
        assert [int(line.data) for line in lines] == list(range(500, 2000))


async def test_agent_follows_a_new_leader_although_the_old_one_keeps_its_session(monkeypatch) -> None:
    monkeypatch.setattr(AgentTiming, "standby_interval", 0.3)
    executor = FakeExecutor("vm1")
    async with leading() as old, leading(peer=old) as new:
        await new.resign()
        old.members += new.members
        async with real_agent(old, "n1", executor) as agent:
            await eventually("the agent has a standby session", lambda: new.dispatcher._standbys._turns)
            node = old.node("n1")
            new.apply(lambda tx: tx.update(replace(node, meta=tx.node("n1").meta)))
            new.consensus.leadership = replace(new.consensus.leadership, is_leader=True)
            new.begin()
            await new.put(make_service(), make_task("a", "n1"))
            await eventually("task a runs", lambda: state(new, "a") is TaskState.RUNNING)
            assert agent.managers[0] == new.addr
            await eventually("the old session has ended", lambda: not old.dispatcher.sessions)


def _backends(leader: Leader) -> list[str]:
    table = IngressTable(leader.store, 1)
    return [backend.address for port in table.state().ports for backend in port.backends]


def _session(leader: Leader) -> str:
    session = leader.dispatcher.sessions.get("n1")
    return session.id if session is not None else ""


def _wanted(task: Task | None, desired: TaskState) -> Task:
    assert task is not None
    return replace(task, desired_state=desired)
