"""What commands show of a node that lacks disk space, inodes or memory."""

from dataclasses import replace

from core.model import Shortage
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster


async def test_commands_show_the_pressure(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await cluster.add_node("w1")
    await cluster.run("web", replicas=2)
    worker = next(node for node in cluster.nodes.values() if node.description.hostname == "w1")
    description = replace(worker.description, shortages=(Shortage.DISK, Shortage.MEMORY))
    await cluster.write(lambda tx: tx.change(tx.node(worker.id), description=description))
    text = "lacks disk space and memory, so it gets new tasks last"
    assert text in (await pyswarm("status", check=False)).stdout
    assert text in (await pyswarm("service", "explain", "web")).stdout
    inspected = await pyswarm("node", "inspect", "--pretty", "w1")
    assert "Pressure:\t\tdisk, memory (gets new tasks last)\n" in inspected.stdout
