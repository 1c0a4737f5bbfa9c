"""A proxy to the local Docker Engine for calls on containers, images, volumes and other objects of the engine.

The proxy grants no additional rights. Users of pyswarm's socket already have root access to every node, because a
service may mount `/`.

Calls of swarm mode, such as `/services`, never reach the engine. The API's handlers combine the engine's
networks with the cluster's networks.

Calls keep the client's API version, because some calls, such as prune, differ between versions.
"""

import json
import re
from collections.abc import AsyncIterator
from contextlib import closing, suppress

import aiohttp
from aiohttp import web

from core.docker.images import lookup_error_code
from core.errors import KIND_HEADER, InvalidArgument
from core.settings.socket_mounts import container_warnings
from pyswarm.common.http import json_response, parse_json
from pyswarm.daemon.http.command_client import stays_connected
from pyswarm.daemon.http.forwarding import Headers, forward_response, forwarded_headers
from pyswarm.daemon.http.hijack import Hijack, connect_to_engine, upgrade
from pyswarm.daemon.http.request import engine_of, node_of
from pyswarm.daemon.proxy.attaching import create_container
from pyswarm.daemon.proxy.commands import start_command
from pyswarm.daemon.proxy.swarm_objects import refuse_swarm_container, refuse_volume_prune, without_swarm_containers
from pyswarm.daemon.proxy.volume_removal import remove_volumes, removed_volume
from pyswarm.daemon.remote.forwarding import CHANGED_BODY, forward, locate
from pyswarm.daemon.remote.target import Remote
from pyswarm.daemon.wire.fields import Fields
from worker.engine_calls.allowed import parse_any_container_call, parse_call
from worker.engine_calls.local_engine import CREATES_CONTAINER, LocalEngine
from worker.engine_calls.network_names import NetworkNames

_BEFORE_PATH = re.compile(r"^(https?://[^/?]*)?(/v\d{1,3}\.\d{1,3}(?=/))?", re.IGNORECASE)
"""Matches everything before the path in a request target: the API version, and the host if the target is a full URL."""
_CREATED = 201


async def proxy_request(request: web.Request) -> web.StreamResponse:
    """Forward the request to this node's engine, or to another node's engine if the container is there.

    Return the engine's response.
    """
    path = await locate(request, _BEFORE_PATH.sub("", request.raw_path, count=1))
    if isinstance(path, Remote):
        return await forward(path)
    stream, headers = upgrade(request, path), forwarded_headers(request.headers.items())
    if (call := parse_any_container_call(request.method, path)) is not None:
        await refuse_swarm_container(request, call.ref)
    if (volume := removed_volume(request.method, path)) is not None:
        if not volume:
            await refuse_volume_prune(request)
        return await remove_volumes(request, path, headers, volume)
    if CREATES_CONTAINER.match(path):
        return await _create(request, path, headers)
    if CHANGED_BODY in request:  # the client's length is that of the old body
        headers = [(name, value) for name, value in headers if name.lower() != "content-length"]
        return await _exchange(request, path, headers, request[CHANGED_BODY])
    if stream is None:  # an ordinary request, without an upgrade of the connection
        # If `locate` has already read the body, `read` returns the body again.
        content = request.content.iter_any() if request.can_read_body else await request.read() or None
        return await _exchange(request, path, headers, content)
    headers = [*headers, ("Connection", "Upgrade"), ("Upgrade", stream)]
    call = parse_call(request.method, path)
    if call is not None and call.action == "start" and stays_connected(request):
        return await start_command(request, path, headers, exec_id=call.ref)
    return await _open_raw_stream(request, path, headers)


async def show_containers(request: web.Request) -> web.StreamResponse:
    """Return a container, or the list of containers, with the names of the cluster's networks."""
    found = await locate(request, _BEFORE_PATH.sub("", request.raw_path, count=1))
    if isinstance(found, Remote):
        return await forward(found)
    names = NetworkNames(node_of(request).networks())
    path = names.in_filters(found)
    version = request.match_info.get("version")
    async with engine_of(request).request("GET", path, version, forwarded_headers(request.headers.items())) as response:
        if response.status != 200 or response.headers.get("Content-Encoding"):
            return await _send_response(request, response)
        body = names.show_in(await response.read())
    if "id" not in request.match_info:
        body = without_swarm_containers(body)
    kept = [
        (name, value) for name, value in forwarded_headers(response.headers.items()) if name.lower() != "content-length"
    ]
    return web.Response(body=body, headers=kept)


async def look_up_image(request: web.Request) -> web.StreamResponse:
    """Return the engine's response about an image in a registry. A refusal gets an error code."""
    path, headers = _BEFORE_PATH.sub("", request.raw_path, count=1), forwarded_headers(request.headers.items())
    return await image_in_registry(request, engine_of(request), path, headers)


async def image_in_registry(request: web.Request, engine: LocalEngine, path: str, headers: Headers) -> web.Response:
    async with engine.request("GET", path, request.match_info.get("version"), headers) as response:
        body = await response.read()
    result = web.Response(status=response.status, body=body, headers=forwarded_headers(response.headers.items()))
    with suppress(InvalidArgument):  # the response is no JSON
        if not response.ok and (code := lookup_error_code(Fields(parse_json(body, "the response")).text("message"))):
            result.headers[KIND_HEADER] = code
    return result


async def proxy_with_body(request: web.Request, body: bytes) -> web.StreamResponse:
    """Forward a request whose body was read already."""
    return await _exchange(
        request, _BEFORE_PATH.sub("", request.raw_path, count=1), forwarded_headers(request.headers.items()), body
    )


async def _create(request: web.Request, path: str, headers: list[tuple[str, str]]) -> web.StreamResponse:
    body = await request.read()
    warnings = warnings_for(body)
    created = await create_container(request, path, headers)
    if created is None:
        if not warnings:
            return await _exchange(request, path, headers, body)
        async with engine_of(request).request(
            "POST", path, request.match_info.get("version"), headers, body
        ) as response:
            created = web.Response(
                status=response.status, body=await response.read(), content_type=response.content_type
            )
    return with_warnings(created, warnings)


async def _exchange(
    request: web.Request, path: str, headers: list[tuple[str, str]], body: AsyncIterator[bytes] | bytes | None
) -> web.StreamResponse:
    version = request.match_info.get("version")
    async with engine_of(request).request(request.method, path, version, headers, body) as response:
        return await _send_response(request, response)


async def _open_raw_stream(request: web.Request, path: str, headers: list[tuple[str, str]]) -> web.StreamResponse:
    body, version = await request.read(), request.match_info.get("version")
    with closing(Hijack(request)) as client:
        async with engine_of(request).request(request.method, path, version, headers, body) as response:
            if response.status == 101:
                await connect_to_engine(client, response)
                return web.Response()
            client.close()  # otherwise the server would not notice that the client disconnects
            return await _send_response(request, response)


async def _send_response(request: web.Request, response: aiohttp.ClientResponse) -> web.StreamResponse:
    return await forward_response(
        request, response.status, response.reason, response.headers.items(), response.content.iter_any()
    )


def warnings_for(body: bytes) -> list[str]:
    """Return the warnings for a request to create a container; none if it is malformed, which the engine reports."""
    try:
        config = Fields(parse_json(body, "the request body"))
        if (host := config.child("HostConfig")) is None:
            return []
        sources = [bind.partition(":")[0] for bind in host.texts("Binds")]
        sources += [mount.text("Source") for mount in host.children("Mounts")]
        return container_warnings(config.labels("Labels"), sources)
    except InvalidArgument:
        return []


def with_warnings(response: web.Response, warnings: list[str]) -> web.Response:
    """Return the engine's response with `warnings` added, if it has created the container."""
    if not warnings or response.status != _CREATED:
        return response
    created = json.loads(response.text or "{}")
    return json_response({**created, "Warnings": [*(created.get("Warnings") or ()), *warnings]}, _CREATED)
