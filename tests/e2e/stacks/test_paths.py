"""A stack that is deployed on a node mounts paths of its project, which the other nodes lack."""

import pytest

from pyswarm.tools.dev import OWN_FOLDER
from tests.e2e.stacks.path_stacks import PROJECT, places, stack, write_project
from tests.support.lab.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]


def test_tasks_run_where_the_project_is_and_stay_with_their_folder(cluster: Cluster) -> None:
    m2, w1 = cluster.host("m2"), cluster.host("w1")
    write_project(m2, db="./data:/data", web="./html:/www:ro")
    m2.path(f"{PROJECT}/html").mkdir()
    m2.path(f"{PROJECT}/html/index.html").write_text("shop")
    w1.path(f"{PROJECT}/html").mkdir(parents=True)
    plan = stack(m2, "plan")
    assert f"shop_db mounts {PROJECT}/data at /data: it does not exist here" in plan
    assert "Unless a node has it, one node gets an empty folder" in plan
    assert f"shop_web mounts {PROJECT}/html at /www: a path on the nodes" in plan
    assert not m2.path(f"{PROJECT}/data").exists()

    stack(m2, "deploy")
    assert (places(cluster, "shop_db", 1), places(cluster, "shop_web", 1)) == (["m2"], ["m2"])
    wait_for("the task writes", m2.path(f"{PROJECT}/data/starts").exists)
    assert [host.name for host in cluster.hosts if host.path(f"{PROJECT}/data").exists()] == ["m2"]
    plan = stack(m2, "plan")
    assert "No changes." in plan
    assert "/data: the folder on m2" in plan

    w1.path(f"{PROJECT}/html/index.html").write_text("shop")
    w1.path(f"{PROJECT}/data").mkdir()
    listing = ("path", "ls", "--format", "{{.Path}} {{.Home}} {{.Nodes}}")
    expected = f"{PROJECT}/data m2 m2\n{PROJECT}/html - m2, w1\n"
    wait_for("w1 reports its copy", lambda: cluster.pyswarm("m1", *listing) == expected)
    drained = cluster.pyswarm("m1", "node", "update", "--availability", "drain", "m2")
    assert f"{PROJECT}/data stays on m2, so the tasks of shop_db stop" in drained
    wait_for("the task has moved", lambda: places(cluster, "shop_web", 1) == ["w1"])
    advice = f"{PROJECT}/data is on m2, whose availability is drain"
    wait_for("the advice", lambda: advice in cluster.pyswarm("m1", "service", "explain", "shop_db", check=False))
    assert not any(w1.path(f"{PROJECT}/data").iterdir())

    cluster.pyswarm("m1", "path", "adopt", f"{PROJECT}/data", "--node", "w1")
    assert places(cluster, "shop_db", 1) == ["w1"]
    cluster.pyswarm("m1", "node", "update", "--availability", "active", "m2")

    moved = f"{OWN_FOLDER}/moved"
    m2.run("cp", "-r", PROJECT, moved)
    m2.run("rm", "-r", f"{moved}/data")
    assert f"shop_db has its data in {PROJECT}/data" in stack(m2, "deploy", folder=moved, check=False)


def test_tasks_spread_over_nodes_that_see_the_same_folder(cluster: Cluster, tmp_path) -> None:
    (tmp_path / "compose.yml").write_text(
        "services: {app: {image: busybox, command: [sleep, 1d], stop_grace_period: 0s, volumes: ['./uploads:/up'], "
        "deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}}}"
    )
    cluster.pyswarm("m1", "stack", "deploy", "-d", "--resolve-image=never", "-c", str(tmp_path / "compose.yml"), "nfs")
    assert len(set(places(cluster, "nfs_app", 2))) == 2
