"""Tells a manager about the container of one of this node's tasks: its health check and its sockets."""

import asyncio
import time
from collections.abc import Callable, Collection, Mapping
from datetime import datetime
from typing import Any
from urllib.parse import quote

from core.clock import SECOND
from core.docker.images import engine_name
from core.errors import NotFound, Unavailable
from core.model import Protocol, Task
from core.settings.service import settings_of
from core.transport.streams import Stream
from proto.streams_pb2 import ContainerFacts, FactsRequest, HealthResult, ListeningSocket, StreamFrame
from worker.engine_calls.local_engine import EngineGone, LocalEngine
from worker.executor.docker.health import decisive_check
from worker.images import Images
from worker.listeners import listeners_of
from worker.masking import masked_output
from worker.tasks.task_manager import TaskManager

_MAX_SOCKETS = 1_000
"""The maximum number of sockets in a response, besides those on the task's target ports."""


async def serve_facts(
    engine: LocalEngine,
    images: Images,
    tasks: Callable[[], Collection[TaskManager]],
    request: FactsRequest,
    stream: Stream,
) -> None:
    """Send the facts. Raises NotFound for a task of another node, and Unavailable if the engine does not answer."""
    task = next((manager.task for manager in tasks() if manager.task.id == request.task_id), None)
    if task is None:
        raise NotFound(f"task {request.task_id} is not on this node")
    try:
        facts = await _facts(engine, task)
    except EngineGone:
        raise Unavailable("the node's Docker Engine does not answer") from None
    if not facts.is_running and (progress := images.progress(task.spec)) is not None:
        facts.download.CopyFrom(progress)
    await stream.send(StreamFrame(facts=facts))


async def _facts(engine: LocalEngine, task: Task) -> ContainerFacts:
    container = await _inspect(engine, f"/containers/{quote(task.name)}/json")
    if container is None:
        name = quote(engine_name(task.spec.container.image), safe="/:@")
        image = await _inspect(engine, f"/images/{name}/json")
        return ContainerFacts(lacks_image=image is None)
    state = container["State"]
    facts = ContainerFacts(is_running=state["Running"])
    _add_health(facts, state, container["Config"].get("Healthcheck") or {}, task)
    if state["Running"]:
        await _add_sockets(facts, state, task)
    return facts


def _add_health(facts: ContainerFacts, state: Mapping[str, Any], check: Mapping[str, Any], task: Task) -> None:
    """Add the health check's command and its result, if the container has them."""
    test = check.get("Test")
    if test and test[0] != "NONE":
        facts.health_test.extend(test)
    result = decisive_check(state, check)
    if result:
        facts.failed_checks = state["Health"]["FailingStreak"]
        output = masked_output(result["Output"], task.spec)
        facts.last_check.CopyFrom(HealthResult(exit_code=result["ExitCode"], output=output))


async def _add_sockets(facts: ContainerFacts, state: Mapping[str, Any], task: Task) -> None:
    """Add a running container's sockets and run time, if a published port or a route leads to it."""
    targets = _targets(task)
    if not targets:
        return
    started_at = datetime.fromisoformat(state["StartedAt"]).timestamp()
    facts.run_time = int((time.time() - started_at) * SECOND)
    sockets = await asyncio.to_thread(_sockets, state["Pid"], targets)
    facts.has_sockets = sockets is not None
    facts.sockets.extend(sockets or ())


async def _inspect(engine: LocalEngine, path: str) -> Mapping[str, Any] | None:
    """Return the engine's description of an object, or None if the object does not exist."""
    async with engine.request("GET", path, None) as response:
        if response.status == 404:
            return None
        if response.status != 200:
            raise Unavailable(f"the node's Docker Engine has answered with status {response.status}")
        description: Mapping[str, Any] = await response.json()
        return description


def _targets(task: Task) -> set[tuple[Protocol, int]]:
    """Return the ports in the task to which published ports and routes lead."""
    routes = {(Protocol.TCP, route.port) for route in settings_of(task.spec).routes}
    return routes | {(port.protocol, port.target_port) for port in task.ports}


def _sockets(pid: int, ports: Collection[tuple[Protocol, int]]) -> list[ListeningSocket] | None:
    """Return the sockets in the network of the process `pid`, or None if the process has ended."""
    targets = {port for _, port in ports}
    found: list[ListeningSocket] = []
    for protocol in {protocol for protocol, _ in ports} - {Protocol.SCTP}:
        if (listeners := listeners_of(pid, protocol)) is None:
            return None
        found += (ListeningSocket(protocol=protocol, address=item.address, port=item.port) for item in set(listeners))
    found.sort(key=lambda socket: (socket.port not in targets, socket.port, socket.address))
    return found[: sum(socket.port in targets for socket in found) + _MAX_SOCKETS]
