"""Updates of services with a port in mode host, on the one node of the cluster or with a spare one."""

import json

import pytest

from manager.rules.tasks import is_live
from tests.api.stacks.shop import outages

pytestmark = pytest.mark.usefixtures("cluster")
CREATE = "service create -d --no-resolve-image --update-monitor 1ms --name shop_web"
IN_MODE_HOST = "published=8080,target=80,mode=host"
CLOSES = "WARNING: shop_web closes port 8080 on all nodes at once"


def shop(version: int, publish: str = "host", port: int = 8080, **deploy: object) -> str:
    ports = [{"target": 80, "published": port, "mode": publish}]
    deploy = {"update_config": {"order": "start-first", "monitor": "1ms"}, **deploy}
    return json.dumps({"services": {"web": {"image": f"web:{version}", "ports": ports, "deploy": deploy}}})


def images(cluster) -> list[str]:
    return [task.spec.container.image for task in cluster.tasks.values() if is_live(task) and task.node_id]


async def test_port_that_leaves_the_mode_ingress_is_announced_by_each_command(stack, pyswarm):
    await stack("deploy", shop(1, "ingress"))
    assert CLOSES in (await stack("plan", shop(1))).stderr
    updated = await pyswarm(*f"service update -d --publish-rm 80 --publish-add {IN_MODE_HOST} shop_web".split())
    assert CLOSES in updated.stderr
    assert CLOSES not in (await pyswarm(*["service", "update", "-d", "--env-add", "A=1", "shop_web"])).stderr


@pytest.mark.parametrize("deploy", [{}, {"mode": "global"}], ids=["replicated", "global"])
async def test_deployment_stops_first_if_no_node_can_have_the_port_free(stack, cluster, deploy):
    await stack("deploy", shop(1, **deploy))
    (outage,) = outages(await stack("deploy", shop(2, **deploy)))
    assert outage.startswith("! shop_web is down while it restarts: its port in mode host is in use on each node")
    assert images(cluster) == ["web:2"]


async def test_update_stops_first_and_says_so(pyswarm, cluster):
    await pyswarm(*f"{CREATE} --update-order start-first --publish {IN_MODE_HOST} web:1".split())
    updated = await pyswarm(*["service", "update", "-d", "--no-resolve-image", "--image", "web:2", "shop_web"])
    assert "WARNING: shop_web stops each old task first: its port in mode host is in use" in updated.stderr
    assert images(cluster) == ["web:2"]


@pytest.mark.parametrize("has_spare_node", [True, False], ids=["spare node", "another port"])
async def test_deployment_starts_first_where_that_is_possible(stack, cluster, has_spare_node):
    await stack("deploy", shop(1))
    if has_spare_node:
        await cluster.add_node("w1")
    deployed = await stack("deploy", shop(2, port=8080 if has_spare_node else 8081))
    assert "is down" not in deployed.stderr
    assert "stop-first" not in deployed.stdout
    assert images(cluster) == ["web:2"]
