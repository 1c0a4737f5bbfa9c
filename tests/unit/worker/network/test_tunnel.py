"""The plans for the tunnel of encrypted networks, and the file with its keys."""

import time
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

from core.model import NetworkChange, NetworkPeer
from core.model.tunnels import PORT, Tunnel
from core.ports import DATA_PATH_PORT
from tests.unit.worker.network.networks import ADDRESSES, HERE, known, network, network_id, peer
from worker.network.firewall_requirements import of_networks
from worker.network.plan import NodeLink, Underlay, commands, device_name, mtu, plan
from worker.network.rules import rules
from worker.network.tunnel.keys import Keys
from worker.network.tunnel.plan import (
    KEEPALIVE,
    SESSION_LIFETIME,
    KeyPair,
    Peer,
    PeerState,
    configured,
    filter_table,
    peer_changes,
    peers_to_reset,
    tunnel_plan,
    waiting_for_handshake,
    with_sessions,
)

KEY = KeyPair(b"private", b"own")
LINK = NodeLink(ADDRESSES[HERE])
OWN = replace(peer("own", "10.0.1.2"), tunnel=Tunnel(KEY.public, "100.64.0.1"))
OTHER = replace(peer("other", "10.0.1.3", "there"), tunnel=Tunnel(b"other", "100.64.0.2"))
PEER = Peer("100.64.0.2", ADDRESSES["there"])
NOW = 10_000


def encrypted(number: int, *peers: NetworkPeer, **options: str) -> NetworkChange:
    change = network(number, *peers)
    assert change.settings is not None
    return replace(change, settings=replace(change.settings, options={"encrypted": "", **options}))


def test_peers_are_only_the_nodes_of_encrypted_networks() -> None:
    strangers = [NetworkPeer(f"t{n}", (f"10.0.2.{n}",), f"n{n}", f"192.0.2.{n}") for n in range(10, 200)]
    found = tunnel_plan(known(encrypted(1, OWN, OTHER), network(2, *strangers), encrypted(3, OWN)), HERE, KEY, LINK)
    assert (found.address, found.peers, found.nodes) == ("100.64.0.1", {b"other": PEER}, {b"other": "there"})
    assert filter_table(found).chains == {
        "input": ("udp dport 4789 @th,96,24 vmap { 4097 : jump network_4097 }",),
        "network_4097": ("ip saddr { 100.64.0.2 } accept",),
    }


@pytest.mark.parametrize("tunnel", [None, Tunnel(b"lost", "100.64.0.1")], ids=["no key", "another key"])
def test_node_has_no_peers_until_the_leader_knows_its_key(tunnel: Tunnel | None) -> None:
    found = tunnel_plan(known(encrypted(1, replace(OWN, tunnel=tunnel), OTHER)), HERE, KEY, LINK)
    assert (found.address, found.peers) == ("", {})


def test_rotation_accepts_both_keys_of_a_peer_and_sends_to_the_first() -> None:
    own = replace(OWN, tunnel=Tunnel(b"old", "100.64.0.1", KEY.public, "100.64.0.4"))
    other = replace(OTHER, tunnel=Tunnel(b"other", "100.64.0.2", b"next", "100.64.0.3"))
    networks = known(encrypted(1, own, other))
    found = tunnel_plan(networks, HERE, KEY, NodeLink())
    assert found.address == "100.64.0.4"
    assert found.peers == {b"other": PEER._replace(keepalive=KEEPALIVE), b"next": PEER._replace(address="100.64.0.3")}
    assert found.senders == {(DATA_PATH_PORT, 4097): {"100.64.0.2", "100.64.0.3"}}
    assert list(found.nodes) == [b"other"]
    assert list(plan(networks, HERE).nodes.values()) == ["100.64.0.2"]


def test_encrypted_network_never_uses_the_address_of_a_node() -> None:
    networks = known(encrypted(1, OWN, replace(OTHER, tunnel=None)))
    assert plan(networks, HERE).nodes == {}
    assert plan(networks, HERE, has_tunnel=False).devices == {}
    assert rules(networks, HERE).elements["nodes4"] == {}


def test_device_outside_the_tunnel_is_replaced() -> None:
    wanted, name = plan(known(encrypted(1, OWN)), HERE), device_name(network_id(1))
    outside = wanted._replace(devices={name: wanted.devices[name]._replace(is_encrypted=False)})
    delete, add, _ = commands(outside, wanted, Underlay("hidden", 3)).links
    assert delete == f"link delete {name}"
    assert " link-netns hidden type vxlan dev if3 " in add


def test_conversion_replaces_no_device_and_keeps_the_mtu() -> None:
    plain = network(1, OWN, OTHER)
    checking = replace(plain.settings, is_converting=True)
    switching = replace(checking, options={"encrypted": "true"}, is_converted=True)
    stages = (plain.settings, checking, switching, replace(switching, is_converting=False))
    plans = [plan(known(replace(plain, settings=settings)), HERE, LINK) for settings in stages]
    changes = [commands(old, new, Underlay("hidden", 3)).links for old, new in pairwise(plans)]
    assert [[line.split()[1] for line in lines] for lines in changes] == [["add", "set"], [], ["delete"]]
    destinations = [found.nodes[port] for found in plans for port in found.ports]
    assert destinations == 2 * [OTHER.node_addr] + 2 * [OTHER.tunnel.address]
    assert {device.mtu for found in plans for device in found.devices.values()} == {1450}


@pytest.mark.parametrize(
    ("link", "option", "expected"),
    [
        (LINK, "", 1390),
        (NodeLink("fd00::1"), "", 1370),
        (LINK._replace(mtu=1400), "", 1290),
        (LINK, "1450", 1390),
        (LINK._replace(mtu=9000), "", 1390),
        (LINK._replace(mtu=9000), "8000", 8000),
    ],
)
def test_mtu_leaves_space_for_both_headers(link: NodeLink, option: str, expected: int) -> None:
    (found,) = known(encrypted(1, **{"com.docker.network.driver.mtu": option})).values()
    assert mtu(found, link) == expected


@pytest.mark.parametrize(
    ("own", "other", "expected"),
    [
        ("", "10.0.0.2", True),
        ("10.0.0.1", "8.8.8.8", True),
        ("10.0.0.1", "10.9.0.2", False),
        ("1.1.1.1", "8.8.8.8", False),
    ],
)
def test_only_a_node_behind_a_nat_needs_keepalives(own: str, other: str, expected: bool) -> None:
    assert NodeLink(own).may_use_nat(other) == expected


def test_changes_keep_learned_endpoints_and_begin_no_handshake() -> None:
    behind_nat, moved = PEER._replace(keepalive=KEEPALIVE), PEER._replace(endpoint="192.0.2.9")
    current = dict.fromkeys((b"same", b"gone", b"changed", b"moved"), PEER)
    assert peer_changes(current, {b"same": PEER, b"changed": behind_nat, b"moved": moved, b"new": behind_nat}) == {
        b"gone": None,
        b"changed": behind_nat._replace(endpoint=""),
        b"moved": moved,
        b"new": PEER,
    }


@pytest.mark.parametrize(("age", "is_reset"), [(SESSION_LIFETIME - 1, False), (SESSION_LIFETIME, True)])
def test_learned_endpoint_is_reset_only_without_a_session(age: int, is_reset: bool) -> None:
    states = with_sessions({b"a": PeerState(PEER._replace(endpoint="198.51.100.1"), handshake=1)}, {}, NOW - age)
    wanted = {b"a": PEER}
    assert peer_changes(configured(states, wanted, NOW), wanted) == (wanted if is_reset else {})


def test_idle_peer_needs_no_handshake() -> None:
    expired = PeerState(PEER, NOW - 500, sent=100)
    states = {
        b"idle": expired,
        b"connected": PeerState(PEER, NOW - 5, sent=200, session_end=NOW + 1),
        b"never": PeerState(PEER),
        b"used": expired._replace(sent=200),
        b"still": expired,
    }
    waiting = {b"still": 0.0, b"connected": 0.0}
    assert list(waiting_for_handshake(states, dict.fromkeys(states, expired), waiting, NOW)) == [
        b"never",
        b"used",
        b"still",
    ]


@pytest.mark.parametrize("clock_error", [0, 7200, -7200])
def test_peer_is_reset_once_and_only_after_its_session_whatever_the_clock(clock_error: int) -> None:
    device = {b"a": PeerState(PEER, NOW + clock_error, sent=100, received=100)}
    before: dict[bytes, PeerState] = {}
    resets = []
    for elapsed in range(0, 600, 10):
        states = with_sessions(device, before, NOW + elapsed)
        assert not list(waiting_for_handshake(states, before, {}, NOW + elapsed))
        if peers_to_reset(states, before, NOW + elapsed):
            resets.append(elapsed)
            device = {b"a": PeerState(PEER)}
        before = states
    assert resets == [SESSION_LIFETIME]


def test_peer_is_not_reset_while_its_handshakes_arrive() -> None:
    assert not peers_to_reset({b"a": PeerState(PEER, received=296)}, {b"a": PeerState(PEER, received=148)}, NOW)


def test_new_device_has_no_session() -> None:
    before = with_sessions({b"a": PeerState(PEER, NOW)}, {}, NOW)
    states = with_sessions({b"a": PeerState(PEER)}, before, NOW + 10)
    assert list(waiting_for_handshake(states, before, {}, NOW + 10)) == [b"a"]


@pytest.mark.parametrize("restarts", [False, True])
def test_key_is_replaced_once_after_the_clock_has_gone_back(tmp_path: Path, restarts: bool) -> None:
    file = tmp_path / "key"
    keys = Keys(file, b"one")
    keys.create_key()
    now = time.time()
    for moment in (now, now - 1, now + 7200, now + 9000):
        keys.follow_clock(moment)
        assert not keys.is_outdated
    keys = Keys(file, b"one") if restarts else keys
    keys.follow_clock(now + 1810)
    assert keys.is_outdated
    assert Keys(file, b"one").is_outdated
    keys.create_key()
    keys.switch()
    for later in (keys, Keys(file, b"one")):
        later.follow_clock(now + 1820)
        assert not later.is_outdated


def test_firewall_must_accept_only_the_ports_in_use() -> None:
    def ports(*changes: NetworkChange) -> set[int]:
        return {packet.port for need in of_networks(known(*changes), HERE) for packet in need.packets} & {PORT, 4789}

    assert (ports(encrypted(1, OTHER)), ports(network(2, OTHER))) == ({PORT}, {4789})


def test_keys_survive_a_restart_in_each_step_of_a_rotation(tmp_path: Path) -> None:
    file = tmp_path / "key"
    first = Keys(file, b"one").create_key()
    assert file.stat().st_mode & 0o777 == 0o600
    assert (Keys(file, b"one").is_outdated, Keys(file, b"two").is_outdated) == (False, True)
    second = Keys(file, b"two").create_key()
    keys = Keys(file, b"three")
    assert (keys.current, keys.next_public, keys.is_outdated) == (first, second.public, False)
    keys.switch()
    assert (Keys(file, b"three").current, keys.next_public, keys.is_outdated) == (second, b"", True)
    assert first.private.hex() not in file.read_text()
    assert repr(second.private) not in repr(second)


@pytest.mark.parametrize(
    "content", [b"", b"\xff", b"null", b"{}", b"[1]", b'[["00", ""]]', b'[["zz", ""]]', b"[[1, 2]]"]
)
def test_damaged_file_has_no_key(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "key").write_bytes(content)
    assert Keys(tmp_path / "key", b"one").current is None
