"""The router's own service through updates, drains, missing programs and a restore."""

import json
import shutil
import time
from pathlib import Path

import pytest

from core.settings.routes import ROUTER_NAME
from ingress.plan import START_TIME
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.route_load import route_load
from tests.support.lab.routes import backend_flags, compose_backend, create_backend, wait_for_status
from tests.support.lab.stored_images import engine_images
from tests.support.waiting import wait_for
from worker.tasks.task_manager import RELEASE_LIMIT

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

ROUTE, URL = "--route=host=web.test,port=80", "https://web.test/"
PASSPHRASE = b"a long passphrase\n"


def compose_file(**deploy: object) -> str:
    web = compose_backend({"host": "web.test", "port": 80})
    return json.dumps({"services": {"web": web | {"deploy": web["deploy"] | deploy}}})


def router_tasks(cluster: Cluster) -> set[str]:
    return {task["ID"] for task in cluster.running(ROUTER_NAME)}


def wait_for_one_task_on_each(cluster: Cluster, *hosts: str) -> None:
    def nodes_of_tasks() -> list[str]:
        tasks = cluster.tasks(ROUTER_NAME, **{"desired-state": "running"})
        return sorted(task.get("NodeID", "") if task["Status"]["State"] == "running" else "" for task in tasks)

    wanted = sorted(cluster.nodes()[name]["ID"] for name in hosts)
    wait_for(f"the router runs on {hosts}", lambda: nodes_of_tasks() == wanted)


def test_router_of_one_node_is_updated_without_a_lost_request() -> None:
    with new_hosts(1, 0) as cluster:
        cluster.form()
        create_backend(cluster, "web", ROUTE)
        wait_for_status(cluster.host("m1"), URL)
        with route_load("web.test", [cluster.host("m1").address], slowest=2.0) as load:
            before = router_tasks(cluster)
            cluster.pyswarm("m1", "router", "update", "--force")
            wait_for("the old task has ended", lambda: before.isdisjoint(router_tasks(cluster)))
            load.wait_for_more()
            failed = cluster.pyswarm("m1", "router", "update", "--image=busybox", check=False)
            assert "former settings are restored" in failed
            wait_for_one_task_on_each(cluster, "m1")
            load.wait_for_more()
        assert load.failures == []
        assert "Image:\t\tpyswarm.invalid/" in cluster.pyswarm("m1", "router", "inspect", "--pretty")
        cluster.pyswarm("m1", "router", "update", "--https-port=8443", "--default-image")
        wait_for_status(cluster.host("m1"), "https://web.test:8443/")
        assert b"New worker" in cluster.host("m1").run("pyswarm", "service", "logs", ROUTER_NAME).stderr
        assert "8443" in cluster.pyswarm("m1", "service", "history", ROUTER_NAME)
        cluster.pyswarm("m1", "service", "rm", "web")
        wait_for("no container is left", lambda: not cluster.containers("m1", all=True))


def test_surplus_router_serves_until_a_slow_node_has_taken_its_clients_away() -> None:
    with new_hosts(1, 2) as cluster:
        cluster.form()
        cluster.pyswarm("m1", "node", "update", "--availability=pause", "w2")  # so it uses the others' routers
        create_backend(cluster, "web", ROUTE)
        wait_for_one_task_on_each(cluster, "m1", "w1")
        slow = cluster.host("w2")
        wait_for_status(slow, URL)
        time.sleep(START_TIME)  # until then, a new router may get no connections
        with route_load("web.test", [slow.address]) as load:
            with slow.stalled():
                cluster.pyswarm("m1", "router", "update", "--replicas=1", "--detach")
                time.sleep(3 * RELEASE_LIMIT)
            wait_for("one router has ended", lambda: len(router_tasks(cluster)) == 1)
            load.wait_for_more()
        assert load.failures == []


def test_access_log_is_turned_on_and_a_failing_default_image_is_given_up(tmp_path: Path) -> None:
    with new_hosts(1, 0) as cluster:
        host = cluster.host("m1")
        cluster.form()
        create_backend(cluster, "web", ROUTE)
        cluster.pyswarm("m1", "router", "update", "--access-log")
        wait_for_status(host, URL)
        with route_load("web.test", [host.address]) as load:
            (broken := tmp_path / "haproxy").write_text("#!/bin/sh\necho HAProxy version 9.9.9\n")  # images have no sh
            broken.chmod(0o755)
            host.run("mount", "--bind", str(broken), shutil.which("haproxy"))  # only in this host's mount namespace
            renewal = host.run("pyswarm", "router", "update", "--default-image", check=False, timeout=300)
            assert renewal.returncode == 1, renewal
            for command in (("router", "inspect", "--pretty"), ("service", "explain", "web")):
                assert "no task started with HAProxy 9.9.9" in cluster.pyswarm("m1", *command, check=False)
            before = router_tasks(cluster)
            cluster.pyswarm("m1", "router", "update", "--force")
            wait_for("the old task has ended", lambda: before.isdisjoint(router_tasks(cluster)))
            load.wait_for_more()
        assert load.failures == []
        assert b'POST "web.test" "/" 200' in host.run("pyswarm", "service", "logs", ROUTER_NAME).stdout


def test_router_follows_drained_and_lost_nodes(tmp_path: Path) -> None:
    with new_hosts(3, 0) as cluster:
        cluster.form()
        (file := tmp_path / "compose.yml").write_text(compose_file(placement={"constraints": ["node.hostname==m1"]}))
        cluster.pyswarm(cluster.follower(), "stack", "deploy", "-c", str(file), "shop")
        wait_for_one_task_on_each(cluster, "m1", "m2", "m3")
        wait_for_status(cluster.host("m1"), URL)
        with route_load("web.test", [host.address for host in cluster.hosts], slowest=2.0) as load:
            cluster.pyswarm(cluster.follower(), "router", "update", "--force")
            wait_for_one_task_on_each(cluster, "m1", "m2", "m3")
            cluster.pyswarm("m1", "node", "update", "--availability=drain", "m2")
            wait_for("m2 has no container", lambda: not cluster.containers("m2"))
            wait_for_one_task_on_each(cluster, "m1", "m3")
            cluster.pyswarm("m1", "node", "update", "--availability=active", "m2")
            wait_for_one_task_on_each(cluster, "m1", "m2", "m3")
            load.wait_for_more()
        assert load.failures == []
        cluster.host("m3").poweroff()
        wait_for("m3 is down", ignoring_errors(lambda: cluster.nodes()["m3"]["Status"]["State"] == "down"))
        wait_for_status(cluster.host("m2"), URL)
        cluster.pyswarm("m1", "node", "update", "--availability=drain", "m3")  # else its router waits for five minutes
        wait_for_one_task_on_each(cluster, "m1", "m2")
        cluster.pyswarm("m1", "stack", "rm", "shop")
        wait_for("the router is removed", lambda: not cluster.api("m1").get("/services"))


def test_route_needs_haproxy_and_survives_a_restore_without_images(tmp_path: Path) -> None:
    with new_hosts(1, 0) as cluster:
        host, program, file = cluster.host("m1"), shutil.which("haproxy"), tmp_path / "compose.yml"
        cluster.form()
        host.run("mount", "--bind", "/dev/null", program)  # only in this host's mount namespace
        file.write_text(compose_file())
        networks = cluster.pyswarm("m1", "network", "ls")
        for command in (("service", "create", ROUTE, *backend_flags()), ("stack", "deploy", "-c", str(file), "shop")):
            assert "run `sudo apt install haproxy`" in cluster.pyswarm("m1", *command, check=False)
        assert (cluster.api("m1").get("/services"), cluster.pyswarm("m1", "network", "ls")) == ([], networks)
        assert "apt install haproxy" in cluster.pyswarm("m1", "check", check=False)
        host.run("umount", program)
        create_backend(cluster, "web", ROUTE)
        ca = tmp_path / "root.pem"
        ca.write_text(cluster.pyswarm("m1", "cert", "root"))
        wait_for_status(host, URL, ca=ca)

        flags = ("--passphrase-file", "-", str(tmp_path / "backup"))
        assert "lacks" not in cluster.pyswarm("m1", "backup", *flags, input=PASSPHRASE)
        cluster.pyswarm("m1", "leave", "--force")
        for image in engine_images(host):
            host.run("docker", "rmi", image)
        assert "lacks" not in cluster.pyswarm("m1", "restore", "--advertise-addr=eth0", *flags, input=PASSPHRASE)
        wait_for_status(host, URL, ca=ca)
