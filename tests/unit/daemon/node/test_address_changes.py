"""The node's address after the machine's addresses have changed."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node import addresses
from pyswarm.daemon.node.addresses import HostPort, listen_address, own_address, remember_interfaces
from pyswarm.daemon.node.state import Membership, StateDir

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
    remember_interfaces(CONFIG, state, membership, own)
    interfaces |= {"eth0": ["192.0.2.9", "2001:db8::9"], "wg0": ["203.0.113.1"]}
    assert own_address(CONFIG, state, membership) == HostPort(after, 2377)


def test_manager_listens_on_the_new_address(state: StateDir, interfaces: Interfaces) -> None:
    membership = Membership("192.0.2.1", "192.0.2.1:4000")
    remember_interfaces(CONFIG, state, membership, HostPort("192.0.2.1", 4000))
    interfaces["eth0"] = ["192.0.2.9"]
    assert listen_address(CONFIG, state, membership) == HostPort("192.0.2.9", 4000)


def test_address_that_comes_back_is_used_again(state: StateDir, interfaces: Interfaces) -> None:
    membership = Membership("192.0.2.1", "")
    remember_interfaces(CONFIG, state, membership, HostPort("192.0.2.1", 2377))
    interfaces["eth0"] = ["192.0.2.9"]
    remember_interfaces(CONFIG, state, membership, HostPort("192.0.2.9", 2377))
    interfaces["eth0"] = ["192.0.2.9", "192.0.2.1"]
    assert own_address(CONFIG, state, membership) == HostPort("192.0.2.1", 2377)


def test_lost_address_on_lo_is_not_replaced_by_the_loopback_address(state: StateDir, interfaces: Interfaces) -> None:
    membership = Membership("198.51.100.1", "")
    interfaces["lo"] = ["127.0.0.1", "198.51.100.1"]
    remember_interfaces(CONFIG, state, membership, HostPort("198.51.100.1", 2377))
    interfaces["lo"] = ["127.0.0.1"]
    assert own_address(CONFIG, state, membership) == HostPort("198.51.100.1", 2377)
