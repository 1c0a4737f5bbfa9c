"""A stream with the events of the cluster and of the node's Docker Engine."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, suppress
from dataclasses import dataclass
from time import time_ns
from urllib.parse import urlencode

from aiohttp import web

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument, PyswarmError
from core.logs import logger
from manager.control.api import ControlApi
from manager.streams.watch import NEVER, Selector
from pyswarm.common import api
from pyswarm.common.http import JSON, as_json
from pyswarm.daemon.api.event_filter import LOCAL, SWARM, EventFilter
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import (
    SCOPE,
    control,
    filters,
    moment,
)
from pyswarm.daemon.node_api import NotManager
from pyswarm.daemon.proxy.swarm_objects import is_swarm_event
from pyswarm.daemon.wire.events import show_events
from pyswarm.daemon.wire.kinds import SHOWN
from worker.engine_calls.local_engine import EngineGone, LocalEngine

_SELECTORS = [Selector(kinds=frozenset(SHOWN))]

log = logger("pyswarm.engineapi")


async def events(request: web.Request) -> web.StreamResponse:
    """Send the stored events since `since`, ordered by time, then new events until `until`."""
    wanted = EventFilter(filters(request))
    since, until, now = moment(request, "since"), moment(request, "until"), time_ns()
    if since is not None and until is not None and until < since:
        raise InvalidArgument(f"`since` time ({since // SECOND}) cannot be after `until` time ({until // SECOND})")
    sources: list[_Swarm | _Local] = []
    if wanted.wants(SWARM):
        with suppress(NotManager):
            sources.append(_Swarm(control(request), wanted))
    engine = request[SCOPE].engine
    if wanted.wants(LOCAL) and engine is not None:
        sources.append(_Local(engine, request.query.get("filters", ""), request.match_info.get("version")))
    # Without `since` and `until`, only new events are sent.
    begin = NEVER if since is None and until is None else since or 0
    end = NEVER if until is None else until
    past = [event for source in sources for event in await source.past(begin, end, now)]
    response = web.StreamResponse(headers=JSON)
    await response.prepare(request)
    try:
        for event in sorted(past, key=lambda event: int(event["timeNano"])):
            await response.write(as_json(event) + b"\n")
        if until is None or until > now:
            await _follow(response, sources, None if until is None else (until - now) / SECOND)
        await response.write_eof()
    except ConnectionResetError:
        log.debug("the client closed its connection to the events")
    except PyswarmError as error:
        log.info("a stream of events ends", reason=error.message)
    return response


async def _follow(response: web.StreamResponse, sources: list[_Swarm | _Local], seconds: float | None) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds), aclosing(_merge(*(source.live() for source in sources))) as stream:
            async for event in stream:
                await response.write(as_json(event) + b"\n")


@dataclass
class _Swarm:
    """The events of the cluster, which a manager reads from its own copy of the state."""

    control: ControlApi
    wanted: EventFilter
    version: int | None = None
    """The events up to this version of the cluster's state were sent."""

    async def past(self, since: int, until: int, now: int) -> list[api.Event]:
        """Return the stored events from `since` to `until`.

        Events after `now` are included: the leader's clock sets their times, and may be ahead of this node's clock.
        """
        found, self.version = await rpc(self.control.changes_since(_SELECTORS, since))
        return [
            event
            for changes in found
            if changes.at <= until
            for event in show_events(changes)
            if self.wanted.passes(event)
        ]

    async def live(self) -> AsyncIterator[api.Event]:
        """Yield new events. Events are lost if a snapshot has replaced their log entries."""
        while True:
            try:
                async with aclosing(self.control.watch(_SELECTORS, self.version)) as stream:
                    async for changes in stream:
                        self.version = changes.version
                        for event in show_events(changes):
                            if self.wanted.passes(event):
                                yield event
            except FailedPrecondition as error:
                log.warning("events are lost", reason=error.message)
                self.version = None


@dataclass
class _Local:
    """The events of the node's Docker Engine, which applies the filters itself.

    If the engine does not answer, there are no events.
    """

    engine: LocalEngine
    filters: str
    version: str | None
    """The client's API version."""
    now: int = 0
    """The time (ns) at which past events end and new events begin."""

    async def past(self, since: int, until: int, now: int) -> list[api.Event]:
        self.now = now
        if since >= now:
            return []
        return [event async for event in self._read(since=since, until=min(until, now))]

    async def live(self) -> AsyncIterator[api.Event]:
        async for event in self._read(since=self.now):
            yield event

    async def _read(self, **bounds: int) -> AsyncIterator[api.Event]:
        query = {name: f"{at // SECOND}.{at % SECOND:09}" for name, at in bounds.items()}
        if self.filters:
            query["filters"] = self.filters
        if not await self.engine.is_served():
            return
        with suppress(EngineGone):
            async for event in self.engine.lines(f"/events?{urlencode(query)}", self.version):
                if event.get("scope") == LOCAL and not is_swarm_event(event):
                    yield event


async def _merge[T](*streams: AsyncIterator[T]) -> AsyncGenerator[T]:
    """Yield the items of all streams as they arrive. Raise the first error."""
    waiting = {asyncio.ensure_future(anext(stream)): stream for stream in streams}
    try:
        while waiting:
            done, _ = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            for next_ in done:
                stream = waiting.pop(next_)
                try:
                    item = next_.result()
                except StopAsyncIteration:
                    continue
                waiting[asyncio.ensure_future(anext(stream))] = stream
                yield item
    finally:
        for next_ in waiting:
            next_.cancel()
        await asyncio.gather(*waiting, return_exceptions=True)
