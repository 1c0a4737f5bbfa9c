"""Collects the nodes' reports of resource usage for one reader: a client, or the history of usage."""

import asyncio
from collections.abc import AsyncGenerator, Mapping
from contextlib import suppress
from functools import partial
from time import monotonic, time_ns

from core.clock import SECOND
from core.errors import InvalidArgument, PyswarmError
from core.faults import keep_running
from core.logs import logger
from core.model import Node, NodeState
from manager.control.api import ControlApi, Filters
from proto.streams_pb2 import StreamRequest
from proto.usage_pb2 import UsageReport, UsageRequest
from pyswarm.common import api
from pyswarm.daemon.node_api import NodeStreams
from pyswarm.daemon.wire.usage import show_usage

_REPORT_TIMEOUT = 5.0
"""Seconds to wait for the first reports of all nodes."""
_NODES_PERIOD = 5.0
"""Seconds between two looks for new nodes."""
_RETRY = 5.0
"""Seconds between a node's error and the next attempt."""
_FILTERS = ("id", "node", "service")

log = logger("pyswarm.engineapi")


class ClusterUsage:
    """`filters` select tasks by `id`, `node` and `service`. `interval` is the time in seconds between two results.

    Without `each_task`, the results have only the sums of the services.
    """

    def __init__(
        self, streams: NodeStreams, control: ControlApi, filters: Filters, each_task: bool, interval: float
    ) -> None:
        if unknown := [key for key in filters if key not in _FILTERS]:
            raise InvalidArgument(f"invalid filter '{unknown[0]}'; valid filters: {', '.join(_FILTERS)}")
        self._streams = streams
        self._control = control
        self._filters = {key: values for key, values in filters.items() if values}
        self._each_task = each_task
        self._interval = interval
        self._hostnames: dict[str, str] = {}
        self._readers: dict[str, asyncio.Task[None]] = {}
        self._reports: dict[str, UsageReport] = {}
        self._missing: dict[str, str] = {}
        """The reasons why nodes have no report."""
        self._changed = asyncio.Event()

    async def results(self) -> AsyncGenerator[api.Stats]:
        """Yield a result in each interval. Before the first result, raise the errors
        of calls to the cluster. Later, only log them."""
        service_ids = [(await self._control.get_service(ref)).id for ref in self._filters.get("service", ())]
        request = UsageRequest(
            service_ids=service_ids,
            task_ids=self._filters.get("id", ()),
            each_task=self._each_task,
            interval=int(self._interval * SECOND),
        )
        try:
            self._follow(await self._nodes(), request)
            with suppress(TimeoutError):
                async with asyncio.timeout(_REPORT_TIMEOUT):
                    await self._all_responses()
            looked = monotonic()
            while True:
                yield show_usage(time_ns(), self._hostnames, self._reports, self._missing | self._silent())
                await asyncio.sleep(self._interval)
                if monotonic() - looked >= _NODES_PERIOD:
                    try:
                        self._follow(await self._nodes(), request)
                    except PyswarmError as error:
                        log.info("cannot look for new nodes; retrying", reason=error.message)
                    looked = monotonic()
        finally:
            self._follow({}, request)

    async def _nodes(self) -> Mapping[str, Node]:
        """Return the nodes that have the selected tasks; without filters, all nodes."""
        nodes = {node.id: node for node in await self._control.list_nodes({})}
        if not self._filters:
            return nodes
        tasks = await self._control.list_tasks({**self._filters, "desired-state": ["running"]})
        return {task.node_id: nodes[task.node_id] for task in tasks if task.node_id in nodes}

    def _follow(self, nodes: Mapping[str, Node], request: UsageRequest) -> None:
        """Read the reports of these nodes, and of no others."""
        for node_id in self._readers.keys() - nodes.keys():
            self._readers.pop(node_id).cancel()
            self._reports.pop(node_id, None)
        self._missing = {node_id: reason for node_id, reason in self._missing.items() if node_id in nodes}
        for node in nodes.values():
            self._hostnames[node.id] = node.description.hostname if node.description else node.id
            if node.status.state is not NodeState.READY:
                if node.id in self._readers:
                    self._readers.pop(node.id).cancel()
                self._reports.pop(node.id, None)
                self._missing[node.id] = "the node is down"
            elif node.id not in self._readers:
                self._missing.pop(node.id, None)
                read = partial(self._read, node.id, request)
                self._readers[node.id] = asyncio.create_task(keep_running("the reading of a node's usage", read))

    async def _read(self, node_id: str, request: UsageRequest) -> None:
        while True:
            try:
                async with self._streams.open(node_id, StreamRequest(usage=request)) as stream:
                    async for frame in stream:
                        self._reports[node_id] = frame.usage
                        self._missing.pop(node_id, None)
                        self._changed.set()
                reason = "the node has ended its reports"
            except PyswarmError as error:
                reason = error.message
            self._reports.pop(node_id, None)
            self._missing[node_id] = reason
            self._changed.set()
            await asyncio.sleep(_RETRY)

    async def _all_responses(self) -> None:
        """Wait until each node has sent a report or an error."""
        while self._silent():
            self._changed.clear()
            await self._changed.wait()

    def _silent(self) -> dict[str, str]:
        return {
            node_id: "the node has not answered yet"
            for node_id in self._readers
            if node_id not in self._reports and node_id not in self._missing
        }
