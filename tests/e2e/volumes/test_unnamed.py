"""The data of unnamed volumes, with both executors."""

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

    def volumes() -> list[str]:
        names = cluster.pyswarm("m1", "volume", "ls", "-q").split()
        return [name for name in names if name.startswith(f"shop_{node}.")]

    unnamed = f"shop_{node}.1.uploads.unnamed"
    shop = Shop(cluster, tmp_path)
    (tmp_path / "Dockerfile").write_text(DOCKERFILE)
    deploy("1")
    name = inside("echo photo > /uploads/file; hostname")
    assert wait_for("the upload has a home", volumes) == [unnamed]

    first = shop.running(node)
    cluster.host("m1").run("pyswarm", "exec", f"shop_{node}", "killall", "-9", "httpd", check=False)
    wait_for("the next task runs", lambda: shop.running(node) - first)
    assert inside("cat /uploads/file; hostname").split() == ["photo", name]

    assert "stop-first" in deploy("2")
    assert inside("cat /uploads/file; hostname; cat /modules/version").split() == ["photo", name, "2"]

    cluster.pyswarm("m1", "service", "scale", f"shop_{node}=0")
    adopt = ("volume", "adopt", f"shop_{node}", "--node", node, "--copy", unnamed)
    wait_for("the task has ended", ignoring_errors(lambda: cluster.pyswarm("m1", *adopt) is not None))
    deploy("2", f"{node}:/uploads")
    assert (inside("cat /uploads/file"), volumes()) == ("photo", [])


@pytest.mark.programs("rsync", "restic")
@pytest.mark.parametrize(("node", "other"), [("m1", "w1"), ("w1", "m1")])
def test_first_task_is_backed_up_and_moved(cluster: Cluster, tmp_path: Path, node: str, other: str) -> None:
    def inside(script: str) -> str:
        return cluster.pyswarm("m1", "exec", f"shop_db-{node}", "sh", "-c", script).strip()

    def volume(*words: str) -> str:
        return cluster.pyswarm("m1", "volume", words[0], name, *words[1:])

    name = f"shop_db-{node}.1.data.unnamed"
    (tmp_path / "keys").write_text("RESTIC_PASSWORD=secret")
    cluster.pyswarm("m1", "secret", "create", f"keys-{node}", str(tmp_path / "keys"))
    cluster.pyswarm("m1", "volume", "target", "create", "--secret", f"keys-{node}", node, str(tmp_path / "backups"))
    cluster.pyswarm("m1", "node", "update", "--availability", "pause", other)
    service = {"image": "busybox", "command": ["sh", "-c", "sleep 1d", node], "init": True, "volumes": ["/data"]}
    shop = Shop(cluster, tmp_path)
    shop.deploy({f"db-{node}": service | {"deploy": {"update_config": {"monitor": "1s"}}}}, "--prune")
    cluster.pyswarm("m1", "node", "update", "--availability", "active", other)
    inside("echo first > /data/rows")
    wait_for("the volume has a home", lambda: name in cluster.pyswarm("m1", "volume", "ls", "-q"))

    first = shop.running(f"db-{node}")
    volume("update", "--backup", node)
    wait_for("the backup", ignoring_errors(lambda: volume("backup") is not None))
    assert shop.running(f"db-{node}") == first
    inside("echo second >> /data/rows")
    volume("move", "--to", other)
    wait_for("the rows have moved", ignoring_errors(lambda: inside("cat /data/rows") == "first\nsecond"))
    volume("restore")
    wait_for("the rows are restored", ignoring_errors(lambda: inside("cat /data/rows") == "first"))

    volume("update", "--backup-mode", "stop")
    inside("echo third >> /data/rows")
    volume("backup")
    volume("restore")
    wait_for("the rows are restored", ignoring_errors(lambda: inside("cat /data/rows") == "first\nthird"))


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
