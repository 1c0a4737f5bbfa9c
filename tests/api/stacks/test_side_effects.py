"""`plan` and `deploy` under the release policy `safe`: outages, volumes of other stacks, a change of the policy."""

import json
from dataclasses import replace

import pytest

from core.model import Readiness, Release
from tests.api.stacks.shop import outages
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

pytestmark = pytest.mark.usefixtures("cluster")
SHOP = """
services:
  web: {image: "web:%s", x-routes: [{host: shop.test, port: 80}], volumes: [media:/media]}
  api: {image: "api:%s"}
  cache: {image: "cache:%s", expose: [6379], healthcheck: {test: "true", interval: 1s}}
  db: {image: postgres, ports: ["5432:5432"], volumes: [data:/data], secrets: [word]}
volumes: {media: {}, data: {}}
secrets: {word: {file: WORD}}
"""


async def test_outages_of_restarted_services_are_announced_with_their_reasons(stack, cluster: MemoryCluster):
    first = await stack("deploy", SHOP.replace("%s", "1"))
    assert (first.exit, outages(first)) == (0, [])
    (api,) = (task for task in cluster.tasks.values() if task.service_name == "shop_api")
    status = replace(api.status, readiness=Readiness(open_ports=(9000,)))
    await cluster.write(lambda tx: tx.update(replace(api, status=status)))

    (db,) = outages(await stack("plan", SHOP.replace("%s", "1"), word="two"))
    assert db == "! shop_db is down while it restarts: volume shop_data allows one writer"
    for command in ("plan", "deploy"):
        assert sorted(outages(await stack(command, SHOP.replace("%s", "2")))) == [
            "! shop_api is down while it restarts: it names no port, so it may be a worker that must not run twice",
            "! shop_cache is down while it restarts: it is a database or queue, and two tasks would have different "
            "data",
            "! shop_web is down while it restarts, and requests to shop.test wait for up to 30s: volume shop_media "
            "allows one writer",
        ]


async def test_volume_of_an_image_has_a_warning_whose_advice_ends_it(stack, cluster: MemoryCluster):
    text = "services: {db: {image: postgres, volumes: [%s]}}\nvolumes: {data: {}}"
    await stack("deploy", text % "", policy="swarm")
    (task,) = cluster.tasks.values()
    status = replace(task.status, container=replace(task.status.container, image_volumes=("/data/",)))
    await cluster.write(lambda tx: tx.update(replace(task, status=status)))
    assert "the data of shop_db in /data is lost with each task" in (await stack("plan", text % "")).stderr
    assert "is lost" not in (await stack("plan", text % "data:/data")).stderr


async def test_change_of_the_policy_restarts_no_task(stack, cluster: MemoryCluster):
    text = SHOP.replace("%s", "1")
    assert "start_period" in (await stack("deploy", text, policy="swarm")).stderr
    tasks = {(task.id, task.desired_state) for task in cluster.tasks.values()}
    for policy, label in (("safe", "6379"), ("swarm", None)):
        done = await stack("deploy", text, policy=policy)
        assert (done.exit, "start_period" in done.stderr) == (0, policy == "swarm")
        assert cluster.store.service_by_name("shop_cache").spec.labels.get("pyswarm.ready") == label
        assert {(task.id, task.desired_state) for task in cluster.tasks.values()} == tasks
        assert (await stack("plan", text, policy=policy)).stdout == "No changes.\n"


async def test_orders_that_the_leader_has_chosen_are_no_change(stack, cluster):
    text = SHOP.replace("%s", "1")
    await stack("deploy", text)
    assert (await stack("plan", text)).stdout == "No changes.\n"
    await stack("deploy", text)
    assert [release.number for release in cluster.store.all(Release)] == [1]
    stopping = text.replace("expose: [6379],", "expose: [6379], deploy: {update_config: {order: stop-first}},")
    assert 'Order: "start-first" -> "stop-first"' in (await stack("plan", stopping)).stdout
    await stack("deploy", stopping)
    assert 'Order: "stop-first" -> "start-first"' in (await stack("plan", text)).stdout


async def test_new_mount_of_another_stack_s_volume_is_refused_unless_it_is_external(stack):
    text = "services: {db: {image: postgres, volumes: [data:/data]}}\nvolumes: {data: {name: pgdata%s}}"
    problem = "the stack shop mounts the volume pgdata too"
    assert (await stack("deploy", text % "")).exit == 0
    refused = await stack("deploy", text % "", "staging")
    assert (refused.exit, f"2: volumes.data.name: {problem}" in refused.stderr) == (1, True)
    external = await stack("deploy", text % ", external: true", "reports")
    assert (external.exit, problem in external.stderr) == (0, False)
    assert "mounts the volume" not in (await stack("plan", text % "")).stderr
    for policy in ("swarm", "safe"):
        warned = await stack("deploy", text % "", "staging", policy)
        assert (warned.exit, f"WARNING: {problem}" in warned.stderr) == (0, True)


async def report_open_port(cluster: MemoryCluster, name: str) -> None:
    task = next(task for task in cluster.tasks.values() if task.service_name == name)
    status = replace(task.status, readiness=Readiness(open_ports=(9000,)))
    await cluster.write(lambda tx: tx.update(replace(task, status=status)))


async def test_listening_service_that_another_depends_on_gets_a_switch(stack, cluster: MemoryCluster):
    text = "services: {api: {image: 'api:%s', deploy: {replicas: 2}}, proxy: {image: nginx, depends_on: [api]}}"
    await stack("deploy", text % 1)
    await report_open_port(cluster, "shop_api")
    assert "shop_api: switch" in (await stack("plan", text % 2)).stdout
    assert (await stack("plan", text % 1)).exit == 0


async def test_announcement_has_all_lines_that_avoid_the_outage(stack, cluster: MemoryCluster):
    text = (
        "services: {php: {image: 'php:%s', volumes: [assets:/a, uploads:/u], %s}}\nvolumes: {assets: %s, uploads: %s}"
    )
    keys = "expose: [9000], deploy: {update_config: {order: start-first}}"
    pinned = "{labels: {pyswarm.volume.placement: pin}}"
    await stack("deploy", text % (1, keys, pinned, pinned))
    heading, assets, uploads = outages(await stack("plan", text % (2, keys, pinned, pinned)))
    assert heading == "! shop_php is down while it restarts. To avoid this, change each of these:"
    assert ("shop_assets" in assets, "shop_uploads" in uploads, "sharing=all" in uploads) == (True, True, True)
    shared = "{labels: {pyswarm.volume.sharing: all}}"
    assert outages(await stack("plan", text % (2, keys, shared, shared))) == []


@pytest.mark.parametrize(
    ("old", "new", "announcement"),
    [
        (
            "web: {image: web, x-routes: [{host: shop.test, port: 80}]}",
            "web: {image: web}, proxy: {image: nginx, x-routes: [{host: shop.test, port: 80}]}",
            "! shop.test is down until shop_proxy is ready",
        ),
        (
            "web: {image: web, ports: ['8080:80']}",
            "web: {image: web}, proxy: {image: nginx, ports: ['8080:80']}",
            "! port 8080 is down until shop_proxy is ready",
        ),
        (
            "web: {image: web, ports: ['8080:80', '8443:443']}",
            "web: {image: web, ports: ['8443:443']}",
            "! shop_web closes its published port 8080 at once",
        ),
        (
            "api: {image: api, expose: [80]}, web: {image: web}",
            "api: {image: api, expose: [80], networks: [back]}, web: {image: web, networks: [back]}",
            "! shop_web cannot reach shop_api until both have restarted",
        ),
        (
            "web: {image: 'web:1', ports: ['8080:80'], deploy: {labels: {pyswarm.ready: 'off'}}}",
            "web: {image: 'web:2', ports: ['8080:80'], deploy: {labels: {pyswarm.ready: 'off'}}}",
            "! shop_web is down while it restarts: its readiness is not checked",
        ),
        (
            "dns: {image: 'dns:1', ports: ['5353:53/udp']}",
            "dns: {image: 'dns:2', ports: ['5353:53/udp']}",
            "! shop_dns is down while it restarts: it names only UDP ports",
        ),
    ],
)
async def test_other_outages_are_announced(stack, old: str, new: str, announcement: str):
    text = "services: {%s}\nnetworks: {back: {}}"
    assert (await stack("deploy", text % old)).exit == 0
    for command in ("plan", "deploy"):
        (line,) = outages(await stack(command, text % new))
        assert line.startswith(announcement)


async def test_port_of_a_route_is_announced_unless_a_task_has_it_open_or_is_checked_on_it(stack, cluster):
    text = "services: {web: {image: 'web:%s', x-routes: ['shop.test:%s']}}"
    await stack("deploy", text % (1, 80))
    await report_open_port(cluster, "shop_web")
    assert outages(await stack("plan", text % (1, 9000))) == []
    assert outages(await stack("plan", text % (2, 9001))) == []
    for command in ("plan", "deploy"):
        (line,) = outages(await stack(command, text % (1, 9001)))
        assert line.startswith("! shop.test leads to port 9001 at once, which no task of shop_web has reported")


async def test_plan_says_which_service_cannot_be_pruned_last(pyswarm: PyswarmCli, stack):
    text = "services: {%s: {image: postgres, volumes: [data:/data]}, %s: {image: web}}\nvolumes: {data: {}}"
    await stack("deploy", text % ("db", "web"))
    flags = ("--resolve-image=never", "--prune", "-c-")
    planned = await pyswarm.run("stack", "plan", *flags, "shop", stdin=text % ("postgres", "site"))
    assert outages(planned) == [
        "! shop_db is removed before the other services change, because shop_postgres needs its volume shop_data"
    ]


async def test_port_that_moves_between_two_services_is_announced_also_by_a_rollback(pyswarm: PyswarmCli):
    async def deploy(owner: str) -> Result:
        services = {name: {"image": name, "healthcheck": {"test": "true"}} for name in ("proxy", "web")}
        services[owner]["ports"] = ["8080:80"]
        text = json.dumps({"services": services})
        return await pyswarm("stack", "deploy", "--resolve-image=never", "-c-", "shop", stdin=text)

    await pyswarm("update", "--release-policy", "safe")
    await deploy("proxy")
    assert "! port 8080 is down until shop_web is ready" in (await deploy("web")).stderr
    assert "! port 8080 is down until shop_proxy is ready" in (await pyswarm("stack", "rollback", "-d", "shop")).stderr
