"""Reads the CPU and memory in use. It asks the nodes only while somebody looks at the figures."""

import asyncio
from collections.abc import Callable, Mapping

from core.errors import PyswarmError
from pyswarm.client.connection import ApiPath
from pyswarm.common import api
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.usage import NO_USAGE, read_usage

_RETRY_SECONDS = 5.0


class Meter:
    """Keeps `usage` up to date, and calls `announce` after each change."""

    def __init__(self, daemon: Daemon, announce: Callable[[], None]) -> None:
        self.usage = NO_USAGE
        self._daemon = daemon
        self._announce = announce
        self._query: Mapping[str, object] | None = None
        self._reading: asyncio.Task[None] | None = None

    def measure(self, query: Mapping[str, object] | None) -> None:
        """Read the figures for `query` (see `/pyswarm/stats`) from now on. For None, read nothing."""
        if query == self._query:
            return
        self._query = query
        if self._reading is not None:
            self._reading.cancel()
        self._reading = None if query is None else asyncio.create_task(self._read(query))

    async def _read(self, query: Mapping[str, object]) -> None:
        while True:
            try:
                async for line in self._daemon.lines(ApiPath[api.Stats]("/pyswarm/stats"), {**query, "stream": True}):
                    self.usage = read_usage(line)
                    self._announce()
            except PyswarmError:
                self.usage = NO_USAGE  # the page shows that the daemon does not answer
            await asyncio.sleep(_RETRY_SECONDS)
