"""Published ports and virtual IPs: requested (EndpointSpec) and allocated (Endpoint)."""

from core.host_addresses import parse_host_address
from core.model import Endpoint, EndpointMode, EndpointSpec, PortConfig, Protocol, PublishMode
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.names import ENDPOINT_MODES, PROTOCOLS, PUBLISH_MODES, api_name

_MAX_PORT = 65535


def read_endpoint_spec(fields: Fields | None) -> EndpointSpec | None:
    if fields is None:
        return None
    return EndpointSpec(
        mode=fields.choice("Mode", ENDPOINT_MODES, EndpointMode.VIP),
        ports=tuple(_read_port(port) for port in fields.children("Ports")),
    )


def stated_host_addresses(body: object) -> list[bool]:
    """Return for each port of a service's spec whether it has the field `HostIP`, which Docker does not have."""
    endpoint = Fields(body).child("EndpointSpec")
    return [port.has("HostIP") for port in endpoint.children("Ports")] if endpoint else []


def show_endpoint_spec(spec: EndpointSpec) -> api.EndpointSpec:
    return {"Mode": api_name(spec.mode), **omit_zero(Ports=show_ports(spec.ports))}


def show_endpoint(endpoint: Endpoint, spec: EndpointSpec | None) -> api.Endpoint:
    """Return the endpoint. It is empty for a service without ports and networks, as in Docker."""
    virtual_ips = [api.VirtualIP(NetworkID=item.network_id, Addr=item.address) for item in endpoint.virtual_ips]
    if not endpoint.ports and not virtual_ips:
        return {"Spec": {}}
    return {
        "Spec": show_endpoint_spec(spec or EndpointSpec()),
        **omit_zero(Ports=show_ports(endpoint.ports), VirtualIPs=virtual_ips),
    }


def show_ports(ports: tuple[PortConfig, ...]) -> list[api.Port]:
    return [
        {
            **omit_zero(Name=port.name),
            "Protocol": api_name(port.protocol),
            **omit_zero(TargetPort=port.target_port, PublishedPort=port.published_port),
            "PublishMode": api_name(port.publish_mode),
            **omit_zero(HostIP=port.host_ip),
        }
        for port in ports
    ]


def _read_port(fields: Fields) -> PortConfig:
    return PortConfig(
        name=fields.text("Name"),
        protocol=fields.choice("Protocol", PROTOCOLS, Protocol.TCP),
        target_port=fields.integer("TargetPort", high=_MAX_PORT),
        published_port=fields.integer("PublishedPort", high=_MAX_PORT),
        publish_mode=fields.choice("PublishMode", PUBLISH_MODES, PublishMode.INGRESS),
        host_ip=parse_host_address(fields.text("HostIP")),
    )
