"""Connects standalone containers to attachable networks of the cluster."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from urllib.parse import parse_qs, quote, urlencode

from aiohttp import web

from core.errors import InvalidArgument, NotFound, PyswarmError
from core.model import DNSConfig, Network, NetworkAddress, NetworkReference
from pyswarm.daemon.http.errors import ApiError, cluster_error
from pyswarm.daemon.http.request import ENGINE_VERSION, engine_of, node_of
from pyswarm.daemon.node_api import ATTACHMENT_LABEL, DNS_LABEL, Attached, Attachments, AttachRequest
from pyswarm.daemon.proxy.engine_networks import find_engine_network
from pyswarm.daemon.proxy.swarm_objects import refuse_unknown_network
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import Json
from worker.engine_calls.compatibility import number
from worker.executor.docker.config import SEVERAL_NETWORKS_API, endpoint_config
from worker.executor.labels import TASK_LABEL
from worker.network.engine import LABEL

_ENGINE_MODES = ("", "default", "bridge", "host", "none", "nat")
"""The values of NetworkMode for the engine's built-in networks."""
_JSON = [("Content-Type", "application/json")]


@dataclass(frozen=True, slots=True)
class RequestedNetwork:
    """A network to which a request connects a container."""

    ref: str
    """The network's name or id."""
    endpoint: Json
    """The container's settings in this network."""


async def create_container(request: web.Request, path: str, headers: Sequence[tuple[str, str]]) -> web.Response | None:
    """Create a container in attachable networks. Return None if the request names no network of the cluster."""
    attachments = node_of(request).attachments()
    config = _parsed(await request.read())
    found: dict[str, Network] = {}
    if attachments is not None and config is not None:
        for wanted in requested_networks(config):
            network = await _find(request, attachments, wanted.ref)
            if network is not None:
                found[wanted.ref] = network
    if attachments is None or config is None or not found:
        return None
    version = request.match_info.get("version")
    name = parse_qs(path.partition("?")[2]).get("name", [""])[0]
    try:
        async with attachments.attach(attach_request(config, found, name)) as attached:
            ids = {ref: network.id for ref, network in found.items()}
            newest = number(request.app[ENGINE_VERSION].api_version)
            # If the client's API version is before `SEVERAL_NETWORKS_API`, the MAC address belongs at the top level of
            # the request. An engine that does not support `SEVERAL_NETWORKS_API` needs no MAC address: like pyswarm, it
            # derives the MAC address from the IPv4 address.
            with_mac = version is not None and number(version) < SEVERAL_NETWORKS_API <= newest
            body = json.dumps(with_networks(config, ids, attached, with_mac=with_mac)).encode()
            kept = [(key, value) for key, value in headers if key.lower() != "content-length"]
            async with engine_of(request).request("POST", path, version, kept, body) as response:
                return web.Response(
                    status=response.status, body=await response.read(), content_type=response.content_type
                )
    except PyswarmError as error:
        raise attach_error(", ".join(network.spec.name for network in found.values()), error) from error


async def connect_container(request: web.Request, network: Network, options: Json) -> web.Response:
    attachments = node_of(request).attachments()
    assert attachments is not None
    container = await _inspect(request, str(options.get("Container", "")))
    if TASK_LABEL in (container["Config"].get("Labels") or {}):
        raise ApiError(
            403,
            f"container {options['Container']} belongs to a service: to connect the service, use "
            f"`docker service update --network-add {network.spec.name}`",
        )
    endpoint = options.get("EndpointConfig") or {}
    _check_endpoint(endpoint, "EndpointConfig")
    wanted = AttachRequest(
        networks=(_reference(network, endpoint, container["Config"].get("Hostname", "")),),
        requested=tuple(_requested(network, endpoint)),
        container_id=container["Id"],
        name=container["Name"].removeprefix("/"),
    )
    try:
        async with attachments.attach(wanted) as attached:
            connection = attached.networks[network.id]
            body = {"Container": container["Id"], "EndpointConfig": {**endpoint, **endpoint_config(connection)}}
            return await _post(request, network, connection.network, "connect", body)
    except PyswarmError as error:
        raise attach_error(network.spec.name, error) from error


async def disconnect_container(request: web.Request, network: Network, options: Json) -> web.Response:
    attachments = node_of(request).attachments()
    assert attachments is not None
    name = await _engine_name(request, network)
    if name is None:
        raise ApiError(404, f"container {options.get('Container')} is not connected to network {network.spec.name}")
    response = await _post(request, network, name, "disconnect", options)
    await attachments.refresh()
    return response


def attach_error(network: str, error: PyswarmError) -> ApiError:
    shown = cluster_error(error)
    return ApiError(shown.status, f"Could not attach to network {network}: {shown.message}")


def requested_networks(config: Json) -> Iterator[RequestedNetwork]:
    """Yield the user-defined networks in a request to create a container."""
    endpoints = (config.get("NetworkingConfig") or {}).get("EndpointsConfig") or {}
    mode = (config.get("HostConfig") or {}).get("NetworkMode") or ""
    for ref in dict.fromkeys((mode, *endpoints)):
        if ref not in _ENGINE_MODES and not ref.startswith("container:"):
            yield RequestedNetwork(ref, endpoints.get(ref) or {})


def attach_request(config: Json, networks: Mapping[str, Network], name: str) -> AttachRequest:
    """`networks` maps `RequestedNetwork.ref` to the cluster's networks."""
    chosen = [
        (networks[wanted.ref], wanted.endpoint) for wanted in requested_networks(config) if wanted.ref in networks
    ]
    return AttachRequest(
        networks=tuple(_reference(network, endpoint, config.get("Hostname", "")) for network, endpoint in chosen),
        requested=tuple(address for network, endpoint in chosen for address in _requested(network, endpoint)),
        name=name,
        dns=_own_dns(config),
    )


def with_networks(config: Json, ids: Mapping[str, str], attached: Attached, *, with_mac: bool) -> Json:
    """Return the request's body for the engine. `ids` maps `RequestedNetwork.ref` to the ids of the cluster's networks.

    `with_mac` adds the MAC address at the top level, as API versions before `SEVERAL_NETWORKS_API` expect.
    """
    host = dict(config.get("HostConfig") or {})
    connections = {ref: attached.networks[network_id] for ref, network_id in ids.items()}
    endpoints = dict((config.get("NetworkingConfig") or {}).get("EndpointsConfig") or {})
    for ref, connection in connections.items():
        endpoints[connection.network] = {**(endpoints.pop(ref, None) or {}), **endpoint_config(connection)}
    mode = host.get("NetworkMode") or ""
    first = connections.get(mode) or next(iter(connections.values()))
    if mode in connections:
        host["NetworkMode"] = first.network
    host |= first.dns_settings()
    labels = {**(config.get("Labels") or {}), ATTACHMENT_LABEL: attached.id}
    if servers := _own_dns(config).nameservers:
        labels[DNS_LABEL] = ",".join(servers)
    changed = {**config, "HostConfig": host, "NetworkingConfig": {"EndpointsConfig": endpoints}, "Labels": labels}
    if with_mac:
        changed["MacAddress"] = first.mac
    return changed


def _own_dns(config: Json) -> DNSConfig:
    host = Fields(config).child("HostConfig") or Fields({})
    return DNSConfig(host.texts("Dns"), host.texts("DnsSearch"), host.texts("DnsOptions"))


def _reference(network: Network, endpoint: Json, hostname: str) -> NetworkReference:
    if endpoint.get("MacAddress"):
        raise InvalidArgument("the managers choose the MAC address in a network of the cluster: omit it")
    aliases = dict.fromkeys((*(endpoint.get("Aliases") or ()), *([hostname] if hostname else ())))
    return NetworkReference(network.id, tuple(aliases), frozendict(endpoint.get("DriverOpts") or {}))


def _requested(network: Network, endpoint: Json) -> Iterator[NetworkAddress]:
    wanted = endpoint.get("IPAMConfig") or {}
    if wanted.get("IPv6Address"):
        raise InvalidArgument(
            "the IPv6 address in a network of the cluster depends on the IPv4 address: choose the IPv4 address (--ip)"
        )
    if wanted.get("IPv4Address"):
        yield NetworkAddress(network.id, wanted["IPv4Address"])


async def _find(request: web.Request, attachments: Attachments, ref: str) -> Network | None:
    """Return the cluster's attachable network `ref`, if there is one."""
    local = await find_engine_network(request, ref)
    labels = (local.get("Labels") if local else None) or {}
    if local is not None and LABEL not in labels:
        return None
    try:
        return await attachments.find_network(ref if local is None else labels[LABEL])
    except NotFound:
        if local is None:
            await refuse_unknown_network(request, ref)
        return None
    except PyswarmError as error:
        raise attach_error(ref, error) from error


async def _engine_name(request: web.Request, network: Network) -> str | None:
    """Return the network's name in this node's engine, or None if the engine does not have the network."""
    query = urlencode({"filters": json.dumps({"label": [f"{LABEL}={network.id}"]})})
    async with engine_of(request).request("GET", f"/networks?{query}", None) as response:
        found = await response.json()
    return found[0]["Name"] if response.status == 200 and found else None


async def _inspect(request: web.Request, container: str) -> Json:
    async with engine_of(request).request("GET", f"/containers/{quote(container, safe='')}/json", None) as response:
        found: Json = await response.json()
    if response.status != 200:
        raise ApiError(response.status, found.get("message", ""))
    return found


async def _post(request: web.Request, network: Network, engine_name: str, change: str, body: Json) -> web.Response:
    """Ask the engine to `connect` or `disconnect` a container.

    Old API versions ignore MAC addresses. So the request uses the newest version.
    """
    path = f"/networks/{engine_name}/{change}"
    async with engine_of(request).request("POST", path, None, _JSON, json.dumps(body).encode()) as response:
        text = (await response.read()).replace(engine_name.encode(), network.spec.name.encode())
        return web.Response(status=response.status, body=text, content_type=response.content_type)


def _parsed(body: bytes) -> Json | None:
    """Return the parsed body, or None if the body is malformed. The engine then reports the error."""
    try:
        config: Json = json.loads(body)
        fields = Fields(config)
        fields.text("Hostname")
        fields.labels("Labels")
        if (host := fields.child("HostConfig")) is not None:
            host.text("NetworkMode")
            host.texts("DnsSearch")
            host.texts("DnsOptions")
            for server in host.texts("Dns"):
                ip_address(server)
        if (networking := fields.child("NetworkingConfig")) is not None:
            networking.child("EndpointsConfig")
            for ref, endpoint in (config["NetworkingConfig"].get("EndpointsConfig") or {}).items():
                _check_endpoint(endpoint or {}, ref)
    except InvalidArgument, ValueError, KeyError, RecursionError:
        return None
    return config


def _check_endpoint(endpoint: object, name: str) -> None:
    """Raise InvalidArgument if a field has the wrong type."""
    fields = Fields(endpoint, name)
    fields.texts("Aliases")
    fields.labels("DriverOpts")
    if (addresses := fields.child("IPAMConfig")) is not None:
        addresses.text("IPv4Address")
        addresses.text("IPv6Address")
