from dataclasses import replace

import pytest

from core.model import DNSConfig, NetworkAddress, PortConfig, Protocol, PublishMode, Task
from tests.unit.worker.network.networks import known, network, network_id
from worker.executor.docker.config import endpoint_config
from worker.network import Attachment
from worker.network.attachments import attachments_of
from worker.network.default_route import corrections

FRONT = Attachment("front", ("10.0.1.5",), "", "10.0.1.1")
FRONT_IPV6 = Attachment("front6", ("10.0.2.5", "fd00:2::5"), "", "10.0.2.1")
BACK = Attachment("back", ("10.0.3.5",), "", "10.0.3.1", internal=True)
BACK_IPV6 = Attachment("back6", ("10.0.4.5", "fd00:4::5"), "", "10.0.4.1", internal=True)


@pytest.mark.parametrize("attachments", [(), (BACK_IPV6,), (FRONT, BACK), (FRONT, FRONT_IPV6, BACK_IPV6)])
def test_routes_stay_if_the_engine_chooses_the_right_network(attachments: tuple[Attachment, ...]) -> None:
    assert corrections(attachments) == []


def test_internal_network_has_a_lower_priority_for_the_default_route() -> None:
    assert [endpoint_config(each).get("GwPriority", 0) for each in (FRONT, BACK_IPV6)] == [0, -1]


@pytest.mark.parametrize(
    ("protocol", "mode", "order", "commands"),
    [
        (Protocol.UDP, PublishMode.INGRESS, (2, 3, 1), ["ip route replace default via 10.0.2.1"]),
        (Protocol.UDP, PublishMode.HOST, (3, 2, 1), []),
        (Protocol.TCP, PublishMode.INGRESS, (3, 2, 1), []),
    ],
)
def test_task_with_a_udp_port_of_the_routing_mesh_gets_its_default_route_in_the_ingress_network(
    protocol: Protocol, mode: PublishMode, order: tuple[int, ...], commands: list[str]
) -> None:
    ingress = replace(network(2), settings=replace(network(2).settings, ingress=True))
    networks = known(network(1, internal=True), ingress, network(3))
    addresses = tuple(NetworkAddress(network_id(number), f"10.0.{number}.5/24") for number in order)
    task = Task(ports=(PortConfig("", protocol, 53, 53, mode),), addresses=addresses)
    found = attachments_of(task, networks.values(), DNSConfig())
    assert [item.addresses for item in found] == [(f"10.0.{number}.5",) for number in order]
    assert corrections(found) == commands
