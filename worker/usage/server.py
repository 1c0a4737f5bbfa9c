"""Sends reports of this node's usage to a manager."""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path

from core.clock import SECOND
from core.linux.filesystems import Space
from core.model import Task
from core.transport.streams import Stream
from proto.streams_pb2 import StreamFrame
from proto.usage_pb2 import UsageRequest
from worker.usage.meter import Meter
from worker.usage.report import report

_FIRST = 1.0
"""The maximum time until the first report, in seconds. The first report covers the usage during this time."""


class UsageServer:
    def __init__(self, meter: Meter, disks: Callable[[], Mapping[Path, Space]]) -> None:
        self._disks = disks
        self._meter = meter

    async def serve(self, request: UsageRequest, stream: Stream) -> None:
        """Send reports until cancelled."""
        wanted = _selection(request)
        interval = request.interval / SECOND
        before = await self._meter.sample(wanted)
        await asyncio.sleep(min(_FIRST, interval))
        while True:
            now = await self._meter.sample(wanted)
            usage = report(before, now, request.each_task)
            usage.node.disks.update({str(disk): space.bytes.share for disk, space in self._disks().items()})
            await stream.send(StreamFrame(usage=usage))
            before = now
            await asyncio.sleep(interval)


def _selection(request: UsageRequest) -> Callable[[Task], bool]:
    services, tasks = frozenset(request.service_ids), tuple(request.task_ids)
    return lambda task: (not services or task.service_id in services) and (not tasks or task.id.startswith(tasks))
