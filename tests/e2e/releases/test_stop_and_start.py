"""`stop` and `start` of a stack, with both executors."""

from pathlib import Path

import pytest

from tests.support.lab.shop import Shop, safe_cluster, script, web, with_migration

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]


def test_stopped_stack_raises_no_alarm_and_returns_with_its_data(tmp_path: Path) -> None:
    quick = {"update_config": {"monitor": "1s"}}
    services = with_migration(web("1", deploy=quick), "true")
    services["migrate"]["depends_on"] = ["m1", "w1"]
    for node in ("m1", "w1"):
        placement = {"placement": {"constraints": [f"node.hostname=={node}"]}}
        text = "hostname >> /data/starts; exec httpd -f"
        services[node] = script(text, volumes=["/data"], expose=[80], deploy=quick | placement)
    services["agent"] = script("exec sleep 9999", deploy=quick | {"mode": "global"})

    with safe_cluster(managers=1) as cluster:
        shop = Shop(cluster, tmp_path)
        shop.deploy(services)
        shop.run("stop", "shop")
        assert not any(map(shop.running, services))
        states = cluster.pyswarm("m1", "ps", "shop", "--format", "{{.State}}").split()
        assert sorted(states) == ["complete", *["stopped"] * 4]
        assert "shop_" not in cluster.pyswarm("m1", "explain")

        shop.run("start", "shop")
        assert len(shop.running("agent")) == 2
        with shop.requests() as requests:
            requests.wait_for("1")

        shop.run("stop", "shop")
        assert "Starting the stopped services" in shop.deploy(services)
        assert len(shop.run("ps", "-q", "shop", "migrate").split()) == 1
        for node in ("m1", "w1"):
            starts = cluster.pyswarm("m1", "exec", f"shop_{node}", "cat", "/data/starts").split()
            assert starts == starts[:1] * 3
