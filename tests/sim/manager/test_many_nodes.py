"""Many nodes with slow managers, in simulated time. Overload may cause delays, but no node
may be marked as down, and no task may be replaced.

The managers are slow: they register 500 nodes in the time in which usual managers register 2,000 nodes.
`SIM_NODES=2000` simulates more nodes, and needs more CPU time.
"""

import asyncio
import logging
import os
from collections.abc import Iterator
from dataclasses import astuple

import pytest
import structlog

from core.errors import Unavailable
from core.model import Task, TaskState
from core.timing import timing
from manager.state.store import Commit
from tests.support.fakes.programs import ProgramLoop
from tests.support.memory.large_cluster import ADDRESSES, SETTLE_LIMIT, Costs, Disturbances, LargeCluster, settle

pytestmark = pytest.mark.slow
NODES = int(os.environ.get("SIM_NODES", "500"))
SLOW = Costs(connection=2 / NODES, registration=8 / NODES, message=0.4 / NODES, entry=0.008, byte=8e-7)


async def lose_leader_and_all_daemons(nodes: int) -> None:
    cluster = LargeCluster(nodes, SLOW)
    await cluster.bootstrap()
    disturbances = Disturbances(cluster)
    cluster.elect(ADDRESSES[0])
    cluster.start_agents()
    await cluster.create_service("first", nodes)
    await settle(cluster, disturbances)
    disturbances.services_complete = True

    cluster.elect(ADDRESSES[1])
    await settle(cluster, disturbances)

    await asyncio.sleep(timing(nodes).agent.standby_interval + 10)  # all standby sessions are opened
    index = cluster.store.index
    cluster.managers[ADDRESSES[1]].program.compute(SETTLE_LIMIT)  # the leader hangs, and its connections stay open
    cluster.elect(ADDRESSES[0])
    await settle(cluster, disturbances)
    assert cluster.store.index == index, "the nodes must stay ready"

    cluster.elect("")
    await cluster.stop_agents()
    await asyncio.sleep(SETTLE_LIMIT)
    cluster.elect(ADDRESSES[2])
    cluster.start_agents()
    await settle(cluster, disturbances)

    disturbances.services_complete = False
    await cluster.create_service("second", nodes)
    await settle(cluster, disturbances)
    # The first service was created while nodes were still connecting, so only the second one must be on all nodes.
    assert {task.node_id for task in cluster.store.tasks() if task.service_id == "second"} == set(cluster.node_ids)
    await cluster.stop_agents()


async def lose_all_containers(nodes: int, interval: float) -> int:
    """Simulate a power cut, and wait until all tasks run again. Return the number of sessions at the first failure."""
    cluster = LargeCluster(nodes, Costs(*(cost / 2 for cost in astuple(SLOW))))
    await cluster.bootstrap()
    cluster.elect(ADDRESSES[0])
    cluster.start_agents()
    await settle(cluster, Disturbances(cluster))
    await cluster.create_service("first", nodes)
    await settle(cluster, Disturbances(cluster))
    cluster.elect("")
    await cluster.stop_agents()
    cluster.remove_containers()
    cluster.elect(ADDRESSES[1])
    cluster.start_agents(interval)
    sessions_at_failures = []

    def observe(commit: Commit) -> None:
        tasks = [event.object for event in commit.events if isinstance(event.object, Task)]
        if any(task.status.state is TaskState.FAILED for task in tasks):
            sessions_at_failures.append(len(cluster.managers[ADDRESSES[1]].dispatcher.sessions))

    cluster.store.watch(observe)
    await asyncio.sleep(60)
    assert cluster.is_complete()
    await cluster.stop_agents()
    return sessions_at_failures[0]


async def break_connections() -> None:
    """Break every fifth session. From 1,000 nodes on, the pause before a new session can last two heartbeat periods."""
    cluster = LargeCluster(max(NODES, 1_000), Costs(*(cost / 8 for cost in astuple(SLOW))))
    await cluster.bootstrap()
    disturbances = Disturbances(cluster)
    cluster.elect(ADDRESSES[0])
    cluster.start_agents()
    await settle(cluster, disturbances)
    for session in list(cluster.managers[ADDRESSES[0]].dispatcher.sessions.values())[::5]:
        session.close(Unavailable("the connection was reset"))
        await asyncio.sleep(0.02)
    await settle(cluster, disturbances)
    await cluster.stop_agents()


@pytest.fixture
def no_logs() -> Iterator[None]:
    """Drop log messages, which would need much of the test's CPU time."""
    before = structlog.get_config()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    yield
    structlog.configure(**before)


@pytest.mark.timeout(900)
@pytest.mark.usefixtures("no_logs")
@pytest.mark.parametrize("nodes", [5, pytest.param(NODES, marks=pytest.mark.release)])
def test_no_node_is_down_and_no_task_moves_when_the_leader_changes_and_when_all_daemons_restart(nodes: int) -> None:
    with asyncio.Runner(loop_factory=ProgramLoop) as runner:
        runner.run(lose_leader_and_all_daemons(nodes))


@pytest.mark.timeout(900)
@pytest.mark.usefixtures("no_logs")
@pytest.mark.parametrize(("nodes", "interval"), [(5, 0.025), pytest.param(NODES, 6 / NODES, marks=pytest.mark.release)])
def test_nodes_connect_before_lost_tasks_are_replaced_after_a_power_cut(nodes: int, interval: float) -> None:
    with asyncio.Runner(loop_factory=ProgramLoop) as runner:
        assert runner.run(lose_all_containers(nodes, interval)) == nodes


@pytest.mark.timeout(900)
@pytest.mark.usefixtures("no_logs")
@pytest.mark.release
def test_node_whose_connection_breaks_returns_before_it_is_marked_as_down() -> None:
    with asyncio.Runner(loop_factory=ProgramLoop) as runner:
        runner.run(break_connections())
