"""The node's address after the machine's addresses have changed."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from core.errors import InvalidArgument
from core.host_port import HostPort
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node import addresses
from pyswarm.daemon.node.addresses import lost_address, node_addresses, own_address, remember_interfaces
from pyswarm.daemon.node.reconnecting import save_addresses
from pyswarm.daemon.node.state import Membership, StateDir
from pyswarm.daemon.node_api import ReconnectRequest

Interfaces = dict[str, list[str]]
CONFIG = DaemonConfig(Path("state"), Path("socket"), "", "", "", "human", "info")


@pytest.fixture
def state(tmp_path: Path) -> Iterator[StateDir]:
    with closing(StateDir(tmp_path / "state")) as made:
        yield made


@pytest.fixture
def interfaces(monkeypatch: pytest.MonkeyPatch) -> Interfaces:
    made = {"eth0": ["192.0.2.1", "2001:db8::1"]}
    monkeypatch.setattr(addresses, "interface_addresses", lambda: made)
    return made


def remember(state: StateDir, membership: Membership) -> None:
    remember_interfaces(CONFIG, state, membership, node_addresses(CONFIG, state, membership))


@pytest.mark.parametrize(
    ("advertised", "before", "after"),
    [
        ("", "192.0.2.1", "192.0.2.9"),
        ("eth0", "192.0.2.1", "192.0.2.9"),
        ("192.0.2.1", "192.0.2.1", "192.0.2.9"),
        ("2001:db8::1", "2001:db8::1", "2001:db8::9"),
        ("198.51.100.1", "198.51.100.1", "198.51.100.1"),  # the address of a NAT gateway
    ],
)
def test_node_uses_the_new_address_of_its_interface(
    state: StateDir, interfaces: Interfaces, advertised: str, before: str, after: str
) -> None:
    membership = Membership(f"[{advertised}]" if ":" in advertised else advertised, "")
    own = own_address(CONFIG, state, membership)
    assert own == HostPort(before, 2377)
    remember(state, membership)
    interfaces |= {"eth0": ["192.0.2.9", "2001:db8::9"], "wg0": ["203.0.113.1"]}
    assert own_address(CONFIG, state, membership) == HostPort(after, 2377)


def test_manager_listens_on_the_new_address(state: StateDir, interfaces: Interfaces) -> None:
    membership = Membership("192.0.2.1", "192.0.2.1:4000")
    remember(state, membership)
    interfaces["eth0"] = ["192.0.2.9"]
    assert node_addresses(CONFIG, state, membership).listening == HostPort("192.0.2.9", 4000)


def test_address_that_comes_back_is_used_again(state: StateDir, interfaces: Interfaces) -> None:
    membership = Membership("192.0.2.1", "")
    remember(state, membership)
    interfaces["eth0"] = ["192.0.2.9"]
    remember(state, membership)
    interfaces["eth0"] = ["192.0.2.9", "192.0.2.1"]
    assert own_address(CONFIG, state, membership) == HostPort("192.0.2.1", 2377)


def test_lost_address_on_lo_is_not_replaced_by_the_loopback_address(state: StateDir, interfaces: Interfaces) -> None:
    membership = Membership("198.51.100.1", "")
    interfaces["lo"] = ["127.0.0.1", "198.51.100.1"]
    remember(state, membership)
    interfaces["lo"] = ["127.0.0.1"]
    assert own_address(CONFIG, state, membership) == HostPort("198.51.100.1", 2377)


@pytest.mark.parametrize("given", ["eth1", "198.51.100.1"])
def test_data_path_follows_its_interface_and_its_loss_is_explained(
    state: StateDir, interfaces: Interfaces, given: str
) -> None:
    membership = Membership("eth0", "", data_path=given)
    interfaces["eth1"] = ["198.51.100.1"]
    remember(state, membership)
    interfaces["eth1"] = ["198.51.100.9"]
    assert node_addresses(CONFIG, state, membership).data_path == "198.51.100.9"
    assert lost_address(CONFIG, state, membership) == ""
    del interfaces["eth1"]
    assert "run `pyswarm reconnect --data-path-addr ADDR`" in lost_address(CONFIG, state, membership)


def test_address_of_a_nat_gateway_is_not_lost(state: StateDir, interfaces: Interfaces) -> None:
    membership = Membership("198.51.100.1", "0.0.0.0:2377")
    remember(state, membership)
    assert lost_address(CONFIG, state, membership) == ""


@pytest.mark.parametrize("advertised", ["", "eth0"])
def test_interface_keeps_its_ip_version(state: StateDir, interfaces: Interfaces, advertised: str) -> None:
    membership = Membership(advertised, "")
    interfaces["eth0"] = ["2001:db8::1"]
    remember(state, membership)
    interfaces["eth0"] = ["192.0.2.1", "2001:db8::9"]
    assert own_address(CONFIG, state, membership).host == "2001:db8::9"


def test_address_that_is_given_anew_is_used_as_it_is(state: StateDir, interfaces: Interfaces) -> None:
    membership = Membership("192.0.2.1", "0.0.0.0:2387", data_path="eth0")
    remember(state, membership)
    interfaces["eth0"] = ["10.0.0.5"]  # 192.0.2.1 is a NAT gateway's now
    request = ReconnectRequest(advertise_addr="192.0.2.1", listen_addr="10.0.0.5", data_path_addr="")
    save_addresses(CONFIG, state, membership, request, is_connected=False)
    assert state.load() == (saved := Membership("192.0.2.1", "10.0.0.5:2387"))
    assert own_address(CONFIG, state, saved) == HostPort("192.0.2.1", 2387)


@pytest.mark.parametrize(
    "wrong",
    [ReconnectRequest(("a b",)), ReconnectRequest(advertise_addr="eth7"), ReconnectRequest(data_path_addr="::")],
)
def test_wrong_address_changes_nothing(state: StateDir, interfaces: Interfaces, wrong: ReconnectRequest) -> None:
    state.save(membership := Membership("eth0", ""))
    with pytest.raises(InvalidArgument):
        save_addresses(CONFIG, state, membership, wrong, is_connected=True)
    assert state.load() == membership
