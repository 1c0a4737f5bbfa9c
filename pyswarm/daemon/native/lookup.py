"""Finds the backend and the container that a request is about."""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import cast

from aiohttp import web

from core.errors import NotFound, Unavailable
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.request import supported_filters
from pyswarm.daemon.node_api import NodeApi
from worker.executor.backend import Backend
from worker.executor.native.backend import NativeBackend
from worker.executor.native.container import NativeContainer
from worker.executor.native.execs.session import Session

NODE: web.AppKey[NodeApi] = web.AppKey("node")
BACKEND: web.AppKey[Callable[[], Backend | None]] = web.AppKey("backend")
SESSIONS: web.AppKey[dict[str, asyncio.Future[Session | None]]] = web.AppKey("sessions")
"""The commands that have a client, by their ids. The result is None if the command cannot run."""


def current_backend(request: web.Request) -> NativeBackend | None:
    return cast(NativeBackend | None, request.app[BACKEND]())


async def backend_of(request: web.Request) -> NativeBackend:
    """Return the backend when it has found its containers. Raises Unavailable outside a cluster."""
    if (backend := current_backend(request)) is None:
        raise Unavailable(
            "this node's native executor runs only while the node is an active member of a cluster: see `pyswarm info`"
        )
    await backend.containers.ready()
    return backend


async def container_of(request: web.Request) -> NativeContainer:
    reference = request.match_info["ref"]
    if (container := (await backend_of(request)).containers.get(reference)) is None:
        raise NotFound(f"No such container: {reference}")
    return container


async def running_container(request: web.Request) -> NativeContainer:
    container = await container_of(request)
    if not container.is_running:
        raise ApiError(409, f"Container {container.id} is not running")
    return container


def known_filters(request: web.Request, known: Collection[str]) -> Mapping[str, Sequence[str]]:
    return supported_filters(request, known, "the native executor")
