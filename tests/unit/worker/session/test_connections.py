"""How an agent's connections to the managers are opened, kept and closed."""

import asyncio
import socket
from contextlib import suppress

import grpc
import pytest

from core.errors import DeadlineExceeded, NotLeader, PermissionDenied, PyswarmError, Unavailable
from core.timing import Timeouts
from identity.channels import CHANNEL_OPTIONS
from tests.support.ports import free_port
from worker.session.connections import Connections

LOOP = asyncio.SelectorEventLoop
TIMEOUTS = Timeouts(connection=5, attempt=30, ping=5, ping_response=5)


class Channels:
    """Opens channels without encryption. `opened` maps addresses to the channels for sessions."""

    def __init__(self):
        self.opened = {}

    def __call__(self, addr, *, options=()):
        channel = grpc.aio.insecure_channel(addr, [*CHANNEL_OPTIONS, *options])
        if options:
            self.opened.setdefault(addr, []).append(channel)
        return channel


@pytest.fixture
async def managers():
    """Return the addresses of two servers."""
    servers = [grpc.aio.server() for _ in range(2)]
    addrs = [f"127.0.0.1:{free_port()}" for _ in servers]
    for server, addr in zip(servers, addrs, strict=True):
        server.add_insecure_port(addr)
        await server.start()
    yield addrs
    for server in servers:
        await server.stop(None)


async def hold_session(opened, addr, timeouts=TIMEOUTS, error=None):
    """Open a session that ends with `error`. If `error` is None, this node ends the session."""
    with suppress(PyswarmError):
        async with opened.connect(addr, timeouts):
            if error is not None:
                raise error


@pytest.mark.parametrize(
    ("error", "channels"),
    [
        (Unavailable("broken"), 1),
        (NotLeader("m2:2377"), 1),
        (PermissionDenied("the certificate has expired"), 2),
        (None, 1),
    ],
)
async def test_connection_is_used_again_unless_the_manager_refuses_the_node(managers, error, channels):
    factory = Channels()
    opened = Connections(factory)
    for _ in range(2):
        await hold_session(opened, managers[0], error=error)
    assert len(factory.opened[managers[0]]) == channels


async def test_old_connection_is_not_used_with_a_new_certificate_or_other_time_outs(managers):
    factory = Channels()
    opened = Connections(factory)
    await hold_session(opened, managers[0])
    opened.renew()
    await hold_session(opened, managers[0])
    assert len(factory.opened[managers[0]]) == 2
    await hold_session(opened, managers[0], TIMEOUTS._replace(ping=16))
    assert len(factory.opened[managers[0]]) == 3
    await hold_session(opened, managers[0])
    assert len(factory.opened[managers[0]]) == 4


async def test_busy_manager_gets_no_session_before_the_connection_is_open():
    factory = Channels()
    opened = Connections(factory)
    with socket.create_server(("127.0.0.1", 0)) as busy:
        addr = f"127.0.0.1:{busy.getsockname()[1]}"
        for _ in range(2):
            with pytest.raises(DeadlineExceeded, match=r"did not answer within 0\.1 s"):
                async with opened.connect(addr, TIMEOUTS._replace(connection=0.1)):
                    raise AssertionError("the connection is not open")
    assert len(factory.opened[addr]) == 1


async def test_certificate_that_changes_while_a_connection_is_opened_gets_another_connection():
    factory = Channels()
    opened = Connections(factory)
    with socket.create_server(("127.0.0.1", 0)) as busy:
        addr = f"127.0.0.1:{busy.getsockname()[1]}"
        asyncio.get_running_loop().call_soon(opened.renew)
        async with opened.connect(addr, TIMEOUTS._replace(connection=0.1)):
            assert len(factory.opened[addr]) == 2


async def test_spare_connections_are_closed_at_the_end(managers):
    factory = Channels()
    opened = Connections(factory)
    await hold_session(opened, managers[0])
    (spare,) = factory.opened[managers[0]]
    assert spare.get_state() is grpc.ChannelConnectivity.READY
    await opened.close()
    with pytest.raises(grpc.aio.UsageError, match="closed"):
        await spare.unary_unary("/test/Call")(b"")
