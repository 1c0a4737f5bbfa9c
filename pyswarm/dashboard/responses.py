"""Reads the responses of API calls that only some pages need, such as explanations."""

import asyncio
import time
from collections.abc import Callable, Collection

from core.errors import PyswarmError
from pyswarm.client.connection import ApiPath
from pyswarm.client.errors import reason_in
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.daemon import Daemon

_FRESH_SECONDS = 3.0
"""Answers are not read again during this time, nor during a multiple of the time that the last call took."""
_COSTLY = {"/pyswarm/audit": 20.0}
"""Replaces `_FRESH_SECONDS` for the paths that begin like this. Each time must be well below `_KEPT_SECONDS`."""
_PAUSE_FACTOR = 4
_KEPT_SECONDS = 60.0
"""Answers that no page has needed for this time are forgotten."""


class Responses:
    """Updates the fields `responses` and `failures` of `cluster`, and calls `announce` after each change."""

    def __init__(self, daemon: Daemon, cluster: Cluster, announce: Callable[[], None]) -> None:
        self._daemon = daemon
        self._cluster = cluster
        self._announce = announce
        self._readings: dict[str, tuple[float, asyncio.Task[float]]] = {}
        """The start time and the asyncio task of the last call for each path. The task returns its duration."""

    def request(self, paths: Collection[str]) -> None:
        """Begin to read the responses to GET `paths`."""
        now = time.monotonic()
        for path in [path for path, (at, call) in self._readings.items() if call.done() and now - at > _KEPT_SECONDS]:
            del self._readings[path]
            self._cluster.responses.pop(path, None)
            self._cluster.failures.pop(path, None)
        for path in paths:
            at, call = self._readings.get(path, (0.0, None))
            if call is None or (call.done() and now - at >= max(_fresh_seconds(path), _PAUSE_FACTOR * call.result())):
                self._readings[path] = now, asyncio.create_task(self._read(path))

    async def read(self, paths: Collection[str]) -> None:
        """Read the responses to GET `paths`. Answers that cannot be read stay as they are."""
        self.request(paths)
        await asyncio.gather(*(self._readings[path][1] for path in paths))

    async def stop(self) -> None:
        calls = [call for _, call in self._readings.values()]
        for call in calls:
            call.cancel()
        await asyncio.gather(*calls, return_exceptions=True)

    async def _read(self, path: str) -> float:
        begin = time.monotonic()
        responses, failures = self._cluster.responses, self._cluster.failures
        before = responses.get(path), failures.get(path)
        try:
            responses[path] = await self._daemon.get(ApiPath[object](path))
            failures.pop(path, None)
        except PyswarmError as error:
            failures[path] = reason_in(error)
        if (responses.get(path), failures.get(path)) != before:
            self._announce()
        return time.monotonic() - begin


def _fresh_seconds(path: str) -> float:
    return next((seconds for start, seconds in _COSTLY.items() if path.startswith(start)), _FRESH_SECONDS)
