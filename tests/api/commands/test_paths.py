"""What `service history` and `stack rm` say about folders with a home."""

import json
from dataclasses import replace

from core.model import NodeState, NodeStatus
from core.settings.labels import STACK
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.waiting import eventually


async def test_history_and_stack_rm_name_the_home(pyswarm: PyswarmCli, cluster: MemoryCluster):
    home = await cluster.add_node("w1")
    await cluster.add_node("w2")
    await pyswarm("path", "adopt", "/srv/other", "--node", "w2")
    await pyswarm("path", "adopt", "/srv/data", "--node", "w2")
    flags = ("--name", "shop_db", "--label", f"{STACK}=shop", "--mount", "type=bind,source=/srv/data,target=/data")
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--replicas", "0", *flags, "busybox")
    await pyswarm("path", "adopt", "/srv/data", "--node", "w1")
    await pyswarm("service", "scale", "-d", "shop_db=1")
    await eventually("the task is on w1", lambda: list(cluster.store.tasks_of_node(home.id)))
    await cluster.write(lambda tx: tx.update(replace(tx.node(home.id), status=NodeStatus(NodeState.DOWN))))
    found = json.loads((await pyswarm("service", "history", "--since", "1", "--format", "json", "shop_db")).stdout)
    assert [event["Details"] for event in found["Events"] if event["Event"] in ("folder", "waiting")] == [
        "/srv/data was adopted on w1",
        "shop_db.1 on w1: the node is down, and has the data of /srv/data",
    ]
    removed = await pyswarm("stack", "rm", "-d", "shop")
    assert removed.stderr == "Folder /srv/data stays on w1, and the next deployment uses it there\n"
