"""The node's part of encrypted networks, on hosts that are network namespaces. The tests act as the leader.

They use the kernel's WireGuard if it exists, and else wireguard-go. test_kernel.py runs them in QEMU.
"""

import os
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace

import pytest

from core.linux.host_changes import HostChanges, Part
from core.linux.nftables import Nftables
from core.model import NetworkPeer
from core.model.tunnels import PORT, USERSPACE, Tunnel
from core.ports import DATA_PATH_PORT
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.encryption import MARKER, Stream, arrives, vxlan_frame
from tests.support.system.apt import install
from tests.support.system.namespaces import run, udp_client, udp_server
from tests.support.system.tunnel_world import IS_USERSPACE, MEMBERS, OTHER, PLAIN, SECRET, World, address, network_id
from tests.support.waiting import wait_for
from worker.network.kernel import interfaces
from worker.network.plan import device_name
from worker.network.tunnel import device, plan
from worker.network.tunnel.plan import KEEPALIVE

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

_MTU_DISCOVER, _DO_NOT_FRAGMENT = 10, 2
_HANDSHAKE_RETRY = 6
"""Seconds in which WireGuard repeats a handshake."""


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    if IS_USERSPACE:
        install(USERSPACE, USERSPACE)
    print("the tunnels use", USERSPACE if IS_USERSPACE else "the kernel")
    with ExitStack() as stack:
        yield World(stack, tmp_path_factory.mktemp("keys"))


@pytest.mark.parametrize("network", [SECRET, PLAIN], ids=["encrypted", "plain"])
def test_link_shows_only_the_data_of_plain_networks(world: World, network: int) -> None:
    with world.capture(1) as capture, world.stream(network, 1, 2) as stream:
        stream.wait()
    assert bool(capture.count(MARKER)) == (network == PLAIN)
    assert capture.to_port(DATA_PATH_PORT if network == PLAIN else PORT)


@pytest.mark.nightly
def test_cleartext_frame_of_a_member_reaches_only_a_plain_network(world: World) -> None:
    target, sender = world.nodes[1], world.nodes[2]
    with ExitStack() as stack:
        servers = {key: stack.enter_context(target.containers[key].call(udp_server, 7000)) for key in (SECRET, PLAIN)}
        sock = stack.enter_context(sender.host.call(udp_client, target.address, DATA_PATH_PORT))
        nftables = stack.enter_context(closing(target.host.call(Nftables)))
        for command in ("list tables", "flush ruleset"):
            nftables.run(command)
            for network in servers:
                sock.send(vxlan_frame(4096 + network, address(network, 2), address(network, 1), 7000))
            assert arrives(servers[PLAIN], 10)
            assert not arrives(servers[SECRET], 0.3)
    target.host.call(target.kernel.check)
    world.send([1])


@pytest.mark.nightly
@pytest.mark.parametrize("part", ["device", "namespace"])
def test_deleted_tunnel_sends_nothing_and_is_repaired(world: World, part: str) -> None:
    node = world.nodes[1]
    tunnel = node.encryption.device
    with world.capture(1) as capture, world.stream(SECRET, 2, 1) as incoming:
        with world.stream(SECRET, 1, 2) as outgoing:
            outgoing.wait()
            if part == "device":
                run("ip", "-n", tunnel.namespace, "link", "delete", tunnel.name)
            else:
                run("ip", "netns", "delete", tunnel.namespace)
            wait_for(
                "the VXLAN device is gone", lambda: device_name(network_id(SECRET)) not in node.host.call(interfaces)
            )
            first = outgoing.sent + 1
            wait_for("more datagrams are sent", lambda: outgoing.sent > first + 10)
            assert outgoing.lost(first, first + 10) == 10
        assert Part.LINKS in node.host.call(node.kernel.repair, HostChanges(links=True))
        wait_for("a handshake", lambda: node.peers()[world.tunnels[2].key].handshake)
        incoming.wait()
    assert not capture.count(MARKER)
    assert not capture.to_port(DATA_PATH_PORT)


@pytest.mark.nightly
def test_restart_keeps_the_sessions_and_loses_no_packet(world: World) -> None:
    node = world.nodes[1]
    with world.stream(SECRET, 1, 2) as outgoing, world.stream(SECRET, 2, 1) as incoming:
        first = outgoing.wait(), incoming.wait()
        with world.capture(1) as capture:
            node.kernel.close()
            node.start()
            world.send([1])
            last = outgoing.wait(), incoming.wait()
        assert (outgoing.lost(first[0], last[0]), incoming.lost(first[1], last[1])) == (0, 0)
    assert {frame[42] for frame in capture.to_port(PORT)} == {4}, "only data, and no handshake"


@pytest.mark.nightly
def test_datagrams_pass_in_each_step_of_a_rotation(world: World) -> None:
    with world.capture(1) as capture, world.stream(SECRET, 1, 2) as outgoing, world.stream(SECRET, 2, 1) as incoming:
        first = outgoing.wait(), incoming.wait()
        for number in (1, 2):
            for _ in world.rotate(number):
                outgoing.wait()
                incoming.wait()
        print(f"longest gaps: {outgoing.longest_gap(first[0]):.2f} s, {incoming.longest_gap(first[1]):.2f} s")
    assert not capture.count(MARKER)
    assert world.nodes[1].peers().keys() == {world.tunnels[2].key, world.tunnels[3].key}
    assert world.nodes[2].peers().keys() == {world.tunnels[1].key}


@pytest.mark.nightly
def test_peer_cannot_send_into_a_network_without_its_containers(world: World) -> None:
    target = world.nodes[1]
    with (
        target.containers[SECRET].call(udp_server, 7000) as secret,
        target.containers[OTHER].call(udp_server, 7000) as other,
    ):
        for network, server in ((OTHER, other), (SECRET, secret)):
            frame = vxlan_frame(4096 + network, address(network, 3), address(network, 1), 7000)
            world.nodes[3].send_in_tunnel(frame, world.tunnels[1].address)
            assert arrives(server, 20 if network == OTHER else 0.5) == (network == OTHER)


@pytest.mark.nightly
def test_removed_node_cannot_use_its_key_and_finds_its_peer_unreachable(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(device, "CHECK_PERIOD", 0.5)
    removed = world.nodes[3]
    with world.stream(OTHER, 3, 1) as stream:
        stream.wait()
        world.members[OTHER] = (1,)
        world.send([1])
        assert world.nodes[1].peers().keys() == {world.tunnels[2].key}
        first = stream.sent + 1
        run("ip", "netns", "delete", removed.encryption.device.namespace)  # so that it needs a new handshake
        removed.host.call(removed.kernel.check)
        assert removed.apply(removed.networks) == {}
        wait_for("a report", lambda: removed.encryption.check_handshakes() or removed.encryption.device.unreachable)
        assert removed.encryption.device.unreachable == ("node1",)
        assert max(stream.arrivals) < first
        world.members[OTHER] = MEMBERS[OTHER]
        world.send([1])
        stream.wait()
    removed.encryption.check_handshakes()
    assert not removed.encryption.device.unreachable


@pytest.mark.nightly
@pytest.mark.parametrize(("version", "mtu"), [(6, 1370), (4, 1390)], ids=["IPv6 nodes", "IPv4 nodes"])
@spoils_fixtures
def test_packet_of_the_full_mtu_is_not_fragmented(world: World, version: int, mtu: int) -> None:
    for number, node in world.nodes.items():
        node.host.ip(f"address replace fd55::{number}/64 dev eth0 nodad")
        node.address = f"fd55::{number}" if version == 6 else f"192.168.55.{number}"
    world.send()
    assert f" mtu {mtu} " in world.nodes[1].host.call(run, "ip", "link", "show", device_name(network_id(SECRET)))
    with (
        world.nodes[2].containers[SECRET].call(udp_server, 7000) as server,
        world.nodes[1].containers[SECRET].call(udp_client, address(SECRET, 2), 7000) as client,
        world.capture(1) as capture,
    ):
        client.setsockopt(socket.IPPROTO_IP, _MTU_DISCOVER, _DO_NOT_FRAGMENT)
        wait_for("the datagram arrives", lambda: client.send(MARKER.ljust(mtu - 28)) and arrives(server, 1))
    large = {(len(frame), frame[14] >> 4) for frame in capture.frames if len(frame) > 1000}
    assert large == {(1514, version)}
    assert not any(
        frame[20] == 44 if version == 6 else frame[20] & 0x20 for frame in capture.frames if len(frame) > 1000
    )


@spoils_fixtures
def test_conversion_loses_no_datagram_of_the_full_size(world: World) -> None:
    with world.stream(SECRET, 1, 2) as session:  # the leader, too, waits for the handshakes
        session.wait()
    with world.stream(PLAIN, 1, 2, size=1450 - 28) as stream:
        first = stream.wait()
        for _ in world.convert():
            last = stream.wait()
        with world.capture(1) as capture:
            stream.wait()
    assert stream.lost(first, last) <= 1  # the bridge moves its entry to the other device in two steps
    assert (capture.count(MARKER), capture.to_port(DATA_PATH_PORT)) == (0, [])


@pytest.mark.nightly
@spoils_fixtures
def test_node_behind_a_nat_sends_keepalives_and_is_reached_at_another_port(world: World) -> None:
    node, key = world.nodes[2], world.tunnels[1].key
    node.address = "192.168.55.200"  # no host has this address, so node 1 must learn the endpoint
    with closing(node.host.call(Nftables)) as nftables:
        nftables.run(
            "table ip nat { chain out { type nat hook postrouting priority 100; "
            f"udp sport {PORT} masquerade to :40000; }}; }}"
        )
    run("ip", "netns", "delete", node.encryption.device.namespace)
    node.host.call(run, "conntrack", "-F")
    node.host.call(node.kernel.check)
    world.send([1, 2])
    wait_for(
        "the keepalive", lambda: node.encryption.check_handshakes() or node.peers()[key].peer.keepalive == KEEPALIVE
    )
    with world.capture(1) as capture, world.stream(SECRET, 1, 2) as stream:
        stream.wait()
        world.nodes[1].host.call(world.nodes[1].kernel.check)
        world.send([1])
        world.nodes[1].encryption.check_handshakes()
        stream.wait()
    assert capture.to_port(40000)
    assert world.nodes[1].peers()[world.tunnels[2].key].peer.keepalive == 0


@pytest.mark.nightly
def test_node_sets_and_reads_many_peers(world: World) -> None:
    node, networks = world.nodes[3], world.networks(3)
    network, peers = networks[network_id(OTHER)], {}
    for number in range(500):
        last = f"{number // 250 + 1}.{number % 250 + 1}"
        tunnel = Tunnel(os.urandom(31) + b"\1", f"100.64.{last}")
        peers[last] = NetworkPeer(last, (f"10.{OTHER}.{last}",), last, f"192.168.{last}", tunnel=tunnel)
    began = time.monotonic()
    assert node.apply({network.id: replace(network, peers={**network.peers, **peers})}) == {}
    print(f"500 new peers: {time.monotonic() - began:.2f} s")
    found = {key: (state.peer.address, state.peer.endpoint) for key, state in node.peers().items()}
    assert found.pop(world.tunnels[1].key)
    assert found == {peer.tunnel.key: (peer.tunnel.address, peer.node_addr) for peer in peers.values() if peer.tunnel}
    world.send([3])
    assert len(node.peers()) == 1


@pytest.mark.nightly
def test_node_without_encrypted_networks_has_no_tunnel(world: World) -> None:
    node = world.nodes[3]
    assert node.apply({}) == {}
    assert not node.namespace.exists()
    wait_for("the port is closed", lambda: f":{PORT}" not in node.host.call(run, "ss", "-lun"))


def check_until_a_datagram_arrives(world: World, stream: Stream) -> None:
    """Show that the tunnel between the nodes 1 and 2 fails, and that their own checks repair it."""
    first = stream.sent + 1
    time.sleep(_HANDSHAKE_RETRY)
    assert max(stream.arrivals, default=0) < first

    def is_repaired() -> bool:
        for number in (1, 2):
            world.nodes[number].encryption.check_handshakes()
        time.sleep(0.5)
        return max(tuple(stream.arrivals), default=0) >= first

    wait_for("the tunnel works again", is_repaired)


@pytest.mark.nightly
@spoils_fixtures
def test_tunnel_recovers_after_both_clocks_were_ahead(world: World) -> None:
    one, two = world.nodes[1], world.nodes[2]
    for node in (one, two):
        node.forget_sessions()
    one.begin_handshake_ahead(two)
    two.begin_handshake_ahead(one)
    with world.stream(SECRET, 1, 2) as stream:
        check_until_a_datagram_arrives(world, stream)


@pytest.mark.nightly
@spoils_fixtures
def test_node_behind_a_nat_recovers_after_its_clock_was_ahead(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(plan, "SESSION_LIFETIME", _HANDSHAKE_RETRY)
    public, hidden = world.nodes[1], world.nodes[2]
    hidden.address = "192.168.55.200"  # no host has this address, so only node 2 can begin a handshake
    world.send([1, 2])
    with world.stream(SECRET, 2, 1) as stream:
        stream.wait()
    public.encryption.check_handshakes()
    hidden.begin_handshake_ahead(public)
    hidden.forget_sessions()
    with world.stream(SECRET, 2, 1) as stream:
        check_until_a_datagram_arrives(world, stream)


@pytest.mark.nightly
@spoils_fixtures
def test_steps_of_the_clock_disturb_no_session(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(device, "CHECK_PERIOD", 0.2)
    node, real_time = world.nodes[1], time.time
    with world.stream(SECRET, 1, 2) as stream:
        time.sleep(device.HANDSHAKE_DELAY)
        first = stream.wait()
        with world.capture(1) as capture:
            for step in (7200, 7200, -7200, -7200):
                monkeypatch.setattr(time, "time", lambda step=step: real_time() + step)
                time.sleep(0.5)
                node.encryption.check_handshakes()
                assert "node2" not in node.encryption.device.unreachable
        assert stream.lost(first, stream.wait()) == 0
    from_or_to_node_2 = [frame for frame in capture.to_port(PORT) if 2 in (frame[29], frame[33])]
    assert {frame[42] for frame in from_or_to_node_2} == {4}, "only data, and no handshake"
    assert node.encryption.keys.is_outdated
