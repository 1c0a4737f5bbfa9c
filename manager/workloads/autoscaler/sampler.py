"""The leader's loop that reads the CPU and memory use of autoscaled services from their nodes."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager

from core.clock import SECOND, Clock
from core.errors import PyswarmError
from core.logs import logger
from core.settings.autoscale import Metric
from core.settings.service import settings_of
from core.transport.streams import Stream
from manager.rules.conditions import RUNS, condition_of
from manager.state.store import Commit, Store, View
from manager.workloads.autoscaler.readings import PERIOD, NodeReport, Readings, TaskLoad, labelled_services
from proto.streams_pb2 import StreamRequest
from proto.usage_pb2 import UsageReport, UsageRequest

_MAX_CPUS = 1e6
_RETRY = 5.0
"""Seconds between a stream's end and the next attempt."""

OpenStream = Callable[[str, StreamRequest], AbstractAsyncContextManager[Stream]]
"""`manager.streams.Streams.open`."""

log = logger("manager.autoscaler")


class UsageSampler:
    """Keeps one stream to each node that runs a task with a target for CPU or memory."""

    def __init__(self, store: Store, open_stream: OpenStream, clock: Clock, readings: Readings) -> None:
        self._store = store
        self._open_stream = open_stream
        self._clock = clock
        self._readings = readings
        self._readers: dict[str, tuple[set[str], asyncio.Task[None]]] = {}
        """Maps node ids to the ids of the requested services, and to the asyncio task that reads the reports."""

    async def run(self) -> None:
        """Run until cancelled. Call this only on the leader."""
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    self._follow(group, _services_by_node(self._store))
                    if labelled_services(self._store):
                        await asyncio.sleep(PERIOD / SECOND)
                    else:
                        await self._until_needed()
        finally:
            self._readers.clear()
            self._readings.reports.clear()
            self._readings.statuses.clear()

    async def _until_needed(self) -> None:
        is_needed = asyncio.Event()

        def check(commit: Commit) -> None:
            if labelled_services(self._store):
                is_needed.set()

        unwatch = self._store.watch(check)
        try:
            await is_needed.wait()
        finally:
            unwatch()

    def _follow(self, group: asyncio.TaskGroup, wanted: Mapping[str, set[str]]) -> None:
        for node_id, (service_ids, reader) in list(self._readers.items()):
            # A new stream has no sample for a whole period, so it is not opened only to request fewer services.
            if node_id not in wanted or not wanted[node_id] <= service_ids:
                reader.cancel()
                del self._readers[node_id]
            if node_id not in wanted:
                self._readings.reports.pop(node_id, None)
        for node_id in wanted.keys() - self._readers.keys():
            request = UsageRequest(service_ids=sorted(wanted[node_id]), each_task=True, interval=PERIOD)
            self._readers[node_id] = wanted[node_id], group.create_task(self._read(node_id, request))

    async def _read(self, node_id: str, request: UsageRequest) -> None:
        logged = ""
        while True:
            try:
                async with self._open_stream(node_id, StreamRequest(usage=request)) as stream:
                    since = None  # the first report covers only a second, in which any peak would count
                    async for frame in stream:
                        now = self._clock.now()
                        if since is not None:
                            self._readings.reports[node_id] = NodeReport(since, now, _loads_in(frame.usage))
                        since, logged = now, ""
            except PyswarmError as error:
                if error.message != logged:
                    log.info("cannot read a node's usage for autoscaling; retrying", node=node_id, reason=error.message)
                logged = error.message
            await asyncio.sleep(_RETRY)


def _services_by_node(view: View) -> dict[str, set[str]]:
    found: dict[str, set[str]] = {}
    for service in labelled_services(view):
        settings = settings_of(service.spec).autoscale
        if settings is not None and settings.targets.keys() != {Metric.REQUESTS}:
            for task in view.tasks_of_service(service.id):
                if condition_of(view, task) in RUNS:
                    found.setdefault(task.node_id, set()).add(service.id)
    return found


def _loads_in(report: UsageReport) -> dict[str, TaskLoad]:
    """Return the tasks' loads, without impossible figures, which would stop the leader's controllers."""
    loads = ((task.id, TaskLoad(task.usage.cpus, task.usage.memory)) for task in report.tasks)
    return {task_id: load for task_id, load in loads if 0 <= load.cpus < _MAX_CPUS and load.memory >= 0}
