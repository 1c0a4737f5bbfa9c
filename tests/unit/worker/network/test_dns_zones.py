from dataclasses import replace

import pytest

from core.model import DNSConfig, NetworkChange, NetworkService
from tests.unit.worker.network.networks import HERE, known, network, peer
from worker.network import Standalone
from worker.network.dns.container_settings import engine_settings
from worker.network.dns.zones import dns_clients, zones
from worker.network.state import Networks

OUTSIDE = "192.0.2.53"
ITSELF = ("127.0.0.11", "::ffff:127.0.0.11", "0:0:0:0:0:FFFF:7f00:b", "10.0.1.1", "::ffff:10.0.2.1")
"""The addresses of a container's own resolver, and of the relay behind it."""


def lookup(networks: Networks, source: str, name: str) -> tuple[str, ...] | None:
    """Return what the container with the address `source` finds."""
    records = {zone.id: zone.records for zone in zones(networks, HERE)}
    (client,) = (item for item in dns_clients(networks, HERE, {}, {}) if item.address == source)
    return next((records[key][name] for key in client.zone_ids if name in records.get(key, ())), None)


def ingress(change: NetworkChange) -> NetworkChange:
    return replace(change, settings=replace(change.settings, ingress=True))


def test_name_with_the_prefix_tasks_resolves_to_the_serving_containers() -> None:
    db = NetworkService("db", ("DB", "store"), ("10.0.1.2",))
    peers = (peer("a", "10.0.1.3"), peer("b", "10.0.1.4", "there"), peer("c", "10.0.1.5", serving=False))
    (zone,) = zones(known(network(1, *peers, services=(db,))), HERE)
    assert zone.gateway == "10.0.1.1"
    virtual, serving = ("10.0.1.2",), ("10.0.1.3", "10.0.1.4")
    services = {"db": virtual, "store": virtual, "db.n1": virtual, "store.n1": virtual}
    assert zone.records == services | {f"tasks.{name}": serving for name in services}


def test_service_without_virtual_ip_resolves_to_its_serving_containers() -> None:
    (zone,) = zones(known(network(1, peer("a", "10.0.1.3"), services=(NetworkService("db", ("db",)),))), HERE)
    assert zone.records["db"] == ("10.0.1.3",)


def test_service_without_serving_containers_resolves_to_no_address() -> None:
    (zone,) = zones(known(network(1, services=(NetworkService("db", ("db",)),))), HERE)
    assert zone.records["db"] == zone.records["tasks.db"] == ()


def test_networks_are_searched_by_name_and_internal_networks_last() -> None:
    changes = [
        network(
            number,
            peer("a", f"10.0.{number}.3", service="web"),
            services=(NetworkService(f"db{number}", ("db",), (f"10.0.{number}.2",)),),
            internal=number == 1,
        )
        for number in (1, 2, 3)
    ]
    for networks in (known(*changes), known(*reversed(changes))):
        assert {lookup(networks, f"10.0.{number}.3", "db") for number in (1, 2, 3)} == {("10.0.2.2",)}
        assert lookup(networks, "10.0.1.3", "db.n3") == ("10.0.3.2",)


def test_own_stack_comes_before_other_stacks_in_all_networks() -> None:
    app = NetworkService("zz_app", ("zz_app",), stack="zz")
    foreign = NetworkService("aa_db", ("aa_db", "db"), ("10.0.1.2",), "aa")
    own = NetworkService("zz_db", ("zz_db", "db"), ("10.0.2.2",), "zz")
    first = (peer("a", "10.0.1.3", service="zz_app"), peer("b", "10.0.1.4", service="aa_db"))
    networks = known(
        network(1, *first, services=(app, foreign)),
        network(2, peer("a", "10.0.2.3", service="zz_app"), services=(app, own)),
    )
    found = [lookup(networks, "10.0.1.3", name) for name in ("db", "tasks.db", "aa_db", "db.n1")]
    assert found == [("10.0.2.2",), (), ("10.0.1.2",), ("10.0.1.2",)]


def test_only_a_starting_task_itself_finds_its_address_under_the_name_of_its_service() -> None:
    """The task's hostname is the service's name too."""
    starting = replace(peer("a", "10.0.1.3", serving=False), names=("db.1.a", "db"))
    peers, db = (starting, peer("b", "10.0.1.4", service="web")), NetworkService("db", ("db",))
    networks = known(network(1, *peers, services=(db,)))
    assert [lookup(networks, "10.0.1.3", name) for name in ("db", "tasks.db")] == [("10.0.1.3",), ()]
    assert lookup(networks, "10.0.1.4", "db") == ()
    networks = known(network(1, *peers, peer("c", "10.0.1.5", "there"), services=(db,)))
    assert lookup(networks, "10.0.1.3", "db") == ("10.0.1.5",)


def test_single_replica_finds_itself_under_the_names_that_only_its_service_has() -> None:
    db = NetworkService("db", ("db", "shared"), ("10.0.1.2",), resolves_to_self=True)
    web = NetworkService("web", ("web", "shared"), ("10.0.1.9",))
    peers = (peer("old", "10.0.1.3"), peer("new", "10.0.1.4", serving=False), peer("b", "10.0.1.5", service="web"))
    networks = known(network(1, *peers, services=(db, web)))
    for own in ("10.0.1.3", "10.0.1.4"):
        assert lookup(networks, own, "db") == (own,)
        assert lookup(networks, own, "shared") == ("10.0.1.2", "10.0.1.9")
    assert [lookup(networks, "10.0.1.5", name) for name in ("db", "web")] == [("10.0.1.2",), ("10.0.1.9",)]


def test_each_address_of_a_container_has_a_reverse_name() -> None:
    both = replace(peer("a", ""), addresses=("10.0.1.3", "fd00::3"), names=("db.1.a", "host"))
    for name in ("3.1.0.10.in-addr.arpa", f"3.{'0.' * 29}d.f.ip6.arpa"):
        assert lookup(known(network(1, both)), "10.0.1.3", name) == ("db.1.a.n1.",)


@pytest.mark.parametrize(
    ("internal", "own", "forwarded", "of_engine"),
    [
        (False, (), None, ()),
        (True, (), (), ()),
        (False, (OUTSIDE,), (OUTSIDE,), ()),
        (True, (OUTSIDE,), (), ()),
        (True, (OUTSIDE, "10.0.1.4"), ("10.0.1.4",), ("10.0.1.4",)),
        (False, ("10.0.1.5", OUTSIDE), (), ("10.0.1.5", OUTSIDE)),
        (False, (OUTSIDE, "127.0.0.1"), (OUTSIDE,), ("127.0.0.1",)),
        (True, ("127.0.0.53",), (), ("127.0.0.53",)),
        (False, ("0.0.0.0", "::ffff:127.0.0.1"), (), ("0.0.0.0", "::ffff:127.0.0.1")),
        (False, ("10.0.3.3", OUTSIDE), (OUTSIDE,), ()),
        (False, ("10.0.2.3",), (), ("10.0.2.3",)),
        *((False, (itself,), (), ()) for itself in ITSELF),
        *((False, (itself, OUTSIDE), (OUTSIDE,), ()) for itself in ITSELF),
        (False, ("127.0.0.1", "127.0.0.11", OUTSIDE), (), ("127.0.0.1", OUTSIDE)),
    ],
)
def test_servers_are_divided_between_the_relay_and_the_engine(internal, own, forwarded, of_engine) -> None:
    peers = (peer("a", "10.0.1.3"), peer("near", "10.0.1.4"), peer("far", "10.0.1.5", "there"))
    networks = known(network(1, *peers, internal=internal), ingress(network(2, peer("a", "10.0.2.3"))))
    on_node = {**networks, **known(network(3, peer("foreign", "10.0.3.3")))}
    found = {client.address: client.nameservers for client in dns_clients(on_node, HERE, {"a": own}, {})}
    assert found["10.0.1.3"] == found["10.0.2.3"] == forwarded
    assert engine_settings(DNSConfig(own), list(networks.values()), DNSConfig()).nameservers == of_engine


def test_network_of_the_engine_is_a_way_out_only_for_an_attached_container() -> None:
    networks = known(network(1, peer("a", "10.0.1.3", service=""), peer("b", "10.0.1.4"), internal=True))
    described = dict.fromkeys(("10.0.1.3", "10.0.1.4"), Standalone((OUTSIDE,), has_external_access=True))
    assert [client.nameservers for client in dns_clients(networks, HERE, {}, described)] == [(OUTSIDE,), ()]


def test_servers_of_the_engine_replace_those_of_the_host() -> None:
    networks = known(network(1, peer("a", "10.0.1.3")), network(2, peer("b", "10.0.2.3"), internal=True))
    assert [client.nameservers for client in dns_clients(networks, HERE, {}, {}, (OUTSIDE,))] == [(OUTSIDE,), ()]


@pytest.mark.parametrize(
    ("search", "options", "defaults", "expected"),
    [
        ((), (), (("a",), ("edns0",)), ((), ())),
        (("b",), ("ndots:2",), (("a",), ()), (("b", "pyswarm.internal"), ("ndots:2",))),
        ((".",), ("ndots:2",), (("a",), ()), (("pyswarm.internal",), ("ndots:2",))),
        ((), (), (("a", "b"), ("ndots:5",)), (("a", "b", "pyswarm.internal"), ())),
        ((), ("rotate",), ((), ("ndots:5",)), ((), ("rotate",))),
        ((), (), (("a",), ("edns0", "ndots:0")), (("pyswarm.internal", "a"), ("edns0", "ndots:1"))),
    ],
)
def test_container_with_ndots_gets_the_search_domain(search, options, defaults, expected) -> None:
    assert engine_settings(DNSConfig((), search, options), (), DNSConfig((), *defaults)) == DNSConfig((), *expected)


def test_private_names_resolve_only_for_the_tasks_of_their_stack() -> None:
    services = (
        NetworkService("shop", ("shop_db",), ("10.0.1.2",), "shop", ("db", "proxy", "only")),
        NetworkService("blog", ("blog_db",), ("10.0.1.3",), "blog", ("db",)),
        NetworkService("proxy", ("proxy",), ("10.0.1.4",)),
    )
    peers = [
        peer(item.service_id, f"10.0.1.1{number}", service=item.service_id) for number, item in enumerate(services)
    ]
    networks = known(network(1, *peers, services=services))
    names = ("db", "tasks.db.n1", "only", "proxy", "shop_db")
    assert [[lookup(networks, item.addresses[0], name) for name in names] for item in peers] == [
        [("10.0.1.2",), ("10.0.1.10",), ("10.0.1.2",), ("10.0.1.2",), ("10.0.1.2",)],
        [("10.0.1.3",), ("10.0.1.11",), None, ("10.0.1.4",), ("10.0.1.2",)],
        [None, None, None, ("10.0.1.4",), ("10.0.1.2",)],
    ]
