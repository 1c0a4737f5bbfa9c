"""Measures the memory for a release's plan when the release is requested, so that a new leader needs no history."""

import asyncio
from contextlib import suppress

from core.clock import MILLISECOND
from core.errors import PyswarmError
from core.logs import logger
from core.model import NodeState
from manager.rules.nodes import is_usable
from manager.rules.releases import services_of
from manager.rules.waits import may_still_run
from manager.scheduler.memory import UNMEASURED, MemoryUse
from manager.state.store import View
from manager.workloads.autoscaler.sampler import OpenStream
from proto.streams_pb2 import StreamRequest
from proto.usage_pb2 import UsageReport, UsageRequest

TIMEOUT = 3.0
"""Seconds to wait for a node."""
MAX_NODES = 50
"""So many nodes are asked, first those with the stack's tasks."""
_INTERVAL = 20 * MILLISECOND
"""A node sends its first report after this time."""

log = logger("manager.releases")


async def measure_memory(view: View, open_stream: OpenStream, stack: str) -> MemoryUse:
    """Return what the stack's tasks hold and what the nodes have available. Leave out nodes that do not respond."""
    service_ids = [service.id for service in services_of(view, stack).values()]
    tasks = (task for service_id in service_ids for task in view.tasks_of_service(service_id))
    used = {task.node_id for task in tasks if may_still_run(view, task)}
    if not used:
        return UNMEASURED
    ready = (node for node in view.nodes() if node.status.state is NodeState.READY)
    candidates = [node.id for node in ready if node.id in used or is_usable(node)]
    node_ids = sorted(candidates, key=lambda node_id: node_id not in used)[:MAX_NODES]
    request = UsageRequest(service_ids=service_ids, each_task=True, interval=_INTERVAL)
    reports = await asyncio.gather(*(_first_report(open_stream, node_id, request) for node_id in node_ids))
    nodes = {node_id: report.node for node_id, report in zip(node_ids, reports, strict=True)}
    available = {node_id: node.total_memory - node.memory for node_id, node in nodes.items() if node.total_memory}
    held = {task.id: task.held_memory for report in reports for task in report.tasks}
    return MemoryUse(available, held)


async def _first_report(open_stream: OpenStream, node_id: str, request: UsageRequest) -> UsageReport:
    with suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(TIMEOUT), open_stream(node_id, StreamRequest(usage=request)) as stream:
            async for frame in stream:
                return frame.usage
    log.info("a node has not reported its memory; the plan assumes that it has enough", node=node_id)
    return UsageReport()
