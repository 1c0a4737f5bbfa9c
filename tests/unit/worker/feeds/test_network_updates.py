"""The agent applies network updates in order and acknowledges them."""

import asyncio
from dataclasses import replace
from functools import reduce

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core import codec
from core.model import (
    NetworkAck,
    NetworkAddress,
    NetworkChange,
    NetworkError,
    NetworkPeer,
    NetworkSettings,
    NetworkUpdate,
    TaskState,
)
from core.model.status import NodeReport, ReportCode
from tests.support.data.tasks import make_task
from worker.feeds.networks import joined
from worker.network.state import merged


class SlowNetworks:
    """Applies an update only when the test allows it. `failures` is the number of attempts that fail first."""

    def __init__(self, failures=0):
        self.applied = []
        self.allowed = asyncio.Semaphore(0)
        self.failures = failures
        self.features = ("overlay",)
        self.known = self.problems = self.host_subnets = self.host_routes = ()
        self.far_nodes = {}
        self.encryption_problem = ""

    async def apply(self, update):
        await self.allowed.acquire()
        if self.failures:
            self.failures -= 1
            raise OSError("no memory")
        self.applied.append(update)
        return NetworkAck(update.version, (NetworkError("network-1", "no VXLAN"),))

    async def attachments(self, task):
        return ()

    def allow(self, count=100):
        for _ in range(count):
            self.allowed.release()


def acks(session):
    return [codec.decode(NetworkAck, item.network_ack) for item in session.received if item.HasField("network_ack")]


@pytest.fixture
async def session_of(cluster, start_agent):
    async def connect(networks):
        agent = start_agent(networks=networks)
        session = await cluster.managers["m1:2377"].session()
        session.welcome()
        return agent, session

    return connect


async def test_updates_are_applied_in_order_and_acknowledged(session_of):
    networks = SlowNetworks()
    _, session = await session_of(networks)
    for version in (7, 8):
        session.networks(NetworkUpdate(version))
        networks.allow(1)
        await session.until(lambda session, version=version: acks(session) and acks(session)[-1].version == version)
    assert [update.version for update in networks.applied] == [7, 8]
    assert acks(session)[-1].errors == (NetworkError("network-1", "no VXLAN"),)


async def test_complete_update_replaces_the_waiting_updates(session_of):
    networks = SlowNetworks()
    _, session = await session_of(networks)
    for update in (NetworkUpdate(5), NetworkUpdate(6), NetworkUpdate(1, complete=True), NetworkUpdate(2)):
        session.networks(update)
        await asyncio.sleep(0.01)
    networks.allow()
    await session.until(lambda session: acks(session) and acks(session)[-1].version == 2)
    assert networks.applied == [NetworkUpdate(5), NetworkUpdate(2, complete=True)]


async def test_parts_of_an_update_are_applied_together(session_of):
    networks = SlowNetworks()
    _, session = await session_of(networks)
    first, second = (NetworkChange("network-1", peers=(NetworkPeer(task_id=name),)) for name in "ab")
    session.networks(NetworkUpdate(3, complete=True, changes=(first,), more=True))
    session.networks(NetworkUpdate(3, changes=(second,), removed=("network-2",)))
    networks.allow()
    await session.until(acks)
    assert networks.applied == [NetworkUpdate(3, True, (first, second), ("network-2",))]


async def test_node_that_is_behind_does_not_set_up_removed_networks(session_of):
    networks = SlowNetworks()
    _, session = await session_of(networks)
    for number in range(100):
        change = NetworkChange(f"network-{number}", NetworkSettings())
        session.networks(NetworkUpdate(number, changes=(change,), removed=(f"network-{number - 1}",)))
        await asyncio.sleep(0.01)
    networks.allow()
    await session.until(lambda session: acks(session) and acks(session)[-1].version == 99)
    built = [change.network_id for update in networks.applied for change in update.changes]
    assert built == ["network-0", "network-99"]
    assert "network-0" in networks.applied[1].removed


NETWORK_IDS, TASK_IDS = st.sampled_from("abc"), st.sampled_from("xyz")
CHANGES = st.builds(
    NetworkChange,
    NETWORK_IDS,
    settings=st.none() | st.builds(NetworkSettings, vni=st.integers(1, 3)),
    peers=st.tuples(st.builds(NetworkPeer, TASK_IDS, serving=st.booleans())),
    removed_peers=st.lists(TASK_IDS, max_size=1).map(tuple),
)
UPDATES = st.builds(
    NetworkUpdate,
    changes=st.lists(CHANGES, max_size=3).map(tuple),
    removed=st.lists(NETWORK_IDS, max_size=2).map(tuple),
)


@given(UPDATES, st.lists(UPDATES, min_size=1, max_size=5), st.booleans())
def test_joined_updates_have_the_same_result_as_single_updates(start, updates, is_complete):
    networks = merged({}, start)
    updates[0] = replace(updates[0], complete=is_complete)
    assert merged(networks, joined(updates)) == reduce(merged, updates, networks)


async def test_failed_update_is_retried_together_with_the_next_one(session_of):
    networks = SlowNetworks(failures=2)
    _, session = await session_of(networks)
    changes = NetworkChange("network-1"), NetworkChange("network-2")
    for version, change in enumerate(changes, 1):
        session.networks(NetworkUpdate(version, changes=(change,)))
        await asyncio.sleep(0.01)
    networks.allow()
    await session.until(acks)
    assert networks.applied == [NetworkUpdate(2, changes=changes)]


async def test_failed_update_is_skipped_if_a_complete_one_has_arrived(session_of):
    networks = SlowNetworks(failures=1)
    _, session = await session_of(networks)
    session.networks(NetworkUpdate(9))
    networks.allow()
    await asyncio.sleep(0.01)
    session.networks(NetworkUpdate(1, complete=True))
    await session.until(acks)
    assert networks.applied == [NetworkUpdate(1, complete=True)]


async def test_repaired_network_is_reported(session_of):
    networks = SlowNetworks()
    agent, session = await session_of(networks)
    agent.networks_changed(NetworkAck())
    session.networks(NetworkUpdate(4))
    networks.allow()
    await session.until(acks)
    agent.networks_changed(NetworkAck())
    await session.until(lambda session: len(acks(session)) == 2)
    assert acks(session)[-1] == NetworkAck(4)


async def test_task_in_a_network_starts_when_the_leader_allows_it(cluster, start_agent):
    start_agent()
    session = await cluster.managers["m1:2377"].session()
    session.welcome()
    session.complete(make_task(addresses=(NetworkAddress("network-1", "10.0.1.5/24"),)))
    await session.until(lambda session: session.statuses().get("task-1", make_task().status).state == TaskState.READY)
    await asyncio.sleep(10)
    assert session.statuses()["task-1"].state == TaskState.READY
    session.incremental(connected=["task-1"])
    await session.until(lambda session: session.statuses()["task-1"].state == TaskState.RUNNING)


async def test_new_network_problem_is_sent_to_the_managers(cluster, session_of):
    networks = SlowNetworks()
    _, session = await session_of(networks)
    assert list(session.received[0].register.description.network_features) == ["overlay"]
    networks.problems = (NodeReport(ReportCode.HOST, "the kernel has no VXLAN"),)
    again = await cluster.managers["m1:2377"].session()
    assert list(again.received[0].register.description.network_problems) == ["the kernel has no VXLAN"]
