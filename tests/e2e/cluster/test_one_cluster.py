"""Three managers and a worker with a volume: a leader whose port is closed, and lost managers that return."""

from collections.abc import Iterator

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(900)]
CLOSED_PORT = ("INPUT", "-i", "eth0", "-p", "tcp", "--dport", "2377", "-j", "DROP")
WRITER = "trap exit TERM; hostname >>/data/starts; sync; while true; do sleep 1; done"
HOMES = {"db": "w1", "notes": "m2"}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Return a cluster whose services each write their starts to a volume with the service's name."""
    with new_hosts(managers=3, workers=1) as hosts:
        hosts.form()
        for name, home in HOMES.items():
            flags = ("--name", name, "--constraint", f"node.hostname=={home}", "--mount", f"src={name},dst=/data")
            hosts.pyswarm("m1", "service", "create", "--no-resolve-image", *flags, "busybox", "sh", "-c", WRITER)
        yield hosts


def starts(cluster: Cluster, volume: str) -> list[str]:
    host = cluster.host(HOMES[volume])
    return host.path(f"/var/lib/docker/volumes/{volume}/_data/starts").read_text().split()


def leader_of(cluster: Cluster, observer: str) -> str:
    nodes = cluster.nodes(observer)
    return next(name for name, node in nodes.items() if (node.get("ManagerStatus") or {}).get("Leader"))


def test_leader_whose_port_is_closed_hands_over_and_stops_nothing(cluster: Cluster) -> None:
    deaf, other = cluster.leader(), cluster.follower()
    containers = {host.name: cluster.containers(host.name) for host in cluster.hosts}
    cluster.host(deaf).run("iptables", "-I", *CLOSED_PORT)
    try:
        wait_for("another manager leads", ignoring_errors(lambda: leader_of(cluster, other) != deaf))
        wait_for(
            "status names the port", lambda: "open its TCP port 2377" in cluster.pyswarm(other, "status", check=False)
        )
        cluster.check_runs_tasks("w1", other)
        assert leader_of(cluster, other) != deaf
    finally:
        cluster.host(deaf).run("iptables", "-D", *CLOSED_PORT)
    cluster.wait_ready(4, deaf)
    assert "nodes are down" not in cluster.host(deaf).path("/var/log/pyswarm.log").read_text()
    assert {host.name: cluster.containers(host.name) for host in cluster.hosts} == containers
    assert [len(starts(cluster, name)) for name in HOMES] == [1, 1]


def test_lost_managers_that_return_stop_and_keep_their_data(cluster: Cluster) -> None:
    m1, lost = cluster.host("m1"), [cluster.host("m2"), cluster.host("m3")]
    database, notes = cluster.containers("w1"), starts(cluster, "notes")
    for host in lost:
        host.poweroff()
    wait_for("the quorum is lost", lambda: "1 of 3 managers" in cluster.pyswarm("m1", "node", "ls", check=False))
    output = cluster.pyswarm("m1", "init", "--force-new-cluster")
    assert "removed from the cluster:\n  m2, which held the volume notes\n  m3\n" in output
    assert "docker context" not in output
    cluster.wait_ready(2)

    # First they cannot reach m1, and form a second cluster. Then only m3 reaches it.
    rules = [("INPUT", "-s", host.address, "-j", "DROP") for host in lost]
    for rule in rules:
        m1.run("iptables", "-I", *rule)
    for host in lost:
        host.boot()
    wait_for("the second cluster runs a task", lambda: len(starts(cluster, "notes")) > len(notes), 180)
    m1.run("iptables", "-D", *rules[1])
    check_stopped(cluster)
    m1.run("iptables", "-D", *rules[0])
    for host in lost:
        text = f"the removed manager {host.name} at {host.address}:2377 runs again"
        wait_for(f"status names {host.name}", lambda text=text: text in cluster.pyswarm("m1", "status", check=False))
    assert "was removed" in cluster.pyswarm("m2", "init", "--force-new-cluster", check=False)

    for rule in rules:
        m1.run("iptables", "-I", *rule)
    for host in lost:
        cluster.stop_daemon(host.name)
        host.start_daemon()
    check_stopped(cluster)
    assert starts(cluster, "notes")[: len(notes)] == notes
    assert (cluster.containers("w1"), len(starts(cluster, "db"))) == (database, 1)

    for rule in rules:
        m1.run("iptables", "-D", *rule)
    cluster.pyswarm("m2", "leave", "--force")
    cluster.join("m2", "worker")
    cluster.wait_running("notes", 1)
    assert starts(cluster, "notes")[: len(notes)] == notes


def check_stopped(cluster: Cluster) -> None:
    for name in ("m2", "m3"):
        cluster.wait_for_error(name, "this manager was removed from the cluster")
        wait_for(f"{name} runs no task", ignoring_errors(lambda name=name: not cluster.containers(name)))
        assert "was removed" in cluster.pyswarm(name, "config", "create", "second", "-", input=b"x", check=False)
