"""The cluster's networks in the JSON of Docker's API."""

from collections.abc import Iterable, Mapping

from core.errors import InvalidArgument
from core.host_addresses import with_address
from core.model import (
    AttachedContainer,
    Network,
    NetworkAddress,
    NetworkSpec,
    Node,
    PublishMode,
    Service,
    Subnet,
    Task,
)
from core.settings.network_options import LAN_DRIVERS
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_meta, show_time, sorted_by_key
from worker.network.state import KnownNetwork

_VNI = "com.docker.network.driver.overlay.vxlanid_list"
_IPAM = "default"


def read_network_spec(body: object) -> NetworkSpec:
    fields = Fields(body)
    driver = fields.text("Driver") or "overlay"
    if driver not in LAN_DRIVERS:  # the error about such a driver names the alternatives
        fields.refuse("ConfigOnly", "ConfigFrom")
    if fields.maybe_flag("EnableIPv4") is False:
        raise InvalidArgument("EnableIPv4 cannot be false: the cluster's networks use IPv4")
    ipam = fields.child("IPAM")
    return NetworkSpec(
        name=fields.text("Name"),
        labels=fields.labels("Labels"),
        driver=driver,
        options=fields.labels("Options"),
        internal=fields.flag("Internal"),
        attachable=fields.flag("Attachable"),
        ingress=fields.flag("Ingress"),
        ipv6=fields.flag("EnableIPv6"),
        ipam_driver="" if ipam is None else ipam.text("Driver") or _IPAM,
        ipam_options=frozendict() if ipam is None else ipam.labels("Options"),
        subnets=() if ipam is None else tuple(_read_subnet(subnet) for subnet in ipam.children("Config")),
    )


def _read_subnet(fields: Fields) -> Subnet:
    return Subnet(
        subnet=fields.text("Subnet"),
        gateway=fields.text("Gateway"),
        ip_range=fields.text("IPRange"),
        reserved=fields.labels("AuxiliaryAddresses"),
    )


def show_network(network: Network) -> api.Network:
    """Return the network as `GET /networks` shows it. Only pyswarm has the field `Error`."""
    spec = network.spec
    return {
        "Name": spec.name,
        "Id": network.id,
        "Created": show_time(network.meta.created_at),
        "Scope": "swarm",
        "Driver": spec.driver,
        "EnableIPv4": True,
        "EnableIPv6": spec.ipv6,
        "IPAM": {
            "Driver": _IPAM,
            "Options": None,
            "Config": [
                {
                    **omit_zero(Subnet=subnet.subnet, IPRange=subnet.ip_range, Gateway=subnet.gateway),
                    **omit_zero(AuxiliaryAddresses=sorted_by_key(subnet.reserved)),
                }
                for subnet in network.subnets or spec.subnets
            ],
        },
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": spec.ingress,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": False,
        "Containers": None,
        "Options": _options(network) or None,
        "Labels": sorted_by_key(spec.labels) or None,
        **omit_zero(Error=network.error),
    }


def show_endpoints(
    network: Network,
    services: Iterable[Service],
    tasks: Iterable[Task],
    containers: Iterable[AttachedContainer],
    nodes: Iterable[Node],
) -> api.NetworkUsers:
    """Return what `?verbose=true` adds to a network: services with tasks, attached containers, and their nodes."""
    hosts = {node.id: node.status.addr for node in nodes}
    attached = [(item, address) for item in tasks if (address := address_in(network.id, item.addresses))]
    others = [(item, address) for item in containers if (address := address_in(network.id, item.addresses))]
    shown = {
        service.spec.name: _show_service(
            address_in(network.id, service.endpoint.virtual_ips),
            [
                _show_user(task.name, address, hosts.get(task.node_id, ""))
                for task, address in attached
                if task.service_id == service.id
            ],
            _ports(service) if network.spec.ingress else (),
        )
        for service in services
    }
    shown |= _show_containers([_show_user(item.name, address, hosts.get(item.node_id, "")) for item, address in others])
    used = {task.node_id for task, _ in attached} | {container.node_id for container, _ in others}
    return omit_zero(Services=shown, Peers=_show_nodes({key: addr for key, addr in hosts.items() if key in used}))


def show_local_endpoints(network: KnownNetwork) -> api.NetworkUsers:
    """Return the same as `show_endpoints`, but from this node's own data.

    This data has no names for services in the ingress network, so their ids are shown.
    """
    shown: dict[str, list[api.NetworkUser]] = {"": []}
    for peer in network.peers.values():
        if peer.addresses:
            user = _show_user(next(iter(peer.names), peer.task_id), peer.addresses[0], peer.node_addr)
            shown.setdefault(peer.service_id, []).append(user)
    services = {
        (service.names or (service.service_id,))[0]: _show_service(
            next(iter(service.virtual_ips), ""), shown.get(service.service_id, [])
        )
        for service in network.services.values()
    }
    nodes = {peer.node_id: peer.node_addr for peer in network.peers.values()}
    return omit_zero(Services=services | _show_containers(shown[""]), Peers=_show_nodes(nodes))


def _show_service(virtual_ip: str, users: list[api.NetworkUser], ports: Iterable[str] = ()) -> api.NetworkService:
    return {"VIP": virtual_ip, "Ports": list(ports), "LocalLBIndex": 0, "Tasks": users}


def _show_containers(users: list[api.NetworkUser]) -> dict[str, api.NetworkService]:
    """Return the attached containers in Docker's form: as the tasks of a service without a name."""
    return {"": _show_service("<nil>", users)} if users else {}


def _show_user(name: str, address: str, host: str) -> api.NetworkUser:
    """Return a task or container. `EndpointID` is empty, because only the container's own node has it."""
    return {"Name": name, "EndpointID": "", "EndpointIP": address, "Info": {"Host IP": host}}


def _show_nodes(addresses: Mapping[str, str]) -> list[api.NetworkPeer]:
    return [{"Name": node_id[:12], "IP": address} for node_id, address in addresses.items()]


def address_in(network_id: str, addresses: Iterable[NetworkAddress]) -> str:
    """Return the address in the network, without its prefix length, or an empty string if there is none."""
    return next((item.address.partition("/")[0] for item in addresses if item.network_id == network_id), "")


def show_attachments(task: Task, networks: Mapping[str, Network]) -> list[api.Attachment]:
    """Return the networks and addresses of a task. `networks` maps ids to the cluster's networks."""
    addresses: dict[str, list[str]] = {}
    for item in task.addresses:
        addresses.setdefault(item.network_id, []).append(item.address)
    return [
        {"Network": _show_attached(networks.get(network_id, Network(network_id))), "Addresses": held}
        for network_id, held in addresses.items()
    ]


def _show_attached(network: Network) -> api.AttachedNetwork:
    """Return the network in the form that tasks contain. `show_network` returns another form."""
    spec = network.spec
    return {
        **show_meta(network.id, network.meta),
        "Spec": {
            "Name": spec.name,
            "Labels": sorted_by_key(spec.labels),
            "DriverConfiguration": omit_zero(Name=spec.driver, Options=sorted_by_key(spec.options)),
            **omit_zero(
                IPv6Enabled=spec.ipv6,
                Internal=spec.internal,
                Attachable=spec.attachable,
                Ingress=spec.ingress,
                IPAMOptions=_show_ipam(network.subnets if spec.subnets else ()) if spec.ipam_driver else None,
            ),
            "Scope": "swarm",
        },
        "DriverState": {"Name": spec.driver, **omit_zero(Options=_options(network))},
        "IPAMOptions": _show_ipam(network.subnets),
    }


def _show_ipam(subnets: Iterable[Subnet]) -> api.IPAMOptions:
    configs: list[api.AttachedSubnet] = [
        omit_zero(Subnet=item.subnet, Range=item.ip_range, Gateway=item.gateway) for item in subnets
    ]
    return {"Driver": {"Name": _IPAM}, **omit_zero(Configs=configs)}


def _options(network: Network) -> dict[str, str]:
    return sorted_by_key({**omit_zero(**{_VNI: str(network.vni or "")}), **network.spec.options})


def _ports(service: Service) -> list[str]:
    return [
        f"Target: {port.target_port}, Publish: {with_address(port.host_ip, port.published_port)}"
        for port in service.endpoint.ports
        if port.publish_mode is PublishMode.INGRESS
    ]
