"""`node rm --drain`. The command runs in this process, so that `Hosts` can take the place of SSH."""

import asyncio
from dataclasses import replace
from pathlib import Path
from subprocess import CompletedProcess
from types import SimpleNamespace

import pytest

from core.model import Availability, Node, NodeState, Role, TaskState, Volume
from pyswarm.cli.node import logins
from pyswarm.client import retry
from pyswarm.client.errors import OperationFailed
from pyswarm.client.ssh.address import SshAddress
from tests.support.commands import pyswarm_here
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.memory.volume_agents import VolumeAgents


class Hosts(VolumeAgents):
    """SSH reaches each node that is up, by its hostname or its address."""

    def __init__(self, cluster: MemoryCluster, socket_path: Path) -> None:
        super().__init__(cluster)
        self._socket_path = socket_path
        self._loop = asyncio.get_running_loop()
        self.left: list[Node] = []
        """The nodes as they were stored when they left."""

    def log_in(self, address: SshAddress, ask_password: object) -> SimpleNamespace:
        nodes = (node for node in self.cluster.nodes.values() if node.status.state is NodeState.READY)
        node = next((node for node in nodes if address.host in (node.description.hostname, node.status.addr)), None)
        if node is None:
            raise OperationFailed(f"{address.host}: no route to host")

        def run(*command: str) -> CompletedProcess[str]:
            assert command == ("leave",)
            asyncio.run_coroutine_threadsafe(self._leave(node.description.hostname), self._loop).result()
            return CompletedProcess(command, 0, "", "")

        shell = SimpleNamespace(swarm=lambda: {"LocalNodeState": "active"}, pyswarm=lambda *words: words, run=run)
        return SimpleNamespace(address=address, shell=shell, node_id=lambda: node.id, close=lambda: None)

    async def remove(self, arguments: str) -> Result:
        """Run the command while the agents follow their orders."""
        line = f"--host unix://{self._socket_path} node rm --drain {arguments}"
        command = asyncio.create_task(asyncio.to_thread(pyswarm_here.pyswarm, line))
        while not command.done():
            await self.follow_orders()
            await asyncio.wait([command], timeout=0.03)
        return command.result()

    async def _leave(self, hostname: str) -> None:
        self.left.append(self[hostname])
        await self.set_state(hostname, NodeState.DOWN)


@pytest.fixture
async def hosts(cluster: MemoryCluster, pyswarm: PyswarmCli, socket_path: Path, monkeypatch) -> Hosts:
    """A cluster in which the service db has the pinned volume `data` on w1. w2 is empty."""
    hosts = Hosts(cluster, socket_path)
    monkeypatch.setattr(logins, "NodeHost", hosts.log_in)
    monkeypatch.setattr(retry, "_CHECK_INTERVAL", 0.02)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(socket_path.parent))
    spec = replace(cluster.cluster.spec, volume_placement="pin")
    await cluster.write(lambda tx: tx.update(replace(cluster.cluster, spec=spec)))
    await hosts.add("w1")
    flags = ("--name", "db", "--mount", "src=data,dst=/data", "--constraint", "node.role==worker")
    await pyswarm("service", "create", "--detach", "--no-resolve-image", *flags, "busybox")
    await hosts.add("w2")
    await hosts.follow_orders()
    return hosts


async def test_tasks_and_volumes_move_before_the_node_leaves(hosts: Hosts, cluster: MemoryCluster):
    removed = await hosts.remove("w1")
    assert (removed.exit, removed.lines[-1:]) == (0, ["w1"]), removed.stderr
    (left,) = hosts.left
    assert (left.spec.availability, left.id in cluster.nodes) == (Availability.DRAIN, False)
    running = [task.node_id for task in cluster.tasks.values() if task.status.state is TaskState.RUNNING]
    assert running == [cluster.store.named(Volume, "data").node_id] == [hosts["w2"].id]


@pytest.mark.parametrize("state", [NodeState.READY, NodeState.DOWN])
async def test_manager_is_demoted_first_and_needs_no_login_if_it_is_down(hosts: Hosts, cluster: MemoryCluster, state):
    manager = await cluster.add_node("m2", Role.MANAGER)
    await cluster.add_node("m3", Role.MANAGER)
    await hosts.set_state("m2", state)
    removed = await hosts.remove("m2")
    assert (removed.exit, manager.id in cluster.nodes) == (0, False), removed.stderr
    assert [node.role for node in hosts.left] == [Role.WORKER] * (state is NodeState.READY)


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("--ssh root@w2 w1", "w2 is not the node w1"),
        ("--ssh root@other w1", "no route to host"),
        ("--ssh root@w1 w1 w2", "--ssh needs --drain, and one node"),
        ("self", "run it through another manager"),
    ],
)
async def test_refusal_changes_no_node(hosts: Hosts, cluster: MemoryCluster, arguments, error):
    before = {key: node.spec for key, node in cluster.nodes.items()}
    refused = await hosts.remove(arguments)
    assert (refused.exit != 0, error in refused.stderr) == (True, True), refused.stderr
    assert ({key: node.spec for key, node in cluster.nodes.items()}, hosts.left) == (before, [])
