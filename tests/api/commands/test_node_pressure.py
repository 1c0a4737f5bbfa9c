"""What commands show of a node that lacks disk space, inodes or memory, and of rejected tasks."""

from dataclasses import replace

from core.model import Shortage, TaskState
from manager.orchestrator import replicated
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster


async def test_commands_show_the_pressure(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await cluster.add_node("w1")
    await cluster.run("web", replicas=2)
    worker = next(node for node in cluster.nodes.values() if node.description.hostname == "w1")
    description = replace(worker.description, shortages=(Shortage.DISK, Shortage.MEMORY))
    await cluster.write(lambda tx: tx.change(tx.node(worker.id), description=description))
    text = "lacks disk space and memory, so it gets new tasks last"
    assert text in (await pyswarm.run("status")).stdout
    assert text in (await pyswarm("service", "explain", "web")).stdout
    inspected = await pyswarm("node", "inspect", "--pretty", "w1")
    assert "Pressure:\t\tdisk, memory (gets new tasks last)\n" in inspected.stdout


async def test_service_ps_mentions_the_wait_of_a_rejected_task(
    pyswarm: PyswarmCli, cluster: MemoryCluster, monkeypatch
):
    monkeypatch.setattr(replicated, "restart", lambda *arguments: None)  # this cluster would skip the backoff
    await cluster.run("web")
    assert not (await pyswarm("service", "ps", "web")).stderr
    (task,) = cluster.store.tasks()
    status = replace(task.status, state=TaskState.REJECTED)
    await cluster.write(lambda tx: tx.change(task, status=status))
    assert "web: a rejected task waits for its next try" in (await pyswarm("service", "ps", "web")).stderr
