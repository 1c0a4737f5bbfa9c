"""The events of the node's containers."""

import asyncio
import time
from contextlib import suppress

from aiohttp import web

from core.clock import SECOND
from pyswarm.common import api
from pyswarm.common.http import JSON, as_json
from pyswarm.daemon.api.event_filter import LOCAL, EventFilter
from pyswarm.daemon.http.request import filters, moment
from pyswarm.daemon.native.descriptions import labels_of
from pyswarm.daemon.native.lookup import backend_of, current_backend
from worker.executor.native.container import NativeContainer

_MOST_WAITING = 10_000
"""A stream ends if this many events wait for its client."""
_CHECK_SECONDS = 5.0


async def events(request: web.Request) -> web.StreamResponse:
    """Send the containers' recent events from `since`, and new ones until `until` or until the node leaves."""
    backend, wanted = await backend_of(request), EventFilter(filters(request))
    since, until = moment(request, "since"), moment(request, "until")
    waiting: asyncio.Queue[api.Event] = asyncio.Queue()

    def add(container: NativeContainer, action: str, at: int = 0) -> None:
        event = _event(container, action, at or time.time_ns(), backend.settings.cluster_id)
        if wanted.passes(event) and (since or 0) <= event["timeNano"] <= (until or event["timeNano"]):
            waiting.put_nowait(event)
        if waiting.qsize() >= _MOST_WAITING:
            backend.containers.listeners.discard(add)

    for at, container, action in backend.containers.recent if since is not None else ():
        add(container, action, at)
    backend.containers.listeners.add(add)
    try:
        response = web.StreamResponse(headers=JSON)
        await response.prepare(request)
        while True:
            left = _CHECK_SECONDS if until is None else (until - time.time_ns()) / SECOND
            is_followed = add in backend.containers.listeners and current_backend(request) is backend
            if waiting.empty() and (left <= 0 or not is_followed):
                return response
            with suppress(TimeoutError):
                async with asyncio.timeout(min(left, _CHECK_SECONDS) if waiting.empty() else None):
                    event = await waiting.get()
                await response.write(as_json(event) + b"\n")
    except ConnectionResetError:
        return response
    finally:
        backend.containers.listeners.discard(add)


def _event(container: NativeContainer, action: str, at: int, cluster_id: str) -> api.Event:
    image = container.task.spec.container.image
    attributes = {**labels_of(container, cluster_id), "image": image, "name": container.name}
    if action == "die":
        attributes["exitCode"] = str(container.state.exit_code)
    return {
        "status": action,
        "id": container.id,
        "from": image,
        "Type": "container",
        "Action": action,
        "Actor": {"ID": container.id, "Attributes": attributes},
        "scope": LOCAL,
        "time": at // SECOND,
        "timeNano": at,
    }
