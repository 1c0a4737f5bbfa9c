"""Tests nodes whose addresses do not suit their cluster."""

from collections.abc import Iterator

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]
PORT = 8080


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    """Return a cluster of m1 and w1 that uses IPv4. All hosts also have IPv6, and w2 is in no cluster."""
    with new_hosts(managers=1, workers=2) as made:
        for number, host in enumerate(made.hosts, 1):
            host.run("ip", "address", "add", f"fd00:7::{number}/64", "dev", "eth0", "nodad")
        made.form(hosts=[made.host("m1"), made.host("w1")])
        yield made


@pytest.mark.parametrize("wrong", ["[fd00:7::3]", "127.0.0.1", "docker0", "m1", "w1"])
def test_join_with_an_unsuitable_address_is_refused_and_leaves_nothing(hosts: Cluster, wrong: str) -> None:
    manager = hosts.host("m1").address
    given = hosts.host(wrong).address if wrong in ("m1", "w1") else wrong
    flags = ("--token", hosts.token("worker"), "--advertise-addr", given)
    hosts.start_daemons("w2")
    output = " ".join(hosts.pyswarm("w2", "join", *flags, manager, check=False).split())
    causes = {"m1": "address of the manager m1", "w1": "address of the worker w1", "docker0": "address of docker0"}
    assert causes.get(wrong, f"--advertise-addr {hosts.host('w2').address}") in output
    assert len(hosts.api("m1").get("/nodes")) == 2
    assert hosts.api("w2").get("/info")["Swarm"]["LocalNodeState"] == "inactive"


@spoils_fixtures
def test_member_with_the_other_ip_version_is_named_and_harms_no_other_node(hosts: Cluster) -> None:
    hosts.pyswarm("m1", "network", "create", "back")
    hosts.serve("web", 2, PORT, "m1", "--network", "back", "--constraint", "node.hostname!=w2")
    w2 = hosts.host("w2")
    w2.run("sh", "-ec", "ip link add data type veth; ip link set data up; ip address add 198.51.100.3/24 dev data")
    hosts.start_daemons("w2")
    hosts.join("w2", "worker", DataPathAddr="data")
    hosts.serve("odd", 1, PORT + 1, "m1", "--network", "back", "--constraint", "node.hostname==w2")
    hosts.stop_daemon("w2")
    w2.run("sh", "-ec", "ip address flush dev data; ip address add fd00:8::3/64 dev data nodad")
    hosts.start_daemons("w2")

    named = "the other nodes skip this node in their networks: its address fd00:8::3 is an IPv6 address"
    wait_for("status names w2", lambda: named in " ".join(hosts.pyswarm("m1", "status", check=False).split()))
    wait_for("w2 knows it", lambda: "reaches no other node" in " ".join(hosts.pyswarm("w2", "info").split()))
    before = {task["ID"] for task in hosts.running("web")}
    hosts.pyswarm("m1", "service", "update", "--force", "--detach", "web")
    wait_for("web has new tasks", ignoring_errors(lambda: not before & {task["ID"] for task in hosts.running("web")}))
    hosts.wait_running("web", 2)
    for name in ("m1", "w1"):
        assert len(hosts.answers(hosts.host(name), PORT, 2)) == 2
    assert "cannot set up" not in hosts.pyswarm("m1", "status", check=False)
