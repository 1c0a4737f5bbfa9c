from collections.abc import Iterator
from contextlib import closing

import pytest

from core.model import NetworkService
from tests.support.system.namespaces import Namespace
from tests.unit.worker.network.networks import HERE, known, network, network_id, peer
from worker.network.entries import change_entries
from worker.network.links import Links, processor_mask, read
from worker.network.plan import Plan, bridge_name, commands, device_name, plan

SERVICES = (NetworkService("db", ("db",), ("10.0.1.2",)), NetworkService("web", ("web",), ("10.0.1.3",)))


@pytest.fixture
def host() -> Iterator[Namespace]:
    with closing(Namespace("entries")) as made:
        bridge = bridge_name(network_id(1))
        made.ip(f"link add {bridge} type bridge")
        made.ip(f"link set {bridge} up")
        yield made


def with_peers(first: int, last: int, *services: NetworkService) -> Plan:
    """Return the plan for a network with the containers from `first` to `last` on another node."""
    peers = (peer(str(number), f"10.0.1.{number}", "there") for number in range(first, last + 1))
    return plan(known(network(1, *peers, services=services)), HERE)


@pytest.mark.root
def test_entries_change_without_a_process(host):
    before, after = with_peers(10, 150, SERVICES[0]), with_peers(11, 250, SERVICES[1])
    links = Links()
    assert host.call(links.apply, before) == {}
    changes = commands(before, after)
    assert changes.links == ()
    assert host.call(change_entries, (*changes.forwarding, *changes.addresses)) == []
    assert host.call(read) == after


@pytest.mark.root
def test_refused_changes_and_other_commands_are_returned(host):
    wanted = with_peers(10, 10)
    assert host.call(Links().apply, wanted) == {}
    device = device_name(network_id(1))
    remaining = [
        f"link set dev {device} learning off flood off",
        "neigh replace 10.0.1.11 lladdr 02:42:0a:00:01:0b dev missing nud permanent",
        f"fdb delete 02:42:0a:00:01:0b dev {device} self",
    ]
    added = f"neigh replace 10.0.1.12 lladdr 02:42:0a:00:01:0c dev {device} nud permanent"
    assert host.call(change_entries, [*remaining, added]) == remaining
    assert (device, "10.0.1.12") in host.call(read).neighbours


def test_mask_of_many_processors_has_groups_of_32_bits():
    assert [processor_mask(count) for count in (1, 32, 40, 64)] == ["1", "ffffffff", "ff,ffffffff", "ffffffff,ffffffff"]
