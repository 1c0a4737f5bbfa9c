"""What the check of a task finds out about ports without a route. This process takes the place of the tasks."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from core.model import Peers, Readiness, ReadyState, Task
from core.settings.ready import Speaks
from tests.support.ports import free_port
from tests.support.waiting import eventually
from worker.executor import lasting_connections, readiness
from worker.executor.readiness import ReadinessCheck

pytestmark = pytest.mark.root
RESPONSES = {
    Speaks.HTTP: b"HTTP/1.1 404 Not Found\r\n\r\n",
    Speaks.HTTP_2: bytes([0, 0, 0, 4, 0, 0, 0, 0, 0]),
    Speaks.OTHER: b"accepted the message\n",
}
RUNNING = Peers(listen=True, address="127.0.0.1", keeps_running=True)


@asynccontextmanager
async def server(protocol: Speaks) -> AsyncIterator[tuple[int, list[bytes]]]:
    """Yield the port, and the first lines that clients send."""
    port, lines = free_port(), []

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if line := await reader.readline():
            lines.append(line)
            writer.write(RESPONSES[protocol])
            await reader.read()
        writer.close()

    async with await asyncio.start_server(respond, "0.0.0.0", port), asyncio.timeout(60):
        yield port, lines


async def once_ready(port: int, peers: Peers) -> Readiness:
    check = ReadinessCheck(Task(peers=peers), os.getpid(), frozenset([port]))
    await check.until_ready(print)
    return check.latest


async def test_server_of_another_protocol_gets_one_request_for_all_tasks_of_a_version():
    async with server(Speaks.OTHER) as (port, lines):
        await once_ready(port, replace(RUNNING, is_probed=True))
        assert lines == []
        found = await once_ready(port, RUNNING)
        later = await once_ready(port, replace(RUNNING, protocols=found.protocols))
    assert (later.protocols, lines) == ({port: Speaks.OTHER}, [b"HEAD / HTTP/1.1\r\n"])


async def test_port_that_is_known_for_http_must_respond_without_a_request_to_the_running_task():
    async with server(Speaks.HTTP) as (port, lines):
        await once_ready(port, Peers(listen=True, protocols={port: Speaks.HTTP}))
    assert len(lines) == 1


@pytest.mark.parametrize("protocol", Speaks)
async def test_lasting_connection_is_reported_unless_its_port_speaks_http(protocol: Speaks, monkeypatch):
    for module in (lasting_connections, readiness):
        monkeypatch.setattr(module, "LASTING", 0.05)
    reports: list[Readiness] = []
    async with server(protocol) as (port, lines):
        _, client = await asyncio.open_connection("127.0.0.1", port)
        monkeypatch.setattr(readiness, "connections_of", lambda pid: as_from_another_host(pid, port))
        check = ReadinessCheck(Task(peers=Peers(watches_connections=True)), os.getpid(), frozenset([port]))
        known = Readiness(ReadyState.READY, port, open_ports=(port,))
        assert not check.suspected_cause()
        watching = asyncio.create_task(check.watch(known, 0, reports.append))
        result = replace(known, protocols={port: protocol}, lasting_ports=(port,) if protocol is Speaks.OTHER else ())
        await eventually("the result is reported", lambda: lines and reports[-1] == result)
        assert f"`HEAD /` to port {port}" in check.suspected_cause()
        await asyncio.sleep(10 * readiness.LASTING)  # further readings must change nothing
        watching.cancel()
        client.close()
    assert (reports[0].lasting_ports, reports[-1], len(lines)) == ((port,), result, 1)


def as_from_another_host(pid: int, port: int) -> list:
    """Return the real connections to the port. The machine's other servers must get no request."""
    found = lasting_connections.connections_of(pid)
    return [item._replace(client_address="10.0.0.2") for item in found if item.port == port]
