"""Passes `docker volume rm` and `docker volume prune` to the engine, and tells the cluster what they have removed."""

import asyncio
from urllib.parse import unquote

import aiohttp
from aiohttp import web

from core.model import Volume
from manager.hazards.volumes import refusal_of_local_removal
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.forwarding import Headers, forwarded_headers
from pyswarm.daemon.http.request import engine_of, flag, node_of
from pyswarm.daemon.node_api import NodeApi
from worker.engine_calls.local_engine import EngineGone

_VOLUMES = "/volumes/"


def removed_volume(method: str, path: str) -> str | None:
    """Return the name of the volume that a call removes; empty if it prunes volumes, and None for other calls."""
    place = unquote(path.partition("?")[0])
    if not place.startswith(_VOLUMES):
        return None
    name = place.removeprefix(_VOLUMES)
    if method == "DELETE":
        return name or None
    return "" if (method, name) == ("POST", "prune") else None


async def remove_volumes(request: web.Request, path: str, headers: Headers, name: str) -> web.Response:
    """Return the engine's response. Like the engine, finish the removal even if the client disconnects."""
    if name and not flag(request, "force"):
        _check_not_needed(node_of(request), name)
    body = await request.read() or None
    response = await asyncio.shield(asyncio.create_task(_remove(request, path, headers, body, name)))
    if response.status == 404 and (advice := _advice(node_of(request), name)):
        raise ApiError(404, f"get {name}: no such volume on this node; {advice}")
    return response


def _check_not_needed(node: NodeApi, name: str) -> None:
    """Raise ApiError if a service needs the volume's data. A worker does not know the services, and refuses nothing."""
    view = node.view()
    hazard = refusal_of_local_removal(view, node.status().node_id, name) if view is not None else None
    if hazard is not None:
        raise ApiError(409, f"remove {name}: {hazard.message}. {hazard.refusal}")


async def _remove(request: web.Request, path: str, headers: Headers, body: bytes | None, name: str) -> web.Response:
    engine, version = engine_of(request), request.match_info.get("version")
    async with (
        node_of(request).volume_removal(name),
        engine.request(request.method, path, version, headers, body) as response,
    ):
        try:
            content = await response.read()
        except aiohttp.ClientError:
            raise EngineGone(engine.url) from None
        return web.Response(status=response.status, body=content, headers=forwarded_headers(response.headers.items()))


def _advice(node: NodeApi, name: str) -> str:
    view = node.view()
    volume = view.named(Volume, name) if view is not None else None
    if volume is None or not volume.node_id or volume.removed:
        return ""
    return f"its home is {volume.hostname}. To remove it from the cluster, run `pyswarm volume rm {name}`"
