"""Deletion of the kernel's tracked connections, while a client uses its port again."""

import socket
import struct
from contextlib import ExitStack, closing

import pytest

from core.linux import conntrack
from tests.support.system.namespaces import Namespace, run

pytestmark = pytest.mark.lab
SERVER, CLIENT_PORT = ("127.0.0.1", 80), 20000
OLD, STUCK, NEW = 1, 2, 3
"""Marks of connections."""
RULES = (
    "add table t; add chain t c { type filter hook output priority 0; }; "
    "add rule t c ct state new ct mark set meta mark"
)


def connect(stack: ExitStack, server: socket.socket, port: int, mark: int) -> tuple[socket.socket, socket.socket]:
    client = stack.enter_context(socket.socket())
    client.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
    client.bind(("", port))
    client.connect(SERVER)
    return client, stack.enter_context(server.accept()[0])


def table_after_deletion(monkeypatch: pytest.MonkeyPatch, with_reset: bool) -> str:
    run("nft", RULES)
    find = conntrack._find
    with ExitStack() as stack:
        server = stack.enter_context(socket.create_server(SERVER))
        connect(stack, server, 0, STUCK)
        client, accepted = connect(stack, server, CLIENT_PORT, OLD)
        if with_reset:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        for end in (client, accepted) if with_reset else (accepted, client):
            end.close()

        def find_then_connect(*arguments):
            found = list(find(*arguments))
            connect(stack, server, CLIENT_PORT, NEW)
            return iter(found)

        monkeypatch.setattr(conntrack, "_find", find_then_connect)
        stack.enter_context(closing(conntrack.Connections())).delete({OLD, STUCK})
        return run("conntrack", "-L")


@pytest.mark.parametrize("with_reset", [False, True])
def test_new_connection_from_the_port_of_a_deleted_one_stays(monkeypatch: pytest.MonkeyPatch, with_reset: bool) -> None:
    with closing(Namespace("conntrack")) as namespace:
        table = namespace.call(table_after_deletion, monkeypatch, with_reset)
    assert f"mark={NEW}" in table
    assert f"mark={STUCK}" not in table
