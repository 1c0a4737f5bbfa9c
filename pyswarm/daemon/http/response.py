"""JSON responses, and a cache of the JSON of objects."""

import asyncio
from collections.abc import Callable, Hashable, Sequence
from typing import NamedTuple

from aiohttp import web

from core.logs import logger
from pyswarm.common.http import JSON, as_json

MAX_CACHE_BYTES = 32 << 20
_BATCH = 100
"""The number of objects to convert and send before other tasks of the event loop may run."""


log = logger("pyswarm.engineapi")


async def list_response[T](request: web.Request, items: Sequence[T], show: Callable[[T], object]) -> web.StreamResponse:
    """Send a JSON list. A long list is converted and sent in batches, because it would delay heartbeats otherwise."""
    if len(items) <= _BATCH:
        return web.Response(body=b"[" + _join(items, show) + b"]", headers=JSON)
    response = web.StreamResponse(headers=JSON)
    await response.prepare(request)
    try:
        for start in range(0, len(items), _BATCH):
            await response.write((b"," if start else b"[") + _join(items[start : start + _BATCH], show))
            await asyncio.sleep(0)
        await response.write(b"]")
    except ConnectionResetError:
        log.debug("the client closed its connection before the end of the list")
    return response


def _join[T](items: Sequence[T], show: Callable[[T], object]) -> bytes:
    return b",".join([as_json(show(item)) for item in items])


def done(status: int = 200) -> web.Response:
    return web.Response(status=status)


def merge(*objects: bytes) -> bytes:
    """Return one JSON object with the fields of all `objects`. No object may be empty."""
    return b"{" + b",".join([data[1:-1] for data in objects]) + b"}"


class _Entry(NamedTuple):
    item: object
    context: object
    data: bytes


class JsonCache:
    """Caches the JSON of objects. While a command waits for a service, it reads the same objects repeatedly.

    `max_entries` follows the cluster's size, so that deleted objects do not pile up.
    """

    def __init__(self, max_entries: Callable[[], int], max_bytes: int = MAX_CACHE_BYTES) -> None:
        self._max_entries = max_entries
        self._max_bytes = max_bytes
        self._bytes = 0
        self._entries: dict[Hashable, _Entry] = {}

    def get(self, key: Hashable, item: object, make: Callable[[], object], context: object = None) -> bytes:
        """Return the JSON of `item`. Call `make` if the last call with this `key` had another `item` or `context`.

        `context` is all other data on which the JSON depends.
        """
        entry = self._entries.pop(key, None)
        if entry is not None:
            if (entry.item is item or entry.item == item) and entry.context == context:
                self._entries[key] = entry
                return entry.data
            self._bytes -= len(entry.data)
        data = as_json(make())
        self._entries[key] = _Entry(item, context, data)
        self._bytes += len(data)
        while self._bytes > self._max_bytes or len(self._entries) > self._max_entries():
            self._bytes -= len(self._entries.pop(next(iter(self._entries))).data)
        return data
