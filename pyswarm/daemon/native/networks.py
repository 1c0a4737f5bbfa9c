"""The networks that an engine would have: the predefined ones, and one for each network of the cluster on this node."""

from aiohttp import web

from core.errors import NotFound
from pyswarm.common.http import json_response
from pyswarm.daemon.http.request import filters
from pyswarm.daemon.native.lookup import NODE, backend_of
from pyswarm.daemon.proxy.engine_networks import PREDEFINED, matches
from pyswarm.daemon.wire.json_types import Json
from worker.network.engine import LABEL, engine_name


async def list_networks(request: web.Request) -> web.Response:
    """Return the predefined networks. A network of the cluster is found only by the label with its id."""
    wanted = filters(request)
    found = [network for network in PREDEFINED if matches(network, wanted)]
    for network in request.app[NODE].networks():
        if f"{LABEL}={network.id}" in wanted.get("label", ()):
            found.append({"Id": engine_name(network), "Labels": {LABEL: network.id}})
    return json_response(found)


async def inspect(request: web.Request) -> web.Response:
    reference = request.match_info["ref"]
    for predefined in PREDEFINED:
        if reference in (predefined["Name"], predefined["Id"]):
            return json_response(predefined)
    for network in request.app[NODE].networks():
        if reference == engine_name(network):
            containers = await _containers(request, network.id)
            return json_response({"Id": reference, "Name": reference, "Containers": containers})
    raise NotFound(f"network {reference} not found")


async def _containers(request: web.Request, network_id: str) -> Json:
    found: Json = {}
    for container in (await backend_of(request)).containers.all():
        for each in container.task.addresses if container.is_running else ():
            if each.network_id == network_id:
                endpoint = found.setdefault(container.id, {"Name": container.name})
                endpoint["IPv6Address" if ":" in each.address else "IPv4Address"] = each.address
    return found
