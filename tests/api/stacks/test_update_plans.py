"""What commands show of the leader's plan for a release, and of the reasons for its stops."""

import json
import re

import pytest

from core.model import TaskState, TaskStatus
from manager.scheduler.memory import MemoryUse
from pyswarm.client.texts.plans import plan_lines
from tests.api.stacks.shop import outages
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import HOUR, MemoryCluster

pytestmark = pytest.mark.usefixtures("cluster")
SHOP = """
services:
  db: {image: "db:%s", expose: [5432], volumes: [data:/data]}
  web: {image: "web:%s", expose: [80], depends_on: [db]}
volumes: {data: {}}
"""
LINES = [
    "shop_db: stop-first, because volume shop_data allows one writer (pyswarm.volume.sharing); waits for its image "
    "before the stop",
    "shop_web: stop-first, because it has one replica (two replicas or `order: start-first` give a switch); waits for "
    "shop_db, its image before the stop",
]
AUTOSCALED = {"pyswarm.autoscale": "1-2", "pyswarm.autoscale.cpu": "1"}
"""With these labels, one replica may run twice although the file has no order."""


def methods(result: Result) -> list[str]:
    return [line for line in result.stdout.splitlines() if ", because " in line]


def web(version: int, **deploy: object) -> str:
    return json.dumps({"services": {"web": {"image": f"web:{version}", "expose": [80], "deploy": deploy}}})


async def test_all_commands_print_the_same_plan_and_the_outage_once(stack, pyswarm: PyswarmCli):
    assert methods(await stack("deploy", SHOP % (1, 1))) == []
    results = [await stack(command, SHOP % (2, 2)) for command in ("plan", "deploy")]
    results += [await pyswarm("stack", command, "--detach", "shop") for command in ("rollback", "restart")]
    for result in results:
        assert methods(result) == LINES
        assert re.findall(r"(\w+) is down while it restarts", result.stderr) == ["shop_db"]


@pytest.mark.parametrize(
    ("deploy", "method"),
    [
        ({}, "stop-first"),
        ({"rollback_config": {"order": "stop-first"}}, "stop-first"),
        ({"replicas": 2}, "switch"),
        ({"update_config": {"order": "start-first"}}, "switch"),
    ],
)
async def test_one_replica_gets_a_switch_only_if_its_file_says_so(stack, deploy: dict, method: str):
    await stack("deploy", web(1, **deploy))
    (line,) = methods(await stack("plan", web(2, **deploy)))
    assert line.startswith(f"shop_web: {method}, because")


WRITER = "services: {web: {image: 'web:%d', volumes: [data:/data], %s}}\n"
WRITER += "volumes: {data: {labels: {pyswarm.volume.placement: pin}}}"


async def test_advice_about_an_outage_is_repeated_only_by_plan(stack, cluster: MemoryCluster):
    async def announced(command: str, version: int) -> str:
        (line,) = outages(await stack(command, WRITER % (version, keys)))
        cluster.clock.advance(HOUR)
        await cluster.run(f"ends-the-watch-{cluster.clock.now()}")
        return line

    keys = "expose: [80], deploy: {update_config: {order: start-first}}"
    await stack("deploy", WRITER % (1, keys))
    first = await announced("deploy", 2)
    assert "sharing=all" in first
    assert await announced("plan", 3) == first
    assert await announced("deploy", 3) == first.partition(". If two")[0]


@pytest.mark.parametrize(
    ("hold", "start"),
    [
        ("5s", "! shop_web is down while it restarts, and requests to shop.test wait for up to 5s: "),
        ("off", "! shop.test is down while shop_web restarts (requests do not wait, because the route shop.test/ has"),
    ],
)
async def test_plan_says_whether_requests_wait(stack, hold: str, start: str):
    route = f"x-routes: [{{host: shop.test, port: 80, tls: 'off', hold: '{hold}'}}]"
    await stack("deploy", WRITER % (1, route))
    (line,) = outages(await stack("plan", WRITER % (2, route)))
    assert line.startswith(start)


async def test_plan_names_the_start_of_a_crashed_replica(stack, cluster: MemoryCluster):
    text = web(1, replicas=2, restart_policy={"condition": "none"})
    await stack("deploy", text)
    crashed, _ = cluster.tasks.values()
    await cluster.write(lambda tx: tx.change(crashed, status=TaskStatus(cluster.clock.now(), TaskState.FAILED)))
    for command in ("plan", "deploy"):
        result = await stack(command, text)
        assert "shop_web: starts 1 replica that its restart policy has left off" in result.stdout.splitlines()
        assert (methods(result), outages(result)) == ([], [])


async def test_policy_swarm_prints_no_plan(stack):
    await stack("deploy", SHOP % (1, 1), policy="swarm")
    for command in ("plan", "deploy"):
        result = await stack(command, SHOP % (2, 2), policy="swarm")
        assert (methods(result), outages(result)) == ([], [])


async def test_plan_covers_an_image_that_is_not_built_yet(stack, tmp_path):
    await stack("deploy", SHOP % (1, 1))
    folder = tmp_path / "web"
    folder.mkdir()
    (folder / "Dockerfile").write_text("FROM scratch\n")
    result = await stack("plan", (SHOP % (2, 2)).replace('image: "web:2"', f'build: "{folder}"'))
    assert methods(result) == LINES, result.stderr
    assert "no node" not in result.stderr


async def test_unplaceable_task_is_a_warning(stack):
    await stack("deploy", web(1))
    for command, code in (("plan", 2), ("deploy", 0)):
        result = await stack(command, web(1, placement={"constraints": ["node.labels.dsik==ssd"]}))
        (line,) = outages(result)
        assert line.startswith("! no node could run a new task of shop_web: ")
        assert line.endswith("no node meets node.labels.dsik==ssd")
        assert result.exit == code


async def test_lack_of_room_is_an_outage_unless_the_file_has_an_order(stack, cluster: MemoryCluster):
    (node,) = cluster.nodes.values()
    resources = {"reservations": {"cpus": str(node.description.resources.nano_cpus / 10**9)}}
    deploy = {"resources": resources, "labels": AUTOSCALED}
    await stack("deploy", web(1, **deploy))
    start_first = await stack("plan", web(2, update_config={"order": "start-first"}, **deploy))
    assert outages(start_first) == ["! no node has room for a new task of shop_web"]
    assert outages(await stack("deploy", web(2, **deploy))) == [
        "! shop_web is down while it restarts: the nodes have no room for one more task. Add a node, or lower "
        "`deploy.resources.reservations`"
    ]


async def test_main_service_has_a_line_if_only_its_sidecar_changes(stack):
    text = "services: {app: {image: app}, logs: {image: 'logs:%s', network_mode: 'service:app'}}"
    await stack("deploy", text % 1)
    result = await stack("deploy", text % 2)
    assert sorted(line.partition(",")[0] for line in methods(result)) == [
        "shop_app: stop-first",
        "shop_logs: stop-first",
    ]
    assert outages(result) == [], "a worker has no clients"


async def test_line_names_backups_and_room():
    plan = {"Method": "batches", "Why": "it has sidecars", "Awaits": ["db"], "Follows": ["db", "api"]}
    release = {"Services": [{"Name": "web", "Plan": plan}], "Backups": [{"Volume": "data"}]}
    assert list(plan_lines(release)) == [
        "web: batches, because it has sidecars; waits for the backup of data, db, room from api"
    ]


async def test_history_and_explanations_show_the_stored_stop_reason(stack, pyswarm: PyswarmCli, cluster: MemoryCluster):
    await cluster.add_node("w1")
    await stack("deploy", web(1, placement={"constraints": ["node.labels.old!=yes"]}))
    (old,) = cluster.tasks.values()
    changed = await pyswarm("node", "update", "--label-add", "old=yes", old.node_id)
    assert "down for a moment" in changed.stderr
    for command in (
        ("service", "history", "--since=1", "shop_web"),
        ("service", "explain", "shop_web"),
        ("task", "explain", old.id),
    ):
        assert "the node no longer meets its constraints" in (await pyswarm(*command)).stdout


@pytest.mark.parametrize(
    ("deploy", "method", "warning"),
    [
        ({"labels": AUTOSCALED}, "stop-first", "! shop_web is down while it restarts: "),
        ({"update_config": {"order": "start-first"}}, "batches", "! shop_web: a new task may be killed for memory"),
    ],
)
async def test_lack_of_memory_is_announced_with_the_figures(stack, cluster: MemoryCluster, deploy, method, warning):
    await stack("deploy", web(1, **deploy))
    available = {node.id: 300 << 20 for node in cluster.store.nodes()}
    cluster.memory = MemoryUse(available, {task.id: 500 << 20 for task in cluster.store.tasks()})
    for command in ("plan", "deploy"):
        result = await stack(command, web(2, **deploy))
        (line,) = outages(result)
        assert line.startswith(warning)
        assert "about 550MiB of memory, and no suitable node has more than 300MiB available. Add memory" in line
        assert methods(result)[0].startswith(f"shop_web: {method}, because one more task needs")
