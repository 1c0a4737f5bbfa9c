"""Nodes that cannot encrypt, in a cluster that has encrypted networks."""

import json
import shutil

import pytest

from core.model.tunnels import PORT, USERSPACE
from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.lab.cluster import PLAIN_NETWORKS, SLOW_HEARTBEAT, Cluster, new_hosts
from tests.support.lab.containers import SERVER, containers
from tests.support.lab.encrypted_traffic import captured
from tests.support.waiting import wait_for
from worker.network.tunnel.wireguard import find_support

CLOSED_PORT = f"table ip provider {{ chain shut {{ type filter hook input priority -400; udp dport {PORT} drop; }}; }}"
NO_KERNEL = "the kernel has no WireGuard"
pytestmark = [
    pytest.mark.lab,
    pytest.mark.nightly,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not find_support().is_userspace, reason="needs a kernel without WireGuard"),
]


def check(cluster: Cluster, name: str, *flags: str) -> tuple[str, str]:
    output = cluster.host(name).run("pyswarm", "check", "--format=json", *flags, check=False).stdout.decode()
    (row,) = (row for row in map(json.loads, output.splitlines()) if row["Check"] == "encryption")
    return row["Status"], row["Details"]


def hide_wireguard(cluster: Cluster, name: str) -> None:
    cluster.host(name).run("mount", "--bind", "/dev/null", shutil.which(USERSPACE))


def test_node_without_wireguard_creates_and_joins_no_encrypted_cluster() -> None:
    with new_hosts(1, 1) as cluster:
        hide_wireguard(cluster, "w1")
        cluster.init("m1")
        join = ("join", "--token", cluster.token("worker"), cluster.host("m1").address)
        assert "--no-encrypt-networks" in cluster.pyswarm("w1", "init", check=False)
        assert NO_KERNEL in cluster.pyswarm("w1", *join, check=False)
        assert cluster.api("w1").get("/info")["Swarm"]["LocalNodeState"] == "inactive"
        assert list(cluster.nodes()) == ["m1"]


def test_node_with_a_closed_port_fails_to_join_and_gets_no_task_until_the_port_is_open() -> None:
    with new_hosts(1, 1) as cluster:
        cluster.init("m1")
        cluster.pyswarm("m1", "service", "create", "--detach", "--name=all", "--mode=global", "busybox", "sleep", "1d")
        w1 = cluster.host("w1")
        w1.run("nft", CLOSED_PORT)
        joined = w1.run("pyswarm", "join", "--token", cluster.token("worker"), cluster.host("m1").address, check=False)
        assert (joined.returncode, f"UDP port {PORT}" in joined.stderr.decode()) == (1, True), joined
        cluster.serve("web", 2, 8080, "m1", "--detach")
        cluster.wait_running("web", 2)
        assert {task["NodeID"] for task in cluster.api("m1").get("/tasks")} == {cluster.nodes()["m1"]["ID"]}
        w1.run("nft", "delete table ip provider")
        cluster.wait_running("all", 2)
        cluster.answers(w1, 8080, 2)


def test_node_without_wireguard_gets_no_such_task_or_network() -> None:
    with new_hosts(1, 1) as cluster:
        hide_wireguard(cluster, "w1")
        assert [check(cluster, "w1", *flags)[0] for flags in ((PLAIN_NETWORKS,), ())] == ["warning", "error"]
        assert NO_KERNEL in check(cluster, "w1")[1]
        status, details = check(cluster, "m1")
        assert (status, USERSPACE in details) == ("ok", True)
        cluster.form(PLAIN_NETWORKS)
        cluster.pyswarm("m1", "network", "rm", "ingress", input=b"y\n")
        cluster.pyswarm("m1", "network", "create", "--ingress", "--opt=encrypted", "ingress")
        cluster.pyswarm("m1", "network", "create", "--attachable", "--opt=encrypted", "back")

        with captured(cluster.host("m1")) as capture:
            cluster.serve("web", 3, 8080, "m1", "--detach")
            flags = ("--detach", "--name=inner", "--network=back", "--mode=global")
            cluster.pyswarm("m1", "service", "create", *flags, "busybox", "sleep", "100000")
            tasks = cluster.wait_running("web", 3) + cluster.wait_running("inner", 1)
            assert {task["NodeID"] for task in tasks} == {cluster.nodes()["m1"]["ID"]}
            for host in cluster.hosts:  # the relays forward over TLS
                cluster.answers(host, 8080, 3)
        assert not capture.vxlan_data()  # nodes send probes until they have removed the plain ingress network

        explained = cluster.pyswarm("m1", "service", "explain", "inner", check=False)
        print(explained)
        assert NO_KERNEL in " ".join(explained.split())
        assert NO_KERNEL in cluster.pyswarm("m1", "node", "inspect", "--pretty", "w1")
        host = cluster.host("w1")
        wait_for("no VXLAN device", lambda: not host.run("ip", "link", "show", "type", "vxlan").stdout)
        run = ("docker", "--host", f"unix://{DEFAULT_SOCKET}", "run", "--network=back", "busybox", "true")
        assert NO_KERNEL in host.run(*run, check=False).stderr.decode()


def test_closed_port_is_named_and_tasks_leave_a_node_that_loses_wireguard() -> None:
    with new_hosts(1, 1) as cluster:
        w1, rule = cluster.host("w1"), ("INPUT", "-p", "udp", "--dport", str(PORT), "-j", "DROP")
        w1.run("iptables", "-I", *rule)
        cluster.form(PLAIN_NETWORKS, *SLOW_HEARTBEAT)
        assert not any("Tunnel" in node for node in cluster.nodes().values())
        cluster.pyswarm("m1", "network", "create", "--opt=encrypted", "back")
        flags = ("--detach", "--name=db", "--network=back", "--replicas=2", "--restart-delay=0s")
        cluster.pyswarm("m1", "service", "create", *flags, "--stop-grace-period=1s", *SERVER)
        one, other = containers(cluster, "db", 2)

        def explained() -> str:
            return " ".join(cluster.pyswarm("m1", "service", "explain", "db", check=False).split())

        wait_for("explain names the peer", lambda: "encrypted networks do not reach w1" in explained())
        print(explained())
        assert f"open UDP port {PORT}" in cluster.pyswarm("m1", "node", "inspect", "--pretty", "m1")
        w1.run("iptables", "-D", *rule)
        wait_for("the tunnel works", lambda: one.ask(other.id) == {other.id})
        wait_for("explain names no peer", lambda: "do not reach" not in explained())

        with captured(cluster.host("m1")) as capture:
            cluster.stop_daemon("w1")
            hide_wireguard(cluster, "w1")
            cluster.start_daemons("w1")
            wanted = [cluster.nodes()["m1"]["ID"]] * 2
            wait_for("both tasks run on m1", lambda: [task["NodeID"] for task in cluster.running("db")] == wanted)
            wait_for("w1 has no container", lambda: not cluster.containers("w1"))
        assert "can no longer encrypt" in cluster.pyswarm("m1", "service", "ps", "--no-trunc", "db")
        assert not capture.vxlan_data()
