"""Prunes the engine's networks and containers one by one, because the engine's filters cannot spare Docker Swarm's.

Nor can they spare pyswarm's networks: with several filters `label!`, the engine keeps only what has all those labels.
"""

import json
from datetime import datetime
from typing import Any
from urllib.parse import urlencode

from aiohttp import web

from core.clock import SECOND
from core.docker import engine_swarm
from pyswarm.common.http import json_response
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.request import (
    engine_of,
    filters,
    node_of,
)
from pyswarm.daemon.proxy.engine_networks import PREDEFINED
from pyswarm.daemon.proxy.handlers import proxy_request
from pyswarm.daemon.proxy.prune_filter import PruneFilter
from pyswarm.daemon.proxy.swarm_objects import is_beside_swarm, is_swarm_container
from worker.network.engine import LABEL

_STOPPED = {"all": 1, "size": 1, "filters": json.dumps({"status": ["created", "exited", "dead"]})}


async def prune_networks(request: web.Request, wanted: PruneFilter) -> list[str]:
    """Remove the engine's own unused networks, and return their names."""
    networks = await _list(request, "/networks")
    kept = {network["Name"] for network in PREDEFINED}
    if engine_swarm.is_active(await node_of(request).engine_info()):
        kept.add(engine_swarm.GATEWAY_BRIDGE)
    deleted = []
    for network in networks:
        labels = network.get("Labels") or {}
        if (
            network["Name"] in kept
            or LABEL in labels
            or network.get("ConfigOnly")
            or engine_swarm.owns_network(network)
        ):
            continue
        created_at = int(datetime.fromisoformat(network["Created"]).timestamp() * SECOND)
        if wanted.matches(labels, created_at) and await _remove(request, f"/networks/{network['Id']}"):
            deleted.append(network["Name"])
    return deleted


async def prune_containers(request: web.Request) -> web.StreamResponse:
    """Remove the stopped containers, except Swarm's."""
    if not await is_beside_swarm(request):
        return await proxy_request(request)
    wanted = PruneFilter(filters(request))
    deleted = [
        container
        for container in await _list(request, f"/containers/json?{urlencode(_STOPPED)}")
        if not is_swarm_container(container)
        and wanted.matches(container["Labels"] or {}, container["Created"] * SECOND)
        if await _remove(request, f"/containers/{container['Id']}")
    ]
    ids, size = [container["Id"] for container in deleted], sum(container.get("SizeRw", 0) for container in deleted)
    return json_response({"ContainersDeleted": ids or None, "SpaceReclaimed": size})


async def _list(request: web.Request, path: str) -> Any:
    async with engine_of(request).request("GET", path, None) as response:
        found = await response.json()
    if response.status != 200:
        raise ApiError(response.status, found.get("message", ""))
    return found


async def _remove(request: web.Request, path: str) -> bool:
    """Return whether the engine has removed the object. It refuses one that is in use."""
    async with engine_of(request).request("DELETE", path, None) as response:
        return response.status < 300
