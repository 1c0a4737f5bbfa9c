"""Tests that workers and managers return the same fields for a network of the cluster."""

from core.codec import dump, load
from core.model import Meta, Network, NetworkSettings, NetworkSpec, Subnet
from manager.networks.network_entries import settings_of
from manager.state.store import Store
from pyswarm.daemon.wire.networks import show_network
from worker.network.state import KnownNetwork


def test_worker_and_manager_show_the_same_network_fields():
    spec = NetworkSpec("back", {"a": "b"}, attachable=True, internal=True, ipv6=True)
    subnets = (Subnet("10.8.0.0/24", "10.8.0.1"), Subnet("fd00:8::/64", "fd00:8::1"))
    network = Network("n" * 25, Meta(7, created_at=10**18, updated_at=10**18), spec, 4097, subnets)
    received = load(NetworkSettings, dump(settings_of(Store(), network)))
    assert show_network(KnownNetwork(network.id, received).as_object()) == show_network(network)
