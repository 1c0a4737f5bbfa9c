"""An encrypted network of real nodes through restarts, damage and a NAT. The nodes use wireguard-go."""

import os
import signal
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

import pytest

from core.model.tunnels import PORT
from core.ports import DATA_PATH_PORT
from pyswarm.tools.dev import Host
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import LONG_HEARTBEAT, PLAIN_NETWORKS, Cluster, ignoring_errors, new_hosts
from tests.support.lab.containers import SERVER, Container, containers
from tests.support.lab.encrypted_traffic import address_of, captured, in_container, on_host, stream
from tests.support.lab.encryption import MARKER, arrives, vxlan_frame
from tests.support.lab.links import put_behind_nat
from tests.support.system.namespaces import udp_client, udp_server
from tests.support.waiting import wait_for
from worker.network.namespace import call_in

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

IDLE = 300
"""Seconds. The NAT forgets an idle connection after 30 s."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """The service `server` has a task on each node. w1 has a firewall, and w2 is behind a NAT."""
    with new_hosts(1, 2, hardened=["w1"]) as cluster:
        hidden = cluster.host("w2")
        put_behind_nat(hidden)
        cluster.form(PLAIN_NETWORKS, *LONG_HEARTBEAT, hosts=cluster.hosts[:2])
        cluster.join("w2", "worker", detach=True, AdvertiseAddr=hidden.address)
        cluster.wait_ready(3)
        assert not any(namespaces(host) for host in cluster.hosts)
        cluster.pyswarm("m1", "network", "create", "--opt=encrypted", "back")
        flags = ("--detach", "--name=server", "--mode=global", "--network=back", "--stop-grace-period=1s")
        cluster.pyswarm("m1", "service", "create", *flags, *SERVER)
        cluster.wait_running("server", 3)
        yield cluster


@pytest.fixture
def servers(cluster: Cluster) -> Iterator[list[Container]]:
    """Yield the tasks. Fail if the link of m1 shows their data during the test."""
    with captured(cluster.host("m1")) as capture:
        yield containers(cluster, "server", 3)
    assert not capture.count(MARKER)


def namespaces(host: Host) -> list[str]:
    return [path.name for path in host.path("/run").glob("netns/pyswarm-*")]


def test_first_connections_of_new_tasks_succeed_and_are_encrypted(cluster: Cluster) -> None:
    def has_response(service: str) -> bool:
        # w2 opens a new session to report the NAT's lost packets, which can interrupt a log.
        return "secret" in cluster.pyswarm("m1", "service", "logs", service, check=False)

    script = f"echo {MARKER.decode()} | nc -w 4 first 90 | grep secret && exec sleep 1000"
    cluster.pyswarm("m1", "network", "create", "--opt=encrypted", "new")
    create = ("service", "create", "--network=new", "--restart-condition=none", "--stop-grace-period=1s")
    with captured(cluster.host("m1")) as capture:
        cluster.pyswarm("m1", *create, "--name=first", "--constraint=node.hostname==m1", *SERVER)
        for node in ("w1", "w2"):
            flags = (f"--name=from-{node}", f"--constraint=node.hostname=={node}", "--detach")
            cluster.pyswarm("m1", *create, *flags, "busybox", "sh", "-c", script)
            wait_for("the response", partial(has_response, f"from-{node}"))
    assert (capture.count(MARKER), capture.vxlan_data()) == (0, [])
    cluster.pyswarm("m1", "service", "rm", "first", "from-w1", "from-w2")


def test_cleartext_frame_of_a_member_is_dropped_without_any_rule(cluster: Cluster) -> None:
    target, member, _ = containers(cluster, "server", 3)
    vni = int(cluster.api("m1").get("/networks/back")["Options"]["com.docker.network.driver.overlay.vxlanid_list"])
    frame = vxlan_frame(vni, address_of(member), address_of(target), 7000)
    (namespace,) = namespaces(member.host)
    tunnel = target.host.run("ip", "-n", *namespaces(target.host), "-br", "-4", "address", "show", "scope", "global")
    tunnel_address = tunnel.stdout.split()[-1].decode().removesuffix("/32")
    with ExitStack() as stack:
        server = stack.enter_context(in_container(target, lambda: udp_server(7000)))
        clear = stack.enter_context(on_host(member.host, lambda: udp_client(target.host.address, DATA_PATH_PORT)))
        daemon = cluster.daemon("m1")
        os.kill(daemon, signal.SIGSTOP)  # otherwise, it would restore its rules
        stack.callback(os.kill, daemon, signal.SIGCONT)
        saved = target.host.run("iptables-save").stdout
        stack.callback(target.host.run, "iptables-restore", input=saved)
        target.host.run("nft", "flush", "ruleset")
        clear.send(frame)
        assert not arrives(server, 1)
        with call_in(
            member.host.path(f"/run/netns/{namespace}"), lambda: udp_client(tunnel_address, DATA_PATH_PORT), ""
        ) as inner:
            inner.send(frame)
        assert arrives(server, 10), "the same frame passes through the tunnel"


@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGKILL])
def test_restart_of_the_daemon_loses_no_packet(cluster: Cluster, servers: list[Container], end: int) -> None:
    one, other, _ = servers
    with stream(one, other) as outgoing, stream(other, one) as incoming:
        firsts = outgoing.wait(), incoming.wait()
        os.kill(cluster.daemon("w1"), end)
        wait_for("the daemon has ended", lambda: not any(" daemon" in c for c in other.host.processes().values()))
        wait_for("the daemon runs", ignoring_errors(lambda: cluster.start_daemons("w1") or True))
        flags = ("--name=later", "--network=back", "--constraint=node.hostname==w1", "--stop-grace-period=1s")
        cluster.pyswarm("m1", "service", "create", "--detach", *flags, *SERVER)
        cluster.wait_running("later", 1)
        cluster.pyswarm("m1", "service", "rm", "later")
        lasts = outgoing.wait(), incoming.wait()
    assert (outgoing.lost(firsts[0], lasts[0]), incoming.lost(firsts[1], lasts[1])) == (0, 0)


@pytest.mark.parametrize(
    "damage",
    [
        "ip -n $namespace link delete pwg${namespace#*-}",
        "ip netns delete $namespace",
        "ip -n $namespace link set pwg${namespace#*-} down",
        "ip link delete $vxlan",
    ],
    ids=["device deleted", "namespace deleted", "device down", "VXLAN device deleted"],
)
def test_agent_repairs_the_tunnel(cluster: Cluster, servers: list[Container], damage: str) -> None:
    damaged, *others = servers
    vxlan = "pvx" + cluster.api("m1").get("/networks/back")["Id"][:12]
    with ExitStack() as stack:
        pairs = [pair for other in others for pair in ((damaged, other), (other, damaged))]
        streams = [stack.enter_context(stream(*pair)) for pair in pairs]
        firsts = [item.wait() for item in streams]
        damaged.host.run("sh", "-ec", f"namespace={namespaces(damaged.host)[0]}; vxlan={vxlan}; {damage}")
        time.sleep(0.5)  # the kernel deletes a namespace in the background
        for item in streams:
            item.wait()
    print("longest gaps:", [round(item.longest_gap(first), 2) for item, first in zip(streams, firsts, strict=True)])
    assert [server.id for server in containers(cluster, "server", 3)] == [server.id for server in servers]


def test_rebooted_node_has_its_key_and_its_tunnel(cluster: Cluster) -> None:
    host, key = cluster.host("w1"), cluster.nodes()["w1"]["Tunnel"]
    host.poweroff()
    host.poweron()
    host.wait_for_engine()
    servers = containers(cluster, "server", 3)
    cluster.wait_running("server", 3)
    wait_for("all tasks respond", lambda: servers[1].ask("server", 20) == {server.id for server in servers})
    assert cluster.nodes()["w1"]["Tunnel"]["PublicKey"] == key["PublicKey"]


def test_container_has_an_mtu_whose_packets_need_no_fragments(cluster: Cluster, servers: list[Container]) -> None:
    one, other, _ = servers
    assert one.run("cat /sys/class/net/eth0/mtu") == ["1390"]
    address = address_of(other)
    with (
        in_container(other, lambda: udp_server(7000)) as server,
        in_container(one, lambda: udp_client(address, 7000)) as client,
        captured(one.host) as capture,
    ):
        client.send(MARKER.ljust(1390 - 28))
        assert arrives(server, 30)
    assert [(len(frame), frame[20] & 0x20) for frame in capture.to_port(PORT) if len(frame) > 1000] == [(1514, 0)]


def test_node_behind_a_nat_is_reachable_after_a_rotation_and_five_idle_minutes(
    cluster: Cluster, servers: list[Container]
) -> None:
    one, other, hidden = servers
    old = {name: node["Tunnel"]["PublicKey"] for name, node in cluster.nodes().items()}
    with stream(one, hidden) as inward, stream(hidden, other) as outward:
        firsts = inward.wait(), outward.wait()
        cluster.pyswarm("m1", "ca", "--rotate", "--detach")
        wait_for("new keys", lambda: all(node["Tunnel"]["PublicKey"] != old[n] for n, node in cluster.nodes().items()))
        inward.wait()
        outward.wait()
    print(f"longest gaps: {inward.longest_gap(firsts[0]):.2f} s, {outward.longest_gap(firsts[1]):.2f} s")
    with ExitStack() as stalls:
        for host in cluster.hosts:
            stalls.enter_context(host.stalled())  # or the daemons' probes would keep the NAT open
        time.sleep(30)  # until the responses to the last packets have been sent
        with captured(one.host) as capture:
            time.sleep(IDLE)
        assert one.ask(hidden.id) == other.ask(hidden.id) == {hidden.id}
    cluster.wait_ready(len(cluster.hosts))
    senders = {socket.inet_ntoa(frame[26:30]) for frame in capture.to_port(PORT)}
    assert senders == {hidden.host.address}, "idle peers without a NAT send nothing"


@spoils_fixtures
def test_node_removes_its_tunnel_with_its_last_task_and_its_key_when_it_leaves(cluster: Cluster) -> None:
    def has_tunnel(host: Host) -> bool:
        return bool(namespaces(host)) or any("wireguard-go" in command for command in host.processes().values())

    drained, leaving = cluster.host("w1"), cluster.host("w2")
    assert has_tunnel(drained)
    assert has_tunnel(leaving)
    cluster.pyswarm("m1", "node", "update", "--availability=drain", "w1")
    cluster.pyswarm("w2", "leave")
    wait_for("the tunnels are removed", lambda: not has_tunnel(drained) and not has_tunnel(leaving))
    assert not leaving.path("/var/lib/pyswarm/tunnel.key").exists()
