"""Keeps the objects of a Docker Swarm in the node's engine away from the clients of pyswarm's socket."""

import json
from urllib.parse import quote

from aiohttp import web

from core.docker import engine_swarm
from core.errors import FailedPrecondition
from pyswarm.common import api
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.request import engine_of, node_of
from pyswarm.daemon.proxy.engine_networks import read_engine
from pyswarm.daemon.wire.json_types import Json


def is_swarm_container(listed: Json) -> bool:
    """Return whether an item of the engine's list of containers belongs to Swarm."""
    return engine_swarm.owns_container(listed.get("Names") or (), listed.get("Labels") or {})


def without_swarm_containers(body: bytes) -> bytes:
    """Return the engine's list of containers without Swarm's."""
    if b"com.docker.swarm.task.id" not in body:
        return body
    listed = json.loads(body)
    kept = [container for container in listed if not is_swarm_container(container)]
    return body if len(kept) == len(listed) else json.dumps(kept).encode() + b"\n"


def is_swarm_event(event: api.Event) -> bool:
    """Return whether a local event of the engine is about a container or an overlay network of Swarm."""
    attributes = (event.get("Actor") or {}).get("Attributes") or {}
    if event.get("Type") == "network":
        return attributes.get("type") == "overlay"
    return event.get("Type") == "container" and engine_swarm.owns_container([attributes.get("name", "")], attributes)


async def refuse_swarm_network(request: web.Request, ref: str) -> None:
    """Raise ApiError if the engine would take `ref` for a network of Swarm."""
    network = await read_engine(request, f"/networks/{quote(ref, safe='')}")
    if network is not None and engine_swarm.owns_network(network):
        raise ApiError(404, f"network {ref} not found: the one of Docker Swarm {_only_there(request)}")


async def refuse_unknown_network(request: web.Request, ref: str) -> None:
    """Raise ApiError if the engine would ask Swarm for `ref`, a network that neither it nor the cluster has."""
    if engine_swarm.is_active(await node_of(request).engine_info()):
        # After the status 404, the docker command would pull the image.
        raise ApiError(400, f"network {ref} not found: a network of Docker Swarm {_only_there(request)}")


async def refuse_swarm_container(request: web.Request, ref: str) -> None:
    """Raise ApiError if `ref`, a part of a request's path, is a container of Swarm."""
    container = await read_engine(request, f"/containers/{ref}/json") or {}
    if engine_swarm.owns_container([container.get("Name", "")], container.get("Config", {}).get("Labels") or {}):
        raise ApiError(403, f"container {ref} belongs to Docker Swarm, and {_only_there(request)}")


async def is_beside_swarm(request: web.Request) -> bool:
    """Ask the engine before a prune. After a timeout, the prune would delete Swarm's objects on a busy node."""
    return engine_swarm.is_active(await read_engine(request, "/info", has_timeout=False) or {})


async def refuse_volume_prune(request: web.Request) -> None:
    """Raise FailedPrecondition beside Swarm. No container may use the volume of a service that is stopped or moving."""
    if await is_beside_swarm(request):
        raise FailedPrecondition(
            "no volume was removed: this node is also part of a Docker Swarm, whose services may need volumes that no "
            "container uses now. Remove volumes by name, or prune them after `pyswarm migrate finish`"
        )


def _only_there(request: web.Request) -> str:
    return f"is available only with `docker --host {engine_of(request).url}`"
