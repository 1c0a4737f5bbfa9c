"""Networks and services for the allocator's tests, and the addresses that they get."""

from core.model import (
    Cluster,
    EndpointMode,
    EndpointSpec,
    Network,
    NetworkReference,
    NetworkSpec,
    Node,
    PortConfig,
    Service,
    ServiceSpec,
    Subnet,
    Task,
    TaskSpec,
)
from tests.support.memory.stage import Stage

INGRESS = Network(id="ingress", spec=NetworkSpec(name="ingress", ingress=True))


def network(network_id: str, *subnets: Subnet) -> Network:
    return Network(id=network_id, spec=NetworkSpec(name=network_id, subnets=subnets))


def service(service_id: str, *networks: str, mode: EndpointMode = EndpointMode.VIP, ports: int = 0) -> Service:
    task = TaskSpec(networks=tuple(map(NetworkReference, networks)))
    endpoint = EndpointSpec(mode, tuple(PortConfig(target_port=80 + number) for number in range(ports)))
    return Service(id=service_id, spec=ServiceSpec(name=service_id, task=task, endpoint=endpoint))


def put(stage: Stage, *items: Cluster | Node | Network | Service | Task) -> None:
    for item in items:
        stage.put(item)
    stage.run()


def subnets(stage: Stage, network_id: str) -> list[str]:
    found = stage.tx.network(network_id)
    assert found is not None
    return [subnet.subnet for subnet in found.subnets]


def virtual_ips(stage: Stage, service_id: str) -> dict[str, str]:
    return {item.network_id: item.address for item in stage.service(service_id).endpoint.virtual_ips}
