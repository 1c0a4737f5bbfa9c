"""Tasks find the kind of node that they need, and a node changes its kind."""

import os
import subprocess
from collections.abc import Iterator

import pytest

from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.lab.cluster import LONG_HEARTBEAT, PYSWARM, SERVE, SLOW_HEARTBEAT, Cluster, new_hosts
from tests.support.lab.native_hosts import create
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
ON_W1 = "--constraint=node.hostname==w1"
COUNTING = "echo start >> /v/log; wc -l < /v/log; exec sleep 1000"
QUICK = "--stop-grace-period=0s"
SYSLOG = ("--log-driver=syslog", "--log-opt=syslog-address=udp://127.0.0.1:514")


@pytest.fixture
def hosts() -> Iterator[Cluster]:
    with new_hosts(1, 1, native=("w1",)) as cluster:
        yield cluster


def explanation(cluster: Cluster, service: str) -> str:
    return " ".join(cluster.pyswarm("m1", "service", "explain", service, check=False).split())


def test_task_goes_to_an_engine_or_explain_names_the_feature(hosts: Cluster) -> None:
    hosts.form(*SLOW_HEARTBEAT)
    assert "w1 native\n" in hosts.pyswarm("m1", "node", "ls", "--format", "{{.Hostname}} {{.EngineVersion}}")
    assert "native, with conmon" in hosts.pyswarm("w1", "check")
    create(hosts, "logged", "exec sleep 1000", "--replicas=2", QUICK, *SYSLOG)
    assert {task["NodeID"] for task in hosts.wait_running("logged", 2)} == {hosts.nodes()["m1"]["ID"]}
    create(hosts, "waiting", "exec sleep 1000", ON_W1, *SYSLOG)
    assert "has no Docker Engine, which the task needs for the log driver syslog" in explanation(hosts, "waiting")
    hosts.pyswarm("m1", "service", "update", "--log-driver=local", "waiting")
    hosts.wait_running("waiting", 1)


def states_on(cluster: Cluster, name: str) -> set[str]:
    return {task["Status"]["State"] for task in cluster.api("m1").get("/tasks", {"filters": {"node": {name: True}}})}


def is_native(cluster: Cluster, name: str) -> bool:
    return "pyswarm.executor" in cluster.nodes()[name]["Description"]["Engine"].get("Labels", {})


def restart(cluster: Cluster, name: str, *flags: str) -> None:
    cluster.stop_daemon(name)
    flags = (*flags, f"--cgroup-parent={cluster.host(name).cgroup.engine_parent}")
    cluster.host(name).run("sh", "-c", 'setsid pyswarm daemon "$@" >>/var/log/pyswarm.log 2>&1 &', "sh", *flags)
    wait_for("the daemon answers", cluster.api(name).is_up)


def test_only_a_drained_node_changes_its_executor_and_no_task_starts_without_its_data() -> None:
    with new_hosts(1, 1) as cluster:
        w1 = cluster.host("w1")
        cluster.form(*LONG_HEARTBEAT)
        engine = {"DOCKER_HOST": f"unix://{w1.path(ENGINE_SOCKET)}"}  # the new executor lacks the old one's images
        push = (PYSWARM, "--host", cluster.api("m1").host, "image", "push", "busybox")
        subprocess.run(push, env=os.environ | engine, check=True)
        for name, flag, script in (("web", "--publish=8080:80", SERVE), ("db", "--mount=src=data,dst=/v", COUNTING)):
            flags = (f"--name={name}", flag, ON_W1, QUICK)
            cluster.pyswarm("m1", "service", "create", *flags, "pyswarm.invalid/busybox", "sh", "-c", script)
        cluster.stop_daemon("w1")
        refused = w1.run("pyswarm", "daemon", "--executor=native", check=False)
        assert b"2 unfinished tasks of the executor docker" in refused.stderr + refused.stdout
        cluster.start_daemons("w1")

        def change(executor: str) -> None:
            cluster.pyswarm("m1", "node", "update", "--availability=drain", "--detach", "w1")
            wait_for("the tasks have ended", lambda: states_on(cluster, "w1") <= {"shutdown", "failed", "rejected"})
            restart(cluster, "w1", f"--executor={executor}")
            restart(cluster, "w1")
            wait_for("the node reports its executor", lambda: is_native(cluster, "w1") == (executor == "native"))
            cluster.pyswarm("m1", "node", "update", "--availability=active", "w1")
            cluster.wait_running("web", 1)
            assert cluster.answers(cluster.host("m1"), 8080, 1)

        change("native")
        wait_for("explain names the volume", lambda: "volume data is missing on w1" in explanation(cluster, "db"))
        assert cluster.running("db") == []
        change("docker")
        (task,) = cluster.wait_running("db", 1)
        assert wait_for("output", lambda: cluster.pyswarm("m1", "service", "logs", "--raw", task["ID"])) == "2\n"
