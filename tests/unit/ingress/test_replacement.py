"""The daemon replaces a running relay that has another version or other settings, or does not answer."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import pytest

from core.model import IngressAck
from ingress import control
from ingress.process import spawn
from tests.support.ports import free_port
from tests.support.servers.relays import Relays, Server, ask, pid_of, published, relays, runs
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.fixture
async def cluster() -> AsyncIterator[Relays]:
    async with relays() as started:
        yield started


@pytest.mark.parametrize(
    ("setting", "value"),
    [("ingress.control.VERSION", control.VERSION + 1), ("sys.prefix", "/opt/pyswarm/versions/new")],
)
async def test_relay_of_another_version_or_installation_is_replaced_and_keeps_its_connections(
    cluster: Relays, monkeypatch: pytest.MonkeyPatch, setting: str, value: object
) -> None:
    port = free_port()
    ports = await cluster.start(2)
    await cluster.apply(published(1, port, await Server("a", 2).start()))
    old = await pid_of(ports)
    reader, writer = await asyncio.open_connection("127.0.0.2", port)
    assert await reader.readline() == b"a\n"
    await ports.stop()
    monkeypatch.setattr(setting, value)
    new = cluster.ports[2] = cluster.make(2)
    await new.start()
    assert await ask(2, port) == "a", "the old relay must serve the port until `apply` is called"
    await cluster.apply(published(2, port, await Server("b", 2).start()))
    assert await pid_of(new) != old
    assert await ask(2, port) == "b"
    writer.write(b"x")
    assert await reader.readexactly(1) == b"x"
    writer.write_eof()
    assert await reader.read() == b""
    writer.close()
    await eventually("the old relay ends with its last connection", lambda: not runs(old))


async def test_no_connection_is_refused_while_relays_are_replaced(
    cluster: Relays, monkeypatch: pytest.MonkeyPatch
) -> None:
    port, unpublished = free_port(), free_port()
    for node in (2, 3):
        await cluster.start(node)
    server = await Server("a", 3).start()
    state = published(1, port, server)
    await cluster.apply(replace(state, ports=(*state.ports, *published(1, unpublished, server).ports)))
    replaced = asyncio.Event()

    async def ask_until_replaced(node: int) -> int:
        count = 0
        while not replaced.is_set():
            assert await ask(node, port) == "a"
            count += 1
        return count

    async with asyncio.TaskGroup() as clients:
        asking = [clients.create_task(ask_until_replaced(node)) for node in (2, 3) for _ in range(4)]
        monkeypatch.setattr(control, "VERSION", control.VERSION + 1)
        for node in (2, 3):
            old = await pid_of(cluster.ports[node])
            await cluster.ports[node].stop()
            new = await cluster.start(node)
            assert await new.apply(replace(state, version=2)) == IngressAck(2)
            assert await pid_of(new) != old
        replaced.set()
    assert all(task.result() for task in asking)
    with pytest.raises(ConnectionRefusedError):
        await ask(2, unpublished)


async def test_relay_with_other_settings_is_replaced(cluster: Relays) -> None:
    ports = await cluster.start(2)
    old = await pid_of(ports)
    await ports.stop()
    cluster.relay_port = free_port()
    new = await cluster.start(2)
    await cluster.apply(published(1, free_port()))
    assert await pid_of(new) != old
    await eventually("the old relay ends", lambda: not runs(old))


async def test_a_relay_that_hangs_is_killed_and_replaced(cluster: Relays) -> None:
    ports = await cluster.start(2)
    old = await pid_of(ports)
    await ports.stop()
    os.kill(old, signal.SIGSTOP)

    async def spawn_with_normal_limit(*arguments: Any) -> int:
        short_limit.undo()  # the new relay may be slow
        return await spawn(*arguments)

    with pytest.MonkeyPatch.context() as short_limit:
        short_limit.setattr("ingress.process.spawn", spawn_with_normal_limit)
        short_limit.setattr("ingress.channel.CALL_LIMIT", 0.2)
        new = await cluster.start(2)
    assert await pid_of(new) != old
    assert not runs(old)


async def test_relay_is_replaced_if_the_kernel_refuses_access_to_its_sockets(
    cluster: Relays, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(pid: int) -> None:
        raise PermissionError("Operation not permitted")

    monkeypatch.setattr("ingress.client.listening_sockets", refuse)
    ports = await cluster.start(2)
    state = published(1, free_port(), await Server("a", 2).start())
    await cluster.apply(state)
    old = await pid_of(ports)
    await ports.stop()
    monkeypatch.setattr(control, "VERSION", control.VERSION + 1)
    new = await cluster.start(2)
    await cluster.apply(replace(state, version=2))
    assert await pid_of(new) != old
    assert await ask(2, state.ports[0].published_port) == "a"
