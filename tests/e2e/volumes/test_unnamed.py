"""The data of unnamed volumes, with both executors."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.lab.shop import Shop, safe_cluster
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

DOCKERFILE = "FROM busybox\nCOPY version /modules/\nVOLUME /uploads /modules /unused\n"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with safe_cluster(managers=1) as cluster:
        yield cluster


@pytest.mark.parametrize("node", ["m1", "w1"])
def test_upload_survives_a_crash_and_a_new_image_and_gets_a_name(cluster: Cluster, tmp_path: Path, node: str) -> None:
    def deploy(version: str, *volumes: str) -> str:
        (tmp_path / "version").write_text(version)
        settings = {"placement": {"constraints": [f"node.hostname=={node}"]}, "update_config": {"monitor": "1s"}}
        service = {"build": ".", "command": "httpd -f", "init": True, "expose": [80], "volumes": list(volumes)}
        return shop.deploy({node: service | {"deploy": settings}}, "--prune", volumes={node: {}})

    def inside(script: str) -> str:
        return cluster.pyswarm("m1", "exec", f"shop_{node}", "sh", "-c", script).strip()

    def findings() -> str:
        return " ".join(cluster.host("m1").run("pyswarm", "explain", check=False).stdout.decode().split())

    shop = Shop(cluster, tmp_path)
    (tmp_path / "Dockerfile").write_text(DOCKERFILE)
    deploy("1")
    name = inside("echo photo > /uploads/file; hostname")
    wait_for("the upload is reported", lambda: "/uploads is in a volume without a name" in findings())
    assert not re.search("/modules|/unused", findings())

    first = shop.running(node)
    cluster.host("m1").run("pyswarm", "exec", f"shop_{node}", "killall", "-9", "httpd", check=False)
    wait_for("the next task runs", lambda: shop.running(node) - first)
    assert inside("cat /uploads/file; hostname").split() == ["photo", name]

    assert "stop-first, because its next task needs the data" in deploy("2")
    assert inside("cat /uploads/file; hostname; cat /modules/version").split() == ["photo", name, "2"]

    assert "at /uploads behind, because it gets another mount" in deploy("2", f"{node}:/uploads")
    advice = wait_for("the advice", lambda: re.search(rf"volume adopt shop_{node} --node \w+ --copy \w+", findings()))
    cluster.pyswarm("m1", *advice[0].split())
    wait_for("the named volume has the upload", ignoring_errors(lambda: inside("cat /uploads/file") == "photo"))
    wait_for("the finding ends", lambda: "/uploads" not in findings())


@pytest.mark.parametrize("node", ["m1", "w1"])
def test_file_with_an_old_time_is_passed_on(cluster: Cluster, tmp_path: Path, node: str) -> None:
    name = f"old-{node}"
    first_start = "touch -t 200001010000 /tmp/key; cp -p /tmp/key /modules"
    command = ["sh", "-c", f"[ -e /modules/key ] || {{ {first_start}; }}; exec httpd -f"]
    placement = {"constraints": [f"node.hostname=={node}"]}
    shop = Shop(cluster, tmp_path)
    (tmp_path / "Dockerfile").write_text(DOCKERFILE)
    (tmp_path / "version").write_text("1")
    shop.deploy({name: {"build": ".", "command": command, "init": True, "deploy": {"placement": placement}}}, "--prune")

    first = shop.running(name)
    cluster.host("m1").run("pyswarm", "exec", f"shop_{name}", "killall", "-9", "httpd", check=False)
    wait_for("the next task runs", lambda: shop.running(name) - first)
    assert "key" in cluster.pyswarm("m1", "exec", f"shop_{name}", "ls", "/modules")
    assert "key" not in cluster.pyswarm("m1", "exec", f"shop_{name}", "ls", "/tmp")
