"""A folder of a project keeps its data through power cuts, new deployments and the upgrade from the last release."""

from pathlib import Path

import pytest

from tests.e2e.stacks.path_stacks import PROJECT, places, stack, write_project
from tests.support.lab.cluster import LONG_HEARTBEAT, new_hosts
from tests.support.lab.installations import Command, upgrade
from tests.support.servers.versions import unpack_last_release
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

DATA = f"{PROJECT}/data"


def test_task_waits_for_the_node_with_its_folder() -> None:
    with new_hosts(managers=1, workers=1) as cluster:
        cluster.form()
        m1, w1 = cluster.hosts
        write_project(m1, db="./data:/data")
        w1.path(DATA).mkdir(parents=True)
        w1.path(f"{DATA}/starts").write_text("earlier\n")
        m1.path(DATA).mkdir()
        stack(m1, "deploy", "--detach=false")
        assert places(cluster, "shop_db", 1) == ["w1"]

        w1.poweroff()
        advice = f"{DATA} is on w1, which is down"
        wait_for("the advice", lambda: advice in cluster.pyswarm("m1", "service", "explain", "shop_db", check=False))
        cluster.pyswarm("m1", "stack", "rm", "shop")
        assert advice in stack(m1, "deploy", "--timeout", "5s", check=False)
        w1.poweron()
        assert places(cluster, "shop_db", 1) == ["w1"]
        wait_for("the third start", lambda: len(w1.path(f"{DATA}/starts").read_text().split()) >= 3)
        assert not any(m1.path(DATA).iterdir())


def test_stack_of_the_last_release_keeps_its_tasks(tmp_path: Path) -> None:
    source = unpack_last_release(tmp_path)
    with new_hosts(managers=1, workers=1) as cluster:
        m1 = cluster.host("m1")
        for host in cluster.hosts:
            write_project(host, db="./data:/data")
            host.path(DATA).mkdir()
        cluster.form_from(source, *LONG_HEARTBEAT)
        Command(m1, source).run("stack", "deploy", "--resolve-image=never", "-c", f"{PROJECT}/compose.yml", "shop")
        (task,), (home,) = cluster.wait_running("shop_db", 1), places(cluster, "shop_db", 1)
        for name in ("m1", "w1"):
            upgrade(cluster, name)

        assert "restarts its tasks" not in stack(m1, "plan")
        stack(m1, "deploy", "--detach=false")
        wait_for("the home", lambda: cluster.pyswarm("m1", "path", "ls", "--format", "{{.Home}}").strip() == home)
        assert [item["ID"] for item in cluster.tasks("shop_db")] == [task["ID"]]
        cluster.pyswarm("m1", "service", "update", "--force", "shop_db")
        assert places(cluster, "shop_db", 1) == [home]
