"""Findings about the addresses of nodes, and the check of a joining node's addresses."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from core.model import Network, NetworkSpec, Node, NodeState, Role
from manager.diagnosis import Code
from manager.diagnosis.cluster import of_objects
from manager.rules.node_addresses import check_joining
from manager.state.store.search import lookup
from tests.support.memory.volume_cluster import VolumeCluster


def with_addresses(*addresses: str, is_encrypted: bool = False) -> VolumeCluster:
    """Return a cluster of the managers `a` and `b`, and the worker `c`."""
    cluster = VolumeCluster()
    for name, address in zip("abc", addresses, strict=True):
        role = Role.WORKER if name == "c" else Role.MANAGER
        cluster.change_node(name, role=role, status=replace(cluster.node(name).status, addr=address))
    options = {"encrypted": "true"} if is_encrypted else {}
    cluster.write(lambda tx: tx.create(Network("back", spec=NetworkSpec("back", options=options))))
    return cluster


def skipped(cluster: VolumeCluster) -> dict[str, str]:
    findings = of_objects(cluster.store, cluster.now)
    return {item.subject.name: item.message for item in findings if item.code is Code.DATA_PATH}


@pytest.mark.parametrize("odd", "abc")
@pytest.mark.parametrize("state", [NodeState.READY, NodeState.DOWN])
@pytest.mark.parametrize(
    ("address", "reason"),
    [("2001:db8::1", "is an IPv6 address"), ("127.0.0.1", "is a loopback address"), ("w1", "is not the IP address")],
)
def test_only_the_node_with_an_unusable_address_is_named(odd: str, state: NodeState, address: str, reason: str):
    cluster = with_addresses(*(address if name == odd else f"192.0.2.{ord(name)}" for name in "abc"))
    cluster.change_node(odd, status=replace(cluster.node(odd).status, state=state))
    ((name, message),) = skipped(cluster).items()
    assert name == odd
    assert f"its address {address} {reason}" in message


def test_encrypted_networks_may_mix_ip_versions():
    assert not skipped(with_addresses("192.0.2.1", "192.0.2.2", "2001:db8::1", is_encrypted=True))


def test_old_entry_of_a_machine_that_has_joined_again_offers_its_labels():
    cluster = with_addresses("192.0.2.1", "192.0.2.3", "192.0.2.3")
    old, new = cluster.node("c"), cluster.node("b")
    cluster.change_node("c", spec=replace(old.spec, labels={"disk": "fast ssd"}))
    cluster.change_node("b", description=replace(new.description, hostname="db"))
    cluster.change_node("c", description=replace(old.description, hostname="db"))
    cluster.set_state("c", NodeState.DOWN)

    def command() -> str:
        (finding,) = (item for item in of_objects(cluster.store, cluster.now) if item.code is Code.NODE)
        assert "its machine has joined again as b" in finding.message + finding.remedy
        return finding.command

    assert command() == "pyswarm node update --label-add 'disk=fast ssd' b"
    cluster.change_node("b", spec=replace(new.spec, labels={"disk": "fast ssd"}))
    assert command() == "pyswarm node rm c"
    with pytest.raises(InvalidArgument, match=r"give one of the ids b \(ready\), c \(down\)"):
        lookup(cluster.store, Node, "db")


@pytest.mark.parametrize(("name", "command"), [("b", ""), ("c", "pyswarm node rm c")])
def test_removal_of_a_down_node_is_advised_only_for_a_worker(name: str, command: str):
    """`node rm` refuses a manager."""
    cluster = with_addresses(*IPV4)
    cluster.set_state(name, NodeState.DOWN)
    (finding,) = (item for item in of_objects(cluster.store, cluster.now) if item.code is Code.NODE)
    assert finding.command == command


IPV4 = ("192.0.2.1", "192.0.2.2", "192.0.2.3")


@pytest.mark.parametrize(
    ("members", "is_encrypted", "data_path", "of_host", "advice"),
    [
        (IPV4, False, "2001:db8::9", ["2001:db8::9"], "is an IPv6 address.*Give this machine an IPv4 address"),
        (IPV4, False, "2001:db8::9", ["192.0.2.9", "2001:db8::9"], "Join with `--advertise-addr 192.0.2.9`"),
        (IPV4, True, "2001:db8::9", ["2001:db8::9"], "could not reach the manager at 192.0.2.1"),
        (IPV4, False, "127.0.0.1", ["192.0.2.9", "127.0.0.1"], "is a loopback address.*--advertise-addr 192.0.2.9"),
        (IPV4, False, "192.0.2.1", ["192.0.2.9"], "is the address of the manager a"),
        (("127.0.0.1",) * 3, False, "192.0.2.9", ["192.0.2.9"], "`pyswarm reconnect .*` on the manager"),
    ],
)
def test_join_that_cannot_work_is_refused(members, is_encrypted: bool, data_path: str, of_host, advice: str):
    with pytest.raises(FailedPrecondition, match=advice):
        check_joining(with_addresses(*members, is_encrypted=is_encrypted).store, data_path, of_host)


@pytest.mark.parametrize(
    ("members", "is_encrypted", "data_path", "of_host"),
    [
        pytest.param(IPV4, False, "10.0.0.9", ["10.0.0.9"], id="private-address-behind-a-nat"),
        pytest.param(IPV4, False, "198.51.100.9", ["10.0.0.9"], id="public-address-of-a-nat"),
        pytest.param(IPV4, False, "192.0.2.3", ["10.0.0.9"], id="nat-of-another-worker"),
        pytest.param(IPV4, False, "192.0.2.1", ["192.0.2.1"], id="same-private-address-at-another-site"),
        pytest.param(IPV4, True, "2001:db8::9", ["192.0.2.9", "2001:db8::9"], id="both-versions-in-the-tunnel"),
        pytest.param(("127.0.0.1",) * 3, False, "127.0.0.1", [], id="one-machine"),
    ],
)
def test_join_that_works_at_least_in_part_is_accepted(members, is_encrypted: bool, data_path: str, of_host):
    check_joining(with_addresses(*members, is_encrypted=is_encrypted).store, data_path, of_host)


def test_join_with_the_own_address_of_a_worker_is_refused():
    cluster = with_addresses(*IPV4)
    cluster.change_node("c", description=replace(cluster.node("c").description, host_subnets=("192.0.2.0/24",)))
    with pytest.raises(FailedPrecondition, match="is the address of the worker c"):
        check_joining(cluster.store, "192.0.2.3", ["192.0.2.9"])
