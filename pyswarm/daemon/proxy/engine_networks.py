"""The networks of the node's Docker Engine."""

import asyncio
import json
from typing import Any
from urllib.parse import quote, urlencode

import aiohttp
from aiohttp import web

from core.docker.engine_swarm import owns_network
from manager.control.api import Filters
from pyswarm.common import api
from pyswarm.common.node_networks import network_id
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.request import SCOPE
from pyswarm.daemon.wire.json_types import ZERO_TIME
from worker.engine_calls.local_engine import EngineGone
from worker.network.engine import LABEL

_TIMEOUT = 3.0
"""The maximum time for a request to the engine, in seconds."""


def _network(name: str, driver: str) -> api.Network:
    return {
        "Name": name,
        "Id": network_id(name),
        "Created": ZERO_TIME,
        "Scope": "local",
        "Driver": driver,
        "EnableIPv4": True,
        "EnableIPv6": False,
        "IPAM": {"Driver": "default", "Options": None, "Config": []},
        "Internal": False,
        "Attachable": False,
        "Ingress": False,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": False,
        "Containers": None,
        "Options": {},
        "Labels": {},
    }


PREDEFINED = [_network("bridge", "bridge"), _network("host", "host"), _network("none", "null")]
"""The networks that every engine has.

Each engine generates its own ids for these networks. The ids in this list are the same on all nodes.
"""


async def list_engine_networks(request: web.Request, wanted: Filters) -> list[api.Network]:
    """Return the engine's networks, except Docker Swarm's and those that connect this node to the cluster's.

    If the engine does not answer, return the networks that every engine has.
    """
    found = await read_engine(request, f"/networks?{urlencode({'filters': json.dumps(wanted)})}")
    if found is None:
        return [network for network in PREDEFINED if matches(network, wanted)]
    return [network for network in found if LABEL not in (network.get("Labels") or {}) and not owns_network(network)]


async def find_engine_network(request: web.Request, ref: str) -> api.Network | None:
    """Return the engine's network with this name or id, or None. Docker Swarm's networks do not count."""
    found: api.Network | None = await read_engine(request, f"/networks/{quote(ref, safe='')}")
    return None if found is None or owns_network(found) else found


async def local_containers(request: web.Request, cluster_network: str) -> dict[str, dict[str, str]] | None:
    """Return this node's containers in a network of the cluster. Return None if the node does not use the network."""
    labelled = json.dumps({"label": [f"{LABEL}={cluster_network}"]})
    for network in await read_engine(request, f"/networks?{urlencode({'filters': labelled})}") or ():
        inner = await find_engine_network(request, network["Id"])
        return inner and inner.get("Containers")
    return None


async def read_engine(request: web.Request, path: str, has_timeout: bool = True) -> Any:
    """Return the engine's response to GET `path`.

    Return None if the engine has no such object or does not respond, or if the caller may not use it.
    """
    engine = request[SCOPE].engine
    if engine is None or not await engine.is_served():
        return None
    try:
        async with (
            asyncio.timeout(_TIMEOUT if has_timeout else None),
            engine.request("GET", path, request.match_info.get("version")) as engine_response,
        ):
            found = await engine_response.json()
    except EngineGone, aiohttp.ClientError, TimeoutError, ValueError:
        return None
    if engine_response.status == 400:
        raise ApiError(400, found["message"])
    return found if engine_response.status == 200 else None


def matches(network: api.Network, wanted: Filters) -> bool:
    """Return whether the network matches all filters.

    A filter for name or id also matches if its value is only a part of the network's name or id.
    """
    parts = {"name": network["Name"], "id": network["Id"]}
    values = {"driver": network["Driver"], "scope": network["Scope"], "type": "builtin", "dangling": "false"}
    return all(
        any(value in parts[key] for value in any_of) if key in parts else values.get(key) in any_of
        for key, any_of in wanted.items()
        if any_of
    )
