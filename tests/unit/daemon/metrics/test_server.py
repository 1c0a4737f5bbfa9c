"""The Prometheus endpoint of a worker and of a manager."""

import os
import socket
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition, Unavailable
from core.model import ContainerStatus, TaskState, TaskStatus
from core.model.router_messages import RouterTraffic, RouteTraffic
from manager.routing.traffic import TrafficTable
from pyswarm.daemon.metrics.server import MetricsServer
from pyswarm.daemon.node_api import InitRequest
from tests.support.data.tasks import make_task
from tests.support.fakes.fake_node import FakeNode
from tests.support.fakes.kernel_files import CONTAINER, PID, write_v2
from tests.support.memory.route_world import SHOP, RouteWorld
from tests.support.metrics import observed, scrape, shown
from tests.support.ports import free_port
from worker.usage.meter import Meter
from worker.usage.reader import CounterReader

CADVISOR = """
    container_cpu_cfs_periods_total container_cpu_cfs_throttled_periods_total container_cpu_cfs_throttled_seconds_total
    container_cpu_system_seconds_total container_cpu_usage_seconds_total container_cpu_user_seconds_total
    container_fs_reads_bytes_total container_fs_writes_bytes_total container_last_seen container_memory_cache
    container_memory_rss container_memory_usage_bytes container_memory_working_set_bytes
    container_network_receive_bytes_total container_network_receive_errors_total
    container_network_transmit_bytes_total container_network_transmit_errors_total
    container_spec_memory_limit_bytes container_start_time_seconds machine_cpu_cores machine_memory_bytes
"""
INFO = f'swarm_node_info{{node_name="{socket.gethostname()}"}}'


async def test_worker_exports_whether_it_is_connected_and_how_many_tasks_ended_early() -> None:
    assert await shown(observed(early_ends={"web": 3}, kills={"jobs": 2}, evictions={"pool": 1})) == {
        INFO: 1,
        "swarm_agent_connected": 1,
        "swarm_agent_blocked_peers": 0,
        'swarm_agent_early_task_ends_total{service_name="web"}': 3,
        'swarm_agent_killed_tasks_total{service_name="jobs"}': 2,
        'swarm_agent_memory_evictions_total{service_name="pool"}': 1,
        "swarm_node_manager": 0,
    }


async def test_node_exports_its_repairs() -> None:
    found = await shown(observed(repairs={"nftables": 2}))
    assert found['swarm_agent_network_repairs_total{part="nftables"}'] == 2


async def test_each_manager_exports_totals_and_only_a_confirmed_leader_those_of_services_and_nodes() -> None:
    node = FakeNode()
    await node.init(InitRequest())
    cluster = node.cluster
    await cluster.run("web", 2)
    manager = SimpleNamespace(is_leader=False, store=cluster.store, control=cluster.control)
    manager.traffic = TrafficTable(cluster.store)
    totals = {
        INFO: 1,
        "swarm_agent_connected": 0,
        "swarm_agent_blocked_peers": 0,
        "swarm_node_manager": 1,
        "swarm_manager_leader": 0,
        "swarm_raft_applied_index": cluster.store.index,
        "swarm_manager_services_total": 1,
        "swarm_manager_secrets_total": 0,
        "swarm_manager_configs_total": 0,
        'swarm_manager_nodes{state="ready"}': 1,
        'swarm_manager_tasks_total{state="running"}': 2,
    }
    assert await shown(observed(manager=manager, connected=False)) == totals

    manager.is_leader, totals["swarm_manager_leader"] = True, 1
    (node_id,), web = cluster.nodes, '{mode="replicated",service_name="web",stack=""}'
    assert await shown(observed(manager=manager, connected=False)) == totals | {
        f'swarm_node_up{{node_id="{node_id}",node_name="vm"}}': 1,
        f"swarm_service_replicas_desired{web}": 2,
        f"swarm_service_replicas_running{web}": 2,
        f"swarm_service_replicas_pending{web}": 0,
        f"swarm_service_replicas_completed{web}": 0,
        f"swarm_service_update_paused{web}": 0,
        f"swarm_service_stopped{web}": 0,
    }

    cluster.error = Unavailable("no quorum")
    assert await shown(observed(manager=manager, connected=False)) == totals


async def test_former_leader_keeps_the_counters_of_routes_and_only_the_leader_says_whether_they_answer() -> None:
    world = RouteWorld()
    await world.start()
    await world.add_certificate(SHOP.host, not_after=2**62)
    manager = SimpleNamespace(is_leader=True, store=world.store, control=world.control)
    manager.traffic = TrafficTable(world.store)

    async def of_route() -> dict[str, float]:
        labels, found = '{route="shop.test/",service_name="web",stack=""}', await shown(observed(manager=manager))
        return {name.removesuffix(labels).removeprefix("swarm_route_"): found[name] for name in found if labels in name}

    names = ("requests", "client_errors", "server_errors", "failed_connections", "response_seconds")
    assert await of_route() == {f"{name}_total": 0 for name in names} | {"up": 1, "maintenance": 0}
    manager.traffic.add("id-w1", RouterTraffic((RouteTraffic("web", SHOP.key, False, 10, 1, 2, 3, SECOND // 2),)), 0)
    counters = {f"{name}_total": value for name, value in zip(names, (10, 1, 2, 3, 5), strict=True)}
    await world.add_certificate(SHOP.host, chain=b"")
    assert await of_route() == counters | {"up": 0, "maintenance": 0}
    manager.is_leader = False
    assert await of_route() == counters


def container_of(task_id: str, state: TaskState, started_at: int = 0) -> Any:
    """Return a fake of the object with which a node runs a task. All tasks have the same container."""
    status = TaskStatus(state=state, started_at=started_at, container=ContainerStatus(container_id=CONTAINER, pid=PID))
    controller = SimpleNamespace(observed=SimpleNamespace(container=None))
    return SimpleNamespace(task=make_task(task_id, state=state), status=status, controller=controller)


async def test_metrics_of_containers_have_the_names_and_labels_of_cadvisor(tmp_path: Path) -> None:
    write_v2(tmp_path)
    running = container_of("task-1", TaskState.RUNNING, started_at=7 * SECOND)
    pending = container_of("task-2", TaskState.STARTING)
    meter = Meter(lambda: [running, pending], CounterReader(tmp_path, tmp_path))
    lines = await scrape(observed(meter=meter))
    swarm = "container_label_com_docker_swarm_"
    labels = (
        f'{{container_label_com_docker_stack_namespace="",{swarm}node_id="node-1",'
        f'{swarm}service_id="service-1",{swarm}service_name="web",{swarm}task_id="task-1",'
        f'{swarm}task_name="web.1.task-1",id="/docker/{CONTAINER}",image="busybox",name="web.1.task-1"'
    )
    assert f"container_cpu_usage_seconds_total{labels}}} 0.517694" in lines
    assert f"container_memory_working_set_bytes{labels}}} 1.1014912e+07" in lines
    assert f"container_start_time_seconds{labels}}} 7.0" in lines
    assert sum(line.startswith("container_start_time_seconds{") for line in lines) == 1
    assert sum(line.startswith("container_last_seen{") for line in lines) == 2
    received = f"container_network_receive_bytes_total{labels}}}".replace(",name=", ',interface="eth0",name=')
    assert f"{received} 1.252e+06" in lines
    names = {line.partition("{")[0].partition(" ")[0] for line in lines if not line.startswith("#")}
    assert names >= set(CADVISOR.split())
    assert any(line.startswith('container_cpu_usage_seconds_total{id="/"} ') for line in lines)


async def test_port_in_use_is_reported() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        server = MetricsServer(f"127.0.0.1:{port}", observed())
        with pytest.raises(
            FailedPrecondition, match=rf"metrics on 127.0.0.1:{port}: .*process {os.getpid()}.*--metrics-addr"
        ):
            await server.start()
        await server.stop()


def listening_sockets() -> set[str]:
    """Return the inodes of the TCP sockets on which this process listens."""
    own = {os.readlink(entry) for entry in Path("/proc/self/fd").iterdir() if entry.is_socket()}
    rows = [line.split() for line in Path("/proc/self/net/tcp").read_text().splitlines()]
    return {row[9] for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in own}


async def test_empty_address_opens_no_port() -> None:
    before = listening_sockets()
    for address, opened in (("", 0), (f"127.0.0.1:{free_port()}", 1)):
        server = MetricsServer(address, observed())
        await server.start()
        assert len(listening_sockets() - before) == opened
        await server.stop()
