"""Tracks the logs that one node sends for a subscription (a client's request for logs)."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import replace
from operator import gt

from core.model import LogBlock, LogOptions, Task
from core.model.logs import LogSource, sort_keys
from core.transport.log_messages import read_block
from proto import dispatcher_pb2 as pb


class NodePart:
    """One node's tasks in a subscription. `created_at` is in nanoseconds since 1970."""

    def __init__(self, node_id: str, created_at: int) -> None:
        self.node_id = node_id
        self._created_at = created_at
        self.over = True
        """Whether no more lines are expected from the node."""
        self.deadline = 0.0
        """When the node's next message must arrive, on the event loop's clock."""
        self.round = 0
        """The number of calls of `resume`."""
        self._services: dict[str, str] = {}
        """Maps the ids of requested tasks to service ids."""
        self._newest: dict[str, int] = {}
        """Maps task ids to the times of the last lines."""
        self._newest_before: Mapping[str, int] = {}
        """For each task, the time up to which its lines are not wanted after `resume`."""
        self.was_asked = False
        """Whether the node has got a request."""

    @property
    def tasks(self) -> Mapping[str, str]:
        return self._services

    def add(self, tasks: Iterable[Task]) -> list[str]:
        """Add `tasks` to the request, and return the ids of new tasks."""
        new = {task.id: task.service_id for task in tasks if task.id not in self._services}
        self._services |= new
        return list(new)

    def resume(self, options: LogOptions) -> LogOptions:
        """Return the options of a new request, which continues at the last received lines.

        Call this when the node has begun a new session.
        """
        self.round += 1
        if options.tail > 0 and not self.was_asked:
            return options
        # A task without lines so far continues where the request has begun, which `tail` cannot express.
        begin = options.since if options.tail < 0 else max(options.since, self._created_at)
        self._newest_before = {task_id: self._newest.get(task_id, begin - 1) for task_id in self._services}
        since = min(self._newest.get(task_id, begin) for task_id in self._services)
        return replace(options, since=since, tail=-1)

    def read(self, request: pb.PublishLogsRequest) -> LogBlock:
        """Return the new lines of requested tasks. Raises InvalidArgument if the request is malformed."""
        block = read_block(request.block)
        block = block.where(list(map(gt, block.timestamps, block.for_sources(self._unwanted_until), strict=False)))
        sort_keys(block, self._newest)  # only to update the times
        return replace(block, sources=block.for_sources(self._with_known_ids))

    def _unwanted_until(self, source: LogSource) -> float:
        return self._newest_before.get(source.task_id, -1) if source.task_id in self._services else math.inf

    def _with_known_ids(self, source: LogSource) -> LogSource:
        """Replace the ids of the service and the node, because a node could forge them."""
        return replace(source, service_id=self._services[source.task_id], node_id=self.node_id)
