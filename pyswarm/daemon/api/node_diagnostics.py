"""Completes findings with what only the nodes know: output of tasks and health checks, and open ports.

Output can contain secrets. So it goes only into the response, as logs do.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace

from core.errors import PyswarmError
from core.model import LogOptions, Task
from manager.control import ControlApi
from manager.diagnosis import Code, Finding, Severity, in_order
from manager.diagnosis.containers import MAX_LINES, quoted, with_facts
from manager.streams import Streams
from manager.tasks import is_dead
from proto.streams_pb2 import ContainerFacts, FactsRequest, StreamRequest

_TIMEOUT = 3.0
"""Seconds in which a node must answer."""


async def with_diagnostics(findings: Sequence[Finding], control: ControlApi, streams: Streams) -> list[Finding]:
    """Return the completed findings. If a node does not answer, its findings stay as they are."""
    tasks = {task.id: task for finding in findings if (task := finding.task) and task.id and task.node_id}
    facts = dict(zip(tasks, await asyncio.gather(*(_facts(streams, task) for task in tasks.values())), strict=True))
    parts = await asyncio.gather(*(_completed(finding, control, facts) for finding in findings))
    return in_order(finding for part in parts for finding in part)


async def _completed(finding: Finding, control: ControlApi, facts: Mapping[str, ContainerFacts | str]) -> list[Finding]:
    task = finding.task
    if task is None or task.id not in facts:
        return [finding]
    if is_dead(task) and task.status.container is not None:
        finding = replace(finding, details=quoted("last output of the task", await _output(control, task)))
    if isinstance(found := facts[task.id], ContainerFacts):
        return with_facts(finding, found)
    if finding.code is not Code.RUNNING:
        return [finding]
    message = f"its health check and its ports were not inspected: {found}"
    return [finding, Finding(Code.NOT_INSPECTED, Severity.NOTE, message)]


async def _output(control: ControlApi, task: Task) -> str:
    """Return the last lines that the task has written, as far as they can be read."""
    data = b""
    with suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(_TIMEOUT), aclosing(control.logs((), (task.id,), LogOptions(tail=MAX_LINES))) as log:
            async for lines in log:
                data += b"".join(line.data for line in lines)
    return data.decode(errors="replace")


async def _facts(streams: Streams, task: Task) -> ContainerFacts | str:
    """Return the facts about the task's container, or the reason why they cannot be read."""
    request = StreamRequest(facts=FactsRequest(task_id=task.id))
    try:
        async with asyncio.timeout(_TIMEOUT), streams.open(task.node_id, request) as stream:
            return (await stream.receive()).facts
    except TimeoutError:
        return f"the task's node has not answered within {_TIMEOUT:g} s"
    except PyswarmError as error:
        return error.message
