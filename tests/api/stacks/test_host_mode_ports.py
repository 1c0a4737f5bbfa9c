"""Updates of services with a port in mode host, on the one node of the cluster or with a spare one."""

import json

import pytest

pytestmark = pytest.mark.usefixtures("cluster")
IN_MODE_HOST = "published=8080,target=80,mode=host"
CLOSES = "WARNING: shop_web closes port 8080 on all nodes at once"


def shop(version: int, publish: str = "host", port: int = 8080, **deploy: object) -> str:
    ports = [{"target": 80, "published": port, "mode": publish}]
    deploy = {"update_config": {"order": "start-first", "monitor": "1ms"}, **deploy}
    return json.dumps({"services": {"web": {"image": f"web:{version}", "ports": ports, "deploy": deploy}}})


async def test_port_that_leaves_the_mode_ingress_is_announced_by_each_command(stack, pyswarm):
    await stack("deploy", shop(1, "ingress"))
    assert CLOSES in (await stack("plan", shop(1))).stderr
    updated = await pyswarm(*f"service update -d --publish-rm 80 --publish-add {IN_MODE_HOST} shop_web".split())
    assert CLOSES in updated.stderr
    assert CLOSES not in (await pyswarm(*["service", "update", "-d", "--env-add", "A=1", "shop_web"])).stderr
