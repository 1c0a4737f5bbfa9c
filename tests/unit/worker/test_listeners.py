"""The TCP and UDP ports on which a container listens, from a table of the kernel."""

import os
import socket

from core.model import Protocol
from worker.listeners import Listener, addresses_for, listeners_of


def test_listening_sockets_are_found_and_connections_are_not():
    with (
        socket.create_server(("127.0.0.5", 0)) as one,
        socket.create_server(("::1", 0), family=socket.AF_INET6) as two,
        socket.create_connection(one.getsockname()) as connection,
    ):
        found = listeners_of(os.getpid())
        assert {Listener(*sock.getsockname()[:2]) for sock in (one, two)} <= set(found)
        assert connection.getsockname()[1] not in {item.port for item in found if item.address == "127.0.0.1"}


def test_sockets_of_a_process_are_found_by_protocol():
    with socket.create_server(("127.0.0.5", 0)) as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(("127.0.0.6", 0))
        own = {Listener(*sock.getsockname()) for sock in (tcp, udp)}
        for protocol, sock in ((Protocol.TCP, tcp), (Protocol.UDP, udp)):
            assert own & set(listeners_of(os.getpid(), protocol)) == {Listener(*sock.getsockname())}
    assert listeners_of(0) is None


def test_addresses_depend_on_where_the_port_listens():
    found = [Listener("10.0.1.5", 80), Listener("::", 443), Listener("0.0.0.0", 443), Listener("127.0.0.1", 22)]
    assert addresses_for(80, found) == ["10.0.1.5"]
    assert addresses_for(443, found) == ["127.0.0.1", "::1"]
    assert addresses_for(81, found) == []
