"""The networks of the cluster and of the node's Docker Engine."""

from contextlib import suppress
from difflib import get_close_matches

from aiohttp import web

from core.errors import FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, Unavailable
from core.model import AttachedContainer, Network
from manager.control.filters import filter_networks
from manager.networks.attachments import not_attachable
from manager.state.lookup import find_network_in
from manager.transactions.networks import check_new_network, uses
from manager.validation import validate_network_spec
from pyswarm.common import api
from pyswarm.common.http import json_response, parse_json, read_body
from pyswarm.common.node_networks import NODE_NETWORKS
from pyswarm.daemon.http.errors import ApiError, rpc
from pyswarm.daemon.http.request import (
    control,
    filters,
    flag,
    new_request_id,
    node_of,
)
from pyswarm.daemon.http.response import done
from pyswarm.daemon.node_api import NotManager
from pyswarm.daemon.proxy.attaching import attach_error, connect_container, disconnect_container
from pyswarm.daemon.proxy.engine_networks import (
    PREDEFINED,
    find_engine_network,
    list_engine_networks,
    local_containers,
)
from pyswarm.daemon.proxy.handlers import proxy_request, proxy_with_body
from pyswarm.daemon.proxy.prune_filter import PruneFilter
from pyswarm.daemon.proxy.pruning import prune_networks
from pyswarm.daemon.proxy.swarm_objects import refuse_swarm_network
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.networks import read_network_spec, show_endpoints, show_local_endpoints, show_network


async def list_networks(request: web.Request) -> web.Response:
    """Return the networks of this node's engine and of the cluster.

    If the cluster's state cannot be read, as on workers, leave out the cluster's networks that this node does
    not use.
    """
    wanted = filters(request)
    shown: list[api.Network] = []
    if "local" in (wanted.get("scope") or ["local"]):
        shown = await list_engine_networks(request, wanted)
    try:
        found = await control(request).list_objects(Network, wanted)
    except Unavailable:
        used = (network.as_object() for network in node_of(request).networks())
        found = filter_networks(used, wanted, is_used=lambda _: True)
    return json_response(shown + [show_network(network) for network in found])


async def inspect(request: web.Request) -> web.StreamResponse:
    """Return a network. With `?scope=swarm`, find only networks that a service can use."""
    ref, scope = request.match_info["ref"], request.query.get("scope", "")
    network = await _find(request, ref) if scope in ("", "swarm") else None
    if network is None:
        return json_response(await _find_for_services(request, ref)) if scope == "swarm" else await _proxy(request)
    shown = show_network(network)
    if flag(request, "verbose"):
        shown = {**shown, **await _show_users(request, network)}
    if not scope:
        shown["Containers"] = await local_containers(request, network.id)
    return json_response(shown)


async def create(request: web.Request) -> web.StreamResponse:
    """Create a network. Overlay networks, ingress networks and networks with the scope `swarm` belong to the
    cluster, all others to the engine."""
    body = await request.read()
    options = parse_json(body, "the request body")
    fields = Fields(options)
    name = fields.text("Name")
    if fields.text("Driver") != "overlay" and fields.text("Scope") != "swarm" and not fields.flag("Ingress"):
        existing = await _find(request, name) if name else None
        if existing is not None and existing.spec.name == name:
            raise _name_in_use(name)
        return await proxy_with_body(request, body)
    cluster, spec = control(request), read_network_spec(options)
    if await _is_local(request, name):
        raise _name_in_use(name)
    network_id = await rpc(cluster.create_object(Network(spec=spec), new_request_id()))
    return json_response(api.CreatedNetwork(Id=network_id, Warning=""), status=201)


async def check(request: web.Request) -> web.Response:
    """Check the spec of a network of the cluster, without creating it. The body and the errors are those of
    `/networks/create`."""
    cluster, spec = control(request), read_network_spec(await read_body(request))
    validate_network_spec(spec)
    if await _is_local(request, spec.name):
        raise _name_in_use(spec.name)
    check_new_network((await cluster.read_state())[0], spec)
    return done(204)


async def remove(request: web.Request) -> web.StreamResponse:
    network = await _find(request, request.match_info["ref"])
    if network is None:
        return await _proxy(request)
    await rpc(_remove(request, network.id))
    return done(204)


async def _remove(request: web.Request, network_id: str) -> None:
    try:
        await control(request).remove_object(Network, network_id)
    except FailedPrecondition:
        # Perhaps this node has not reported yet that the network's last container was removed.
        if (attachments := node_of(request).attachments()) is None:
            raise
        await attachments.refresh()
        await control(request).remove_object(Network, network_id)


async def connect(request: web.Request) -> web.StreamResponse:
    """Connect a container to a network, or disconnect it."""
    network = await _find(request, request.match_info["ref"])
    if network is None:
        response = await _proxy(request)
        # An attached container can have gained or lost its way to outside DNS servers.
        if (attachments := node_of(request).attachments()) is not None:
            await attachments.refresh()
        return response
    options = await read_body(request)
    if not isinstance(options, dict):
        raise InvalidArgument("the request body must be a JSON object")
    if request.path.endswith("/disconnect"):
        return await disconnect_container(request, network, options)
    if not network.spec.attachable:
        raise attach_error(network.spec.name, not_attachable(network))
    return await connect_container(request, network, options)


async def prune(request: web.Request) -> web.StreamResponse:
    """Remove the engine's unused networks, and on a manager also the cluster's unused networks."""
    wanted = PruneFilter(filters(request))
    deleted = await prune_networks(request, wanted)
    with suppress(Unavailable):
        cluster = control(request)
        for network in await cluster.list_objects(Network, {"dangling": ["true"]}):
            if not network.spec.ingress and wanted.matches(network.spec.labels, network.meta.created_at):
                with suppress(NotFound, FailedPrecondition):  # The network was removed, or is now in use.
                    await cluster.remove_object(Network, network.id)
                    deleted.append(network.spec.name)
    return json_response(api.PrunedNetworks(NetworksDeleted=deleted or None))


async def _proxy(request: web.Request) -> web.StreamResponse:
    """Forward a call about one of the engine's own networks."""
    await refuse_swarm_network(request, request.match_info["ref"])
    return await proxy_request(request)


async def _find(request: web.Request, ref: str) -> Network | None:
    """Return the cluster's network `ref` (a name, an id or the beginning of an id), or None.

    The engine's network `ref` takes precedence over a network of the cluster whose id only begins with `ref`.
    """
    try:
        network = await _find_in_cluster(request, ref)
    except NotFound:
        return await _find_from_worker(request, ref)
    except InvalidArgument:
        if await find_engine_network(request, ref) is not None:
            return None
        raise
    if ref in (network.id, network.spec.name) or await find_engine_network(request, ref) is None:
        return network
    return None


async def _find_in_cluster(request: web.Request, ref: str) -> Network:
    """Return the network of the cluster. If the cluster's state cannot be read, search only the networks that this node
    uses.

    Raise NotFound or InvalidArgument. Without a leader, a search for a service's network (`?scope=swarm`) or the
    removal of a network that the engine lacks raises Unavailable instead of NotFound, because the network may exist.
    """
    try:
        return await control(request).get_object(Network, ref)
    except Unavailable as error:
        try:
            return find_network_in((network.as_object() for network in node_of(request).networks()), ref)
        except NotFound:
            is_removal = request.method == "DELETE" and await find_engine_network(request, ref) is None
            if (is_removal or request.query.get("scope") == "swarm") and not isinstance(error, NotManager):
                raise error from None
            raise


async def _find_from_worker(request: web.Request, ref: str) -> Network | None:
    """Ask the managers for an attachable network that this worker does not use yet. Return None if there is none."""
    node = node_of(request)
    attachments = node.attachments()
    if attachments is None or node.status().is_manager or await find_engine_network(request, ref) is not None:
        return None
    with suppress(NotFound, PermissionDenied, Unavailable):
        return await attachments.find_network(ref)
    return None


async def _show_users(request: web.Request, network: Network) -> api.NetworkUsers:
    try:
        cluster = control(request)
        services = [service for service, _ in await cluster.list_services({}) if uses(service.spec, network)]
    except Unavailable:
        return next(
            (show_local_endpoints(known) for known in node_of(request).networks() if known.id == network.id),
            api.NetworkUsers(),
        )
    wanted = {"service": [service.id for service in services], "desired-state": ["running"]}
    tasks = await rpc(cluster.list_tasks(wanted)) if services else ()
    containers = sorted(await rpc(cluster.list_objects(AttachedContainer, {})), key=lambda container: container.name)
    return show_endpoints(network, services, tasks, containers, await rpc(cluster.list_nodes({})))


async def _find_for_services(request: web.Request, ref: str) -> api.Network:
    """Return the network `bridge` or `host`, which exist on every node. Raise ApiError for any other `ref`."""
    usable = [network for network in PREDEFINED if network["Name"] in NODE_NETWORKS]
    same = [network for network in usable if ref in (network["Name"], network["Id"])]
    for network in same or [network for network in usable if network["Id"].startswith(ref)]:
        return network
    if await _is_local(request, ref):
        raise ApiError(
            404,
            f"network {ref} not found in the cluster: services cannot use a node's own network {ref}. "
            "Create a network with --driver overlay",
        )
    suggestion = "".join(f": did you mean {name}?" for name in await _similar_names(request, ref))
    raise ApiError(404, f"network {ref} not found{suggestion}")


async def _similar_names(request: web.Request, name: str) -> list[str]:
    """Return the name of the cluster's network that is most similar to `name`, if any. Return [] on workers."""
    try:
        networks = await control(request).list_objects(Network, {})
    except Unavailable:
        return []
    return get_close_matches(name, [network.spec.name for network in networks if not network.spec.ingress], 1)


async def _is_local(request: web.Request, name: str) -> bool:
    """Return whether this node's engine has a network with this name. Networks that every engine has do not count."""
    found = {network["Name"] for network in await list_engine_networks(request, {"name": [name]})}
    return name in found - {network["Name"] for network in PREDEFINED}


def _name_in_use(name: str) -> ApiError:
    return ApiError(409, f"network with name {name} already exists")
