"""`update --encrypt-networks` in a cluster with traffic. Its nodes use wireguard-go. The tests continue one another."""

import re
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import partial

import pytest

from core.model.tunnels import PORT
from core.ports import DATA_PATH_PORT
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import PLAIN_NETWORKS, PYSWARM, Cluster, ignoring_errors, new_hosts
from tests.support.lab.containers import ECHO, SERVER, Container, task_containers
from tests.support.lab.encrypted_traffic import Echoes, address_of, captured, in_container, on_host, stream
from tests.support.lab.encryption import MARKER, arrives, vxlan_frame
from tests.support.system.namespaces import udp_server
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

QUICK = ("--detach", "--stop-grace-period=1s")
PUBLISHED = 9090
FULL_DATAGRAM = 1450 - 28
CLOSED_PORT = f"table ip provider {{ chain shut {{ type filter hook input priority -400; udp dport {PORT} drop; }}; }}"
# The conversion must not need the ICMP errors with which a sender finds a path's MTU, because firewalls drop them.
NO_ICMP = "table inet deaf { chain in { type filter hook input priority 0; icmp type destination-unreachable drop; }; }"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """`server` has a task on each node, in the network `back`. `published` has one task, on m2."""
    with new_hosts(3, 1, native=["m3", "w1"]) as cluster:
        cluster.form(PLAIN_NETWORKS)
        cluster.pyswarm("m1", "network", "create", "--ipv6", "back")
        cluster.pyswarm("m1", "network", "create", "--opt=encrypted=false", "open")
        cluster.pyswarm("m1", "service", "create", *QUICK, "--name=server", "--mode=global", "--network=back", *SERVER)
        flags = ("--name=published", f"--publish={PUBLISHED}:{ECHO}", "--constraint=node.hostname==m2")
        cluster.pyswarm("m1", "service", "create", *QUICK, *flags, *SERVER)
        cluster.wait_running("published", 1)
        yield cluster


@pytest.fixture(scope="module")
def servers(cluster: Cluster) -> dict[str, Container]:
    return {server.host.name: server for server in task_containers(cluster, "server", 4)}


def networks(cluster: Cluster, manager: str = "m1") -> dict[str, dict]:
    found = cluster.api(manager).get("/networks", {"filters": {"scope": {"swarm": True}}})
    return {network["Name"]: network for network in found}


def tunnels(cluster: Cluster) -> list[str]:
    return [host.name for host in cluster.hosts if host.run("ss", "-Hlun", f"sport = {PORT}").stdout]


def echoes(client: Container, address: str) -> closing[Echoes]:
    return closing(Echoes(in_container(client, partial(socket.create_connection, (address, ECHO), 10))))


def accepts_plain(cluster: Cluster, sender: Container, receiver: Container) -> bool:
    """Return whether a plain VXLAN packet from the sender's node reaches the receiver."""
    vni = int(networks(cluster)["back"]["Options"]["com.docker.network.driver.overlay.vxlanid_list"])
    with in_container(receiver, lambda: udp_server(0)) as server:
        frame = vxlan_frame(vni, address_of(sender), address_of(receiver), server.getsockname()[1])
        with on_host(sender.host, lambda: socket.socket(type=socket.SOCK_DGRAM)) as client:
            client.sendto(frame, (receiver.host.address, DATA_PATH_PORT))
        return arrives(server, 2)


def test_node_with_a_closed_port_is_named_and_nothing_changes(cluster: Cluster, servers) -> None:
    before, w1 = networks(cluster), cluster.host("w1")
    w1.run("nft", CLOSED_PORT)
    with stream(servers["m1"], servers["w1"]) as datagrams:
        first = datagrams.wait()
        output = cluster.pyswarm("m1", "update", "--encrypt-networks", check=False)
        blocked = cluster.pyswarm("m1", "explain", "--filter=code=encryption", check=False)
        cluster.pyswarm("m1", "update", "--no-encrypt-networks")
        wait_for("the tunnels are removed", lambda: not tunnels(cluster))
        assert datagrams.lost(first, datagrams.wait()) == 0
    w1.run("nft", "delete table ip provider")
    print(output)
    assert "not encrypted yet" in output
    assert ("ERROR" in blocked, "w1" in blocked, str(PORT) in blocked) == (True, True, True)
    assert set(re.findall(f"do not reach (.*), because .*: open UDP port {PORT}", output)) == {"w1"}
    assert networks(cluster) == before
    assert cluster.api("m1").get("/swarm")["Spec"]["EncryptNetworks"] is False
    assert accepts_plain(cluster, servers["m1"], servers["m2"])


@spoils_fixtures
def test_conversion_survives_lost_nodes_and_a_restart(cluster: Cluster, servers) -> None:
    convert_while_the_leader_is_lost_and_a_node_is_down(cluster, servers)
    check_that_the_returning_node_is_converted(cluster)
    check_that_segments_fit_into_the_tunnel(cluster, servers)
    restart_a_daemon_and_delete_its_tunnel(cluster, servers)
    assert not [item for item in cluster.api("m1").get("/pyswarm/findings") if item["Code"] == "mtu"]


def convert_while_the_leader_is_lost_and_a_node_is_down(cluster: Cluster, servers) -> None:
    leader, follower = cluster.leader(), cluster.follower()
    client, server = servers["m1"], servers["m2"]
    before = {name: network["Id"] for name, network in networks(cluster).items()}
    for container in (client, server):
        in_container(container, partial(subprocess.run, ["nft", NO_ICMP], check=True))
    (ipv6,) = server.run("ip -6 -o address show scope global | awk '{ print $4 }' | cut -d/ -f1")
    cluster.host("w1").poweroff()
    with ExitStack() as stack:
        outside = socket.create_connection((cluster.host("m3").address, PUBLISHED), 10)
        open_connections = [
            stack.enter_context(closing(Echoes(outside))),
            stack.enter_context(echoes(client, address_of(server))),
            stack.enter_context(echoes(client, ipv6)),
            stack.enter_context(echoes(servers["m3"], address_of(client))),
        ]
        datagrams = stack.enter_context(stream(client, server, FULL_DATAGRAM))
        first = datagrams.wait()
        with captured(server.host) as plain:
            open_connections[1].check_goes_on()

        command = cluster.host(follower).command(PYSWARM, "update", "--encrypt-networks")
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as update:
            is_switched = ignoring_errors(lambda: cluster.api(leader).get("/swarm")["Spec"].get("EncryptNetworks"))
            wait_for("the switch has begun", is_switched)
            cluster.stop_daemon(leader, signal.SIGKILL)
            cluster.start_daemons(leader)
            output = update.communicate()[0]
        print(output)
        assert update.returncode == 0

        with captured(server.host) as encrypted:
            for connection in open_connections:
                connection.check_goes_on()
        print("longest exchanges:", [round(connection.longest, 3) for connection in open_connections])
        assert datagrams.lost(first, datagrams.wait()) <= 2
    assert plain.count(MARKER)
    assert (encrypted.count(MARKER), encrypted.to_port(DATA_PATH_PORT)) == (0, [])
    assert not [frame for frame in encrypted.to_port(PORT) if frame[20] & 0x20], "the link carries fragments"
    assert not accepts_plain(cluster, client, server)
    assert {name: network["Id"] for name, network in networks(cluster).items()} == before
    assert "w1 is down" in output
    assert "network open stays plain" in output


def check_that_the_returning_node_is_converted(cluster: Cluster) -> None:
    cluster.dev("poweron", "w1")
    cluster.wait_ready(4)

    def is_reported() -> bool:
        reported = task_containers(cluster, "server", 4)[-1]
        return any(running.startswith(reported.id) for running in cluster.containers("w1"))

    wait_for("the managers know the task that w1 runs after its boot", is_reported)
    m1, *_, w1 = task_containers(cluster, "server", 4)
    with captured(w1.host) as capture, stream(m1, w1, FULL_DATAGRAM), echoes(w1, address_of(m1)) as connection:
        connection.check_goes_on()
    assert (capture.count(MARKER), capture.to_port(DATA_PATH_PORT)) == (0, [])


def check_that_segments_fit_into_the_tunnel(cluster: Cluster, servers) -> None:
    inside = in_container(servers["m1"], partial(socket.create_connection, (address_of(servers["m2"]), ECHO), 10))
    with inside, socket.create_connection((cluster.host("m3").address, PUBLISHED), 10) as outside:
        for connection in (inside, outside):
            assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) <= 1390 - 40


def restart_a_daemon_and_delete_its_tunnel(cluster: Cluster, servers) -> None:
    m2 = cluster.host("m2")
    with cluster.long_heartbeat(), stream(servers["m1"], servers["m2"], FULL_DATAGRAM) as datagrams:
        first = datagrams.wait()
        cluster.stop_daemon("m2")
        cluster.start_daemons("m2")
        cluster.leader()
        cluster.check_runs_tasks("m2")
        assert datagrams.lost(first, datagrams.wait()) == 0
        m2.run("sh", "-c", "n=$(stat -Lc %i /proc/self/ns/net); ip -n pyswarm-$n link delete pwg$n")
        datagrams.wait()
