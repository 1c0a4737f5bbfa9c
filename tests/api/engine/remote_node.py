"""A manager's API and another node with a real Docker Engine, in one process. They are connected over TLS."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import psutil

from core.model import ContainerStatus, Task, TaskState, TaskStatus
from pyswarm.daemon.node_api import InitRequest
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.engine import PrivateEngine
from tests.support.servers.node_streams import streams_to
from worker.engine_calls.cleanup import Cleanup
from worker.engine_calls.container_processes import is_in_container
from worker.engine_calls.local_engine import LocalEngine
from worker.engine_calls.serving import EngineCalls
from worker.streams import StreamServer

TICKING = b'{"Image": "busybox", "Cmd": ["sh", "-c", "while :; do echo tick; sleep 0.2; done"]}'


@dataclass
class RemoteNode:
    """The node w1. Tests close `server` to break the connection to the manager."""

    server: StreamServer
    engine: PrivateEngine
    task: Task
    container: str
    """The id of the task's container."""


def _process_in(container: str) -> int:
    """Return the id of the container's first process. The engine would report the id in its own PID namespace."""
    return next(process for process in psutil.pids() if is_in_container(process, container))


@asynccontextmanager
async def remote_node(manager: FakeNode, engine: PrivateEngine, folder: Path) -> AsyncIterator[RemoteNode]:
    """Add the node w1 to the cluster of `manager`, and run the task web.1 on it."""
    await manager.init(InitRequest())
    cluster = manager.cluster
    w1 = await cluster.add_node("w1")
    service = await cluster.run("web")
    (created,) = cluster.store.tasks_of_service(service.id)
    container = engine.request("POST", f"/containers/create?name={created.name}", TICKING)["Id"]
    engine.request("POST", f"/containers/{container}/start")
    status = ContainerStatus(container, pid=_process_in(container))
    task = replace(created, node_id=w1.id, status=TaskStatus(0, TaskState.RUNNING, container=status))
    await cluster.write(lambda tx: tx.update(task))

    cleanup = Cleanup(LocalEngine(engine.url), folder / "execs")
    cleanup.resume()
    tasks = [SimpleNamespace(task=task, status=task.status)]
    calls = EngineCalls(LocalEngine(engine.url), lambda: tasks, lambda: (), cleanup)
    try:
        async with streams_to(manager, w1.id, {"engine_call": calls.serve}) as server:
            yield RemoteNode(server, engine, task, container)
    finally:
        await cleanup.close()
        engine.request("DELETE", f"/containers/{container}?force=1")
