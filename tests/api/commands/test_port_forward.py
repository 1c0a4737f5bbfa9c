"""`pyswarm port-forward`, with a real stream between manager and node.

The process of the tests takes the place of a task's container.
"""

import asyncio
import os
import random
import re
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

import grpc
import pytest

from core.model import ContainerStatus, Role
from identity.access import AccessInterceptor
from identity.channels import SERVER_OPTIONS
from manager.streams.node_streams import Streams
from proto.streams_pb2 import PortConnection, StreamInvitation
from proto.streams_pb2_grpc import add_StreamsServicer_to_server
from tests.support.commands.pyswarm_cli import PyswarmCli, Terminal
from tests.support.data.certificates import Issuer
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.ports import free_port
from tests.support.waiting import eventually
from worker.executor.machine import Observed
from worker.streams import StreamServer, connect_port

LOOPBACK = "127.0.0.1"
SIZE = 3_000_000
RESET = struct.pack("ii", 1, 0)
"""The value of SO_LINGER with which a closed connection is reset."""


class Container:
    """The controller of a task whose container is this process, until `stop` is called."""

    def __init__(self) -> None:
        self.observed = Observed(ContainerStatus(pid=os.getpid()))

    def stop(self) -> None:
        self.observed = Observed(ContainerStatus())


class Tasks:
    """The tasks of the service `web`."""

    def __init__(self, cluster: MemoryCluster) -> None:
        self.containers = {task.id: Container() for task in cluster.tasks.values()}
        self.by_slot = {task.slot: self.containers[task.id] for task in cluster.tasks.values()}
        self.used: list[str] = []

    async def find(self, task_id: str) -> Container:
        self.used.append(task_id)
        return self.containers[task_id]


@pytest.fixture
async def tasks(node: FakeNode, cluster: MemoryCluster, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Tasks]:
    """Run two tasks of the service `web`. They are on this node, which opens streams to itself over TLS."""
    await cluster.run("web", replicas=2)
    found, issuer = Tasks(cluster), Issuer()

    async def connect(request: PortConnection, stream: object) -> None:
        await connect_port(found.find, request, stream)

    agent = StreamServer(issuer.credentials(node.local.node_id).channel, {"port_connection": connect})

    async def invite(node_id: str, stream_id: str, ticket: bytes, addr: str) -> None:
        agent.accept(StreamInvitation(id=stream_id, ticket=ticket, addr=addr))

    port = free_port()
    streams = Streams(cluster.store, invite, f"{LOOPBACK}:{port}")
    server = grpc.aio.server(interceptors=[AccessInterceptor(lambda *_: None)], options=list(SERVER_OPTIONS))
    add_StreamsServicer_to_server(streams, server)
    server.add_secure_port(streams._addr, issuer.credentials("m", Role.MANAGER).server_credentials())
    await server.start()
    monkeypatch.setattr(node, "streams", lambda: streams)
    yield found
    await agent.close()
    await server.stop(0)


@asynccontextmanager
async def serving(
    response: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]], address: str = LOOPBACK
) -> AsyncIterator[int]:
    """Serve `response` on a port in the container. Yield the port."""
    server = await asyncio.start_server(response, address)
    async with server:
        yield server.sockets[0].getsockname()[1]


@asynccontextmanager
async def forwarding(pyswarm: PyswarmCli, *arguments: str) -> AsyncIterator[tuple[Terminal, list[int]]]:
    """Run `port-forward` on a terminal. Yield the terminal and the local ports."""
    async with pyswarm.on_a_terminal("port-forward", *arguments) as terminal:
        await terminal.shows("Press Ctrl+C")
        yield terminal, [int(port) for port in re.findall(r":(\d+) -> ", terminal.text)]


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Send everything back after the end of the client's data."""
    writer.write(await reader.read(-1))
    writer.close()


def reset(writer: asyncio.StreamWriter) -> None:
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
    writer.transport.abort()


async def exchange(port: int, data: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(LOOPBACK, port)
    writer.write(data)
    writer.write_eof()
    response = await reader.read(-1)
    writer.close()
    return response


async def test_one_of_20_connections_is_reset_and_the_others_go_on(pyswarm: PyswarmCli, tasks: Tasks):
    async def line_by_line(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            if line == b"reset\n":
                reset(writer)
                return
            writer.write(line)
        writer.close()

    async with serving(line_by_line) as port, forwarding(pyswarm, "web", f":{port}") as (_, [local]):
        connections = [await asyncio.open_connection(LOOPBACK, local) for _ in range(20)]
        for number, (reader, writer) in enumerate(connections):
            writer.write(b"%d\n" % number)
            assert await reader.readline() == b"%d\n" % number
        reader, writer = connections.pop(7)
        writer.write(b"reset\n")
        with pytest.raises(ConnectionResetError):
            await reader.read()
        for reader, writer in connections:
            writer.write(b"still here\n")
            assert await reader.readline() == b"still here\n"
            writer.close()


async def test_reset_by_a_client_reaches_the_task(pyswarm: PyswarmCli, tasks: Tasks):
    received: list[bytes] = []
    outcome: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    async def receive(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.append(await reader.readline())
        try:
            outcome.set_result(await reader.read())
        except ConnectionResetError as error:
            outcome.set_exception(error)

    async with serving(receive) as port, forwarding(pyswarm, "web", f":{port}") as (_, [local]):
        _, writer = await asyncio.open_connection(LOOPBACK, local)
        writer.write(b"half of the data\n")
        await eventually("the first half has arrived", lambda: received)
        reset(writer)
        with pytest.raises(ConnectionResetError):
            await outcome


async def test_data_arrives_completely_in_both_directions(pyswarm: PyswarmCli, tasks: Tasks):
    data = random.randbytes(SIZE)
    async with serving(echo) as port, forwarding(pyswarm, "web.2", f":{port}") as (_, [local]):
        responses = await asyncio.gather(*(exchange(local, data) for _ in range(3)))
    assert [response == data for response in responses] == [True] * 3


async def test_ctrl_c_closes_the_ports_and_all_connections(pyswarm: PyswarmCli, tasks: Tasks):
    ended = asyncio.Event()

    async def wait(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        with suppress(ConnectionResetError):
            await reader.read()
        ended.set()
        writer.close()

    async with serving(wait) as port, forwarding(pyswarm, "web", f":{port}", f":{port}") as (terminal, locals_):
        reader, writer = await asyncio.open_connection(LOOPBACK, locals_[1])
        assert await reader.read(5) == b"hello"
        terminal.press(b"\x03")
        assert await terminal.ended() == 130
        await ended.wait()
        writer.close()
        for local in locals_:
            with pytest.raises(ConnectionRefusedError):
                await asyncio.open_connection(LOOPBACK, local)


async def test_new_connections_go_to_another_task_when_one_has_ended(pyswarm: PyswarmCli, tasks: Tasks):
    async with serving(echo) as port, forwarding(pyswarm, "web", f":{port}") as (_, [local]):
        assert await exchange(local, b"1") == b"1"
        tasks.by_slot[1].stop()
        assert await exchange(local, b"2") == b"2"
    assert len(set(tasks.used)) == 2


async def test_a_port_at_another_address_of_the_container_is_reached(pyswarm: PyswarmCli, tasks: Tasks):
    async with serving(echo, "127.0.0.5") as port, forwarding(pyswarm, "web", f":{port}") as (_, [local]):
        assert await exchange(local, b"hello") == b"hello"


async def test_a_port_without_a_listener_is_named_and_can_be_opened_later(pyswarm: PyswarmCli, tasks: Tasks):
    port = free_port()
    async with forwarding(pyswarm, "web", f":{port}") as (terminal, [local]):
        with pytest.raises(ConnectionResetError):
            await exchange(local, b"")
        await terminal.shows(f"nothing in the task listens on port {port}: it listens on ")
        server = await asyncio.start_server(echo, LOOPBACK, port)
        async with server:
            assert await exchange(local, b"now") == b"now"


async def test_wrong_arguments_are_explained(pyswarm: PyswarmCli, tasks: Tasks, node: FakeNode):
    async def error(*arguments: str) -> str:
        refused = await pyswarm.run("port-forward", *arguments)
        assert refused.exit != 0
        return refused.stderr

    for target, advice in {
        "wbe": " (did you mean web?)",
        "wbe.2": " (did you mean web.2?)",
        "web.3": ": to see the tasks of web, run `pyswarm service ps web`",
        "nothing": "",
    }.items():
        assert (await error(target, "80")).endswith(f"there is no service or running task {target}{advice}\n")
    with socket.create_server((LOOPBACK, 0)) as taken:
        number = taken.getsockname()[1]
        shown = await error("web", ":80", f"{number}:80")
        assert f"cannot listen on 127.0.0.1:{number}: Address already in use. To use any free local port" in shown
        assert "write :80\n" in shown
    await node.leave(force=True)
    assert "This node is not a swarm manager" in await error("web", "80")
