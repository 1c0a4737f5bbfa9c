"""Completes findings with what only the nodes know: output of tasks and health checks, and open ports.

Output can contain secrets. So it goes only into the response, as logs do.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import replace

from core.errors import PyswarmError
from core.model import LogOptions, Task
from core.transport.streams import KEPT_CONNECTIONS
from core.words import pluralize, shortened
from manager.control import ControlApi
from manager.diagnosis import Code, Finding, Severity, in_order
from manager.diagnosis.containers import SEARCHED_LINES, quoted, with_facts
from manager.finding import CLUSTER
from manager.rules.tasks import is_dead
from proto.streams_pb2 import ContainerFacts, FactsRequest, StreamRequest
from pyswarm.daemon.node_api import NodeStreams

_TIMEOUT = 3.0
"""Seconds in which a node must answer a request."""
_TOTAL_TIMEOUT = 10.0
"""Seconds for a request, including the wait for its turn."""
_AT_ONCE = 32
"""The number of requests to nodes that one call has open."""
_LONGEST_NAMES = 60
"""In bytes."""
_WITH_OUTPUT = (Code.NOT_READY, Code.FAILING_REQUESTS, Code.OUTLIER)
"""These findings show the output of their task also while it runs."""


class _Turns:
    """Limits the open requests of one call, so that those to each node share a few connections."""

    def __init__(self) -> None:
        self._of_all = asyncio.Semaphore(_AT_ONCE)
        self._of_node = defaultdict[str, asyncio.Semaphore](lambda: asyncio.Semaphore(KEPT_CONNECTIONS))
        self._deadlines: dict[str, float] = {}
        """By node id. A node's deadline holds for all further requests, until it responds to one."""

    @asynccontextmanager
    async def of(self, node_id: str) -> AsyncIterator[None]:
        """Wait for a turn, and limit the time of the block. Raises TimeoutError, at once for a node that is silent."""
        clock = asyncio.get_running_loop().time
        async with asyncio.timeout(_TOTAL_TIMEOUT), self._of_node[node_id], self._of_all:
            deadline = self._deadlines.setdefault(node_id, clock() + _TIMEOUT)
            if clock() >= deadline:
                raise TimeoutError
            async with asyncio.timeout_at(deadline):
                yield
            self._deadlines.pop(node_id, None)


async def with_diagnostics(findings: Sequence[Finding], control: ControlApi, streams: NodeStreams) -> list[Finding]:
    """Return the completed findings. If a node does not answer in time, its findings stay as they are."""
    turns, facts = _Turns(), dict[str, asyncio.Task[ContainerFacts | str]]()

    async def complete(finding: Finding) -> list[Finding]:
        task = finding.task
        if task is None or not (task.id and task.node_id):
            return [finding]
        if task.id not in facts:
            facts[task.id] = asyncio.create_task(_facts(streams, task, turns))
        has_run = task.status.container is not None and not task.status.start_failed
        if finding.code in _WITH_OUTPUT or (is_dead(task) and has_run):
            output = await _output(control, task, turns)
            finding = replace(finding, details=quoted("last output of the task", output))
        parts = _completed(finding, await facts[task.id])
        return [replace(part, subject=finding.subject, services=finding.services) for part in parts]

    parts = await asyncio.gather(*map(complete, in_order(findings)))  # problems get their turns first
    return in_order(finding for part in parts for finding in part)


def summary_of_gaps(findings: Sequence[Finding]) -> list[Finding]:
    """Return one note about the cluster that names the services that were not inspected, if there are any."""
    names = sorted({name for item in findings if item.code is Code.NOT_INSPECTED for name in item.services})
    if not names:
        return []
    count = f"{len(names)} {pluralize(len(names), 'service')}"
    listed = shortened(", ".join(names), _LONGEST_NAMES)
    note = Finding(
        Code.NOT_INSPECTED,
        Severity.NOTE,
        f"the health checks and ports of {count} were not inspected ({listed}), so problems may be missing",
        "to inspect one, or see why that fails",
        command=f"pyswarm service explain {names[0]}",
        subject=CLUSTER,
        services=tuple(names),
    )
    return [note]


def _completed(finding: Finding, found: ContainerFacts | str) -> list[Finding]:
    if isinstance(found, ContainerFacts):
        return with_facts(finding, found)
    if finding.code is not Code.RUNNING:
        return [finding]
    message = f"its health check and its ports were not inspected: {found}"
    return [finding, Finding(Code.NOT_INSPECTED, Severity.NOTE, message)]


async def _output(control: ControlApi, task: Task, turns: _Turns) -> str:
    """Return the last lines that the task has written, as far as they can be read."""
    data = b""
    options = LogOptions(tail=SEARCHED_LINES, omit_warnings=True)
    with suppress(PyswarmError, TimeoutError):
        async with turns.of(task.node_id), aclosing(control.logs((), (task.id,), options)) as log:
            async for block in log:
                data += b"".join(block.texts)
    return data.decode(errors="replace")


async def _facts(streams: NodeStreams, task: Task, turns: _Turns) -> ContainerFacts | str:
    """Return the facts about the task's container, or the reason why they cannot be read."""
    request = StreamRequest(facts=FactsRequest(task_id=task.id))
    try:
        async with turns.of(task.node_id), streams.open(task.node_id, request) as stream:
            return (await stream.receive()).facts
    except TimeoutError:
        return f"the task's node has not answered within {_TIMEOUT:g} s"
    except PyswarmError as error:
        return error.message
