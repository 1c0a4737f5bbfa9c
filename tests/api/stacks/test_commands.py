"""`stack logs`, `stack explain` and `stack rm`."""

import asyncio

import aiohttp

from core.model import LogLine
from pyswarm.client.deployment.removal import left_on_lost_nodes
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import START, MemoryCluster
from tests.support.waiting import eventually


async def deploy(pyswarm: PyswarmCli, services: str) -> None:
    await pyswarm("stack", "deploy", "--detach", "--resolve-image=never", "-c", "-", "shop", stdin=services)


async def test_logs_show_all_services_of_the_stack(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await deploy(pyswarm, "services: {web: {image: nginx}, shell: {image: busybox, tty: true}}")
    await cluster.run("other")
    tasks = {task.service_name: task for task in cluster.store.tasks()}
    cluster.lines = [
        LogLine(task.service_id, task.node_id, task.id, START, False, f"{name} is up\n".encode())
        for name, task in tasks.items()
    ]
    shown = await pyswarm("stack", "logs", "--no-task-ids", "--tail", "5", "--since", "7", "shop")
    assert sorted(shown.lines) == ["shop_shell.1@vm | shop_shell is up", "shop_web.1@vm | shop_web is up"]
    assert cluster.log_options is not None
    assert (cluster.log_options.tail, cluster.log_options.since) == (5, 7 * 10**9)
    assert cluster.log_options.tail_by_replica
    await pyswarm("service", "logs", "--tail", "5", "shop_web")
    assert not cluster.log_options.tail_by_replica
    missing = await pyswarm.run("stack", "logs", "nothing")
    assert (missing.exit, missing.stderr) == (1, "nothing found in stack: nothing\n")


async def test_logs_request_fails_if_no_service_matches(session: aiohttp.ClientSession, cluster: MemoryCluster):
    async with session.get('http://host/pyswarm/services/logs?stdout=1&filters={"name":["web"]}') as response:
        assert (response.status, await response.json()) == (404, {"message": "no service matches the filters"})


async def test_explain_shows_the_problem_and_the_remedy(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await deploy(
        pyswarm,
        """
services:
  fine: {image: nginx}
  picky: {image: nginx, deploy: {placement: {constraints: [node.labels.disk==ssd]}}}
  web: {image: nginx, depends_on: [db]}
  db: {image: mariadb, deploy: {replicas: 0}}
""",
    )
    shown = (await pyswarm("stack", "explain", "shop")).stdout
    assert "shop_picky: 1 of 1 task of shop_picky waits for a node: no suitable node (" in shown
    assert "    vm: label disk is not set, but the constraint requires disk=ssd: pyswarm node update " in shown
    assert (
        "waits for service shop_db to start: shop_db has 0 replicas, so run pyswarm service scale shop_db=1\n" in shown
    )
    assert "shop_fine" not in shown
    await pyswarm("service", "scale", "--detach", "shop_db=1")
    await pyswarm("node", "update", "--label-add", "disk=ssd", "vm")
    assert (await pyswarm("stack", "explain", "shop")).stdout == "all services of shop run as specified\n"


async def test_rm_waits_until_all_tasks_have_stopped(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await deploy(pyswarm, "services: {web: {image: nginx}}")
    cluster.agents.stops_tasks = False
    removal = asyncio.create_task(pyswarm.run("stack", "rm", "shop"))
    await eventually("the service is removed", lambda: not cluster.services)
    await asyncio.wait([removal], timeout=1)
    assert cluster.tasks
    assert not removal.done()
    cluster.agents.stops_tasks = True
    await cluster.run("other")
    assert (await removal).exit == 0
    assert [task.service_name for task in cluster.tasks.values()] == ["other"]


def test_remaining_tasks_are_counted_only_if_all_are_on_lost_nodes():
    nodes = [
        {"ID": name, "Description": {"Hostname": name}, "Status": {"State": state}}
        for name, state in (("n1", "ready"), ("n2", "down"))
    ]
    assert left_on_lost_nodes([{"NodeID": "n2"}, {"NodeID": "n2"}], nodes) == {"n2": 2}
    assert left_on_lost_nodes([{"NodeID": "n2"}, {"NodeID": "n1"}], nodes) == {}
