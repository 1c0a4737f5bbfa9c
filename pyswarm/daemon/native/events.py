"""The events of the node's containers."""

import asyncio
import math
import time
from contextlib import suppress
from typing import NamedTuple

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


class _Period(NamedTuple):
    """The times whose events a client wants, in nanoseconds since 1970."""

    since: int | None
    until: int | None

    def includes(self, at: int) -> bool:
        start = self.since or 0
        end = self.until or math.inf
        return start <= at <= end

    def seconds_left(self) -> float:
        if self.until is None:
            return math.inf
        return (self.until - time.time_ns()) / SECOND


async def events(request: web.Request) -> web.StreamResponse:
    """Send the containers' recent events from `since`, and new ones until `until` or until the node leaves."""
    backend = await backend_of(request)
    wanted = EventFilter(filters(request))
    period = _Period(moment(request, "since"), moment(request, "until"))
    waiting: asyncio.Queue[api.Event] = asyncio.Queue()

    def add(container: NativeContainer, action: str, at: int = 0) -> None:
        event = _event(container, action, at or time.time_ns(), backend.settings.cluster_id)
        if wanted.passes(event) and period.includes(event["timeNano"]):
            waiting.put_nowait(event)
        if waiting.qsize() >= _MOST_WAITING:
            backend.containers.listeners.discard(add)

    if period.since is not None:
        for at, container, action in backend.containers.recent:
            add(container, action, at)
    backend.containers.listeners.add(add)
    try:
        response = web.StreamResponse(headers=JSON)
        await response.prepare(request)
        while True:
            timeout = None
            if waiting.empty():
                timeout = min(period.seconds_left(), _CHECK_SECONDS)
                gets_new_events = add in backend.containers.listeners and current_backend(request) is backend
                if timeout <= 0 or not gets_new_events:
                    return response
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout):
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
