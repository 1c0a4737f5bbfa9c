"""A client and a server on loopback, for tests that look at open connections."""

import os
import socket
from dataclasses import dataclass

from core.linux import tcp_connections
from core.linux.tcp_connections import DELAYED_ACK, Connection
from tests.support.waiting import wait_for
from worker.executor.open_requests import QUIET_TIME, has_open_request

LATER = 2 * QUIET_TIME


@dataclass
class Pair:
    client: socket.socket
    server: socket.socket

    def read(self) -> Connection:
        """Return the server's side, once it has no data in its queues and has sent its delayed ACK."""

        def settled() -> list[Connection]:
            with tcp_connections.open_socket() as sock:
                found = tcp_connections.incoming_connections(sock, os.getpid())
            own = [item for item in found if item.port == self.server.getsockname()[1]]
            quiet = [item for item in own if min(item.since_sent, item.since_received) > 2 * DELAYED_ACK]
            return [item for item in quiet if not item.has_queued_data]

        (connection,) = wait_for("the connection is quiet", settled)
        return connection

    def is_open_later(self) -> bool:
        """Return whether the connection would hold up a stop that begins after a long silence."""
        now = self.read()
        later = now._replace(since_sent=now.since_sent + LATER, since_received=now.since_received + LATER)
        return has_open_request(later, waited=0)

    def request(self) -> None:
        self.client.sendall(b"request")
        self.server.recv(100)

    def respond(self) -> None:
        self.server.sendall(b"response")
        self.client.recv(100)
