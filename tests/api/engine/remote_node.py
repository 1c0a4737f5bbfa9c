"""A manager's API and another node with a real Docker Engine, in one process. They are connected over TLS."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import grpc
import psutil

from core.ids import new_id
from core.model import ContainerStatus, Role, Task, TaskState, TaskStatus
from identity.access import AccessInterceptor
from identity.channels import SERVER_OPTIONS
from manager.streams.node_streams import Streams
from proto.streams_pb2 import StreamInvitation
from proto.streams_pb2_grpc import add_StreamsServicer_to_server
from pyswarm.daemon.node_api import InitRequest
from tests.support.data.certificates import Issuer
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.engine import PrivateEngine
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
    cluster, issuer = manager.cluster, Issuer()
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
    server = StreamServer(issuer.credentials(w1.id).channel, {"engine_call": calls.serve})

    async def invite(node_id: str, stream_id: str, ticket: bytes, addr: str) -> None:
        assert node_id == w1.id
        server.accept(StreamInvitation(id=stream_id, ticket=ticket, addr=address))

    streams = Streams(cluster.store, invite, "")
    manager.streams = lambda: streams
    listener = grpc.aio.server(interceptors=[AccessInterceptor(lambda *_: None)], options=list(SERVER_OPTIONS))
    add_StreamsServicer_to_server(streams, listener)
    port = listener.add_secure_port("127.0.0.1:0", issuer.credentials(new_id(), Role.MANAGER).server_credentials())
    address = f"127.0.0.1:{port}"
    await listener.start()
    try:
        yield RemoteNode(server, engine, task, container)
    finally:
        await server.close()
        await cleanup.close()
        await listener.stop(0)
        engine.request("DELETE", f"/containers/{container}?force=1")
