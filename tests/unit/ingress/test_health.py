"""What a node tells the routers for their health address."""

from dataclasses import replace

from core.model import Backend, IngressNetwork, IngressState, PublishedPort
from core.settings.routes import HTTP_PORT, HTTPS_PORT
from ingress.health import drained_ports, peer_routers
from ingress.plan import targets


def state_with_routers(count: int) -> IngressState:
    def port(published: int, target: int, proxy_port: int) -> PublishedPort:
        backends = (Backend(f"t{n}", f"n{n:02}", target_port=target, proxy_port=proxy_port) for n in range(count))
        return PublishedPort(published_port=published, backends=tuple(backends))

    return IngressState(ports=(port(80, HTTP_PORT, 1), port(443, HTTPS_PORT, 2), port(81, HTTP_PORT, 0)))


def peers(routers: int, node_id: str) -> list[str]:
    network = IngressNetwork("", "", {f"t{number}": f"10.0.0.{number}" for number in range(routers)}, {})
    return [peer.removesuffix(f":{HTTP_PORT}") for peer in peer_routers(state_with_routers(routers), network, node_id)]


def test_only_the_routers_http_port_of_a_drained_node_is_marked() -> None:
    state = state_with_routers(2)
    assert not drained_ports(state)
    assert [binding.port for binding in drained_ports(replace(state, is_drained=True))] == [80]


def test_router_probes_the_next_eight_nodes() -> None:
    assert peers(3, "n01") == ["10.0.0.2", "10.0.0.0"]
    assert peers(20, "n15") == [f"10.0.0.{number}" for number in (16, 17, 18, 19, 0, 1, 2, 3)]


def test_one_of_two_routers_probes_nothing() -> None:
    assert peers(2, "n00") == []


def test_node_that_loses_large_packets_leaves_ports_without_own_tasks_to_the_relay() -> None:
    state = state_with_routers(1)
    lossy = replace(state, is_lossy=True)
    network = IngressNetwork("", "", {"t0": "10.0.0.2"}, {"n00": "192.0.2.1"})
    cases = ((state, "n01"), (lossy, "n00"), (lossy, "n01"))
    assert [len(targets(each, network, {"t0": 60}, node_id)) for each, node_id in cases] == [3, 3, 0]
