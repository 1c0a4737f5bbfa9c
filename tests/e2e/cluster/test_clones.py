"""Servers that start from a copy of a node's disk, and a sole manager with a new address."""

import shutil
import subprocess

import pytest

from tests.support.lab.cluster import fetch, ignoring_errors, new_hosts
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]
PORT = 8080


def clone(cluster, name, nodes):
    """Start the last host from a copy of a host's disk, after that host is back."""
    original, copy = cluster.host(name), cluster.hosts[-1]
    original.poweroff()
    copy.poweroff()
    for part in ("docker", "pyswarm"):
        shutil.rmtree(copy.disk / part)
        subprocess.run(["cp", "-a", original.disk / part, copy.disk], check=True)
    power_on(cluster, name)
    cluster.wait_ready(nodes)
    copy.poweron()
    cluster.wait_for_error(copy.name, "is a clone")
    wait_for("the clone is reported", lambda: copy.address in cluster.pyswarm("m1", "status", check=False))


def power_on(cluster, name):
    cluster.host(name).poweron()
    wait_for("the node runs", ignoring_errors(lambda: cluster.api(name).get("/info")["Swarm"]["RemoteManagers"]))


def power_off_w1(cluster):
    cluster.host("w1").poweroff()
    wait_for("w1 is down", lambda: cluster.nodes()["w1"]["Status"]["State"] == "down")


def check_served_by(cluster, name, address):
    wait_for(f"{name} serves", lambda: fetch(address, PORT) == name)
    assert {fetch(address, PORT, timeout=20) for _ in range(20)} == {name}


def test_cloned_worker_runs_nothing_until_it_replaces_the_original():
    with new_hosts(1, 2) as cluster:
        m1, w1, w2 = cluster.hosts
        cluster.form(hosts=[m1, w1])
        flags = f"--no-resolve-image --init --constraint node.role==worker -p {PORT}:80 --mount src=ledger,dst=/data"
        cluster.pyswarm("m1", *f"service create -q --name ledger {flags} busybox httpd -f -h /data".split())
        clone(cluster, "w1", nodes=2)
        for host in (w1, w2):
            host.path("/var/lib/docker/volumes/ledger/_data/index.html").write_text(host.name)
        check_served_by(cluster, "w1", m1.address)
        assert w1.address in cluster.pyswarm("m1", "explain", check=False)

        power_off_w1(cluster)
        cluster.stop_daemon("w2")
        cluster.start_daemons("w2")
        cluster.wait_for_error("w2", "is a clone")
        power_on(cluster, "w1")
        check_served_by(cluster, "w1", m1.address)
        assert not cluster.containers("w2")

        join = ("join", "--token", cluster.token("worker"))
        assert "switch it off" in cluster.pyswarm("w2", *join, m1.address, check=False)
        power_off_w1(cluster)
        cluster.pyswarm("w2", *join, m1.address)
        check_served_by(cluster, "w2", m1.address)
        w1.poweron()
        cluster.wait_for_error("w1", "is a clone")
        assert "outdated copies" in cluster.pyswarm("w1", "leave")
        check_served_by(cluster, "w2", m1.address)


def test_cloned_sole_manager_stays_off_and_a_worker_follows_its_new_address(tmp_path):
    with new_hosts(1, 2) as cluster:
        m1, w1, _ = cluster.hosts
        cluster.form(hosts=[m1, w1])
        clone(cluster, "m1", nodes=2)
        assert "is a clone" in cluster.pyswarm("w2", "node", "ls", check=False)

        node_id = cluster.nodes()["w1"]["ID"]
        address = str(cluster.lab.config.subnet[100])
        m1.run("sh", "-c", f"ip addr flush dev eth0; ip addr add {address}/24 dev eth0")
        wait_for("m1 has moved", ignoring_errors(lambda: cluster.nodes()["m1"]["Status"]["Addr"] == address))
        wait_for("w1 names the remedy", lambda: "pyswarm reconnect" in cluster.pyswarm("w1", "info"))
        wait_for("w1 is down", lambda: cluster.nodes()["w1"]["Status"]["State"] == "down")
        laptop = Laptop(tmp_path)
        with laptop.sshd(w1):
            added = laptop.pyswarm("-H", cluster.api("m1").host, "node", "add", "root@w1")
        assert "has the manager's present address" in added.stderr
        cluster.wait_ready(2)
        assert cluster.nodes()["w1"]["ID"] == node_id


def test_clone_of_one_of_three_managers_stays_out_after_the_loss_of_the_leader():
    with new_hosts(3, 1) as cluster:
        cluster.form(hosts=cluster.hosts[:3])
        clone(cluster, "m3", nodes=3)
        lost = cluster.leader()
        other = "m2" if lost == "m1" else "m1"
        cluster.host(lost).poweroff()
        wait_for("a new leader works", ignoring_errors(lambda: cluster.nodes(other)[lost]["Status"]["State"] == "down"))
        assert cluster.nodes(other)["m3"]["ManagerStatus"]["Addr"] == f"{cluster.host('m3').address}:2377"
        assert cluster.host("w1").address in cluster.pyswarm(other, "status", check=False)
        cluster.pyswarm("w1", "leave")
        power_on(cluster, lost)
        cluster.wait_ready(3)
