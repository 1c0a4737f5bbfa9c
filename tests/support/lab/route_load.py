"""Sends HTTPS requests to a route from a thread, and records every failure."""

import json
import socket
import ssl
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPException
from itertools import cycle

from tests.support.waiting import wait_for

_PAUSE = 0.05
"""Seconds between two requests of a client, so that the cluster gets processor time too."""
_TIMEOUT = 30.0


def unverified_tls() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


class RouteLoad:
    """The requests are POSTs, which no proxy repeats once it has sent them."""

    def __init__(self, host: str, port: int) -> None:
        self.failures: list[str] = []
        self.tasks: Counter[str] = Counter()
        """The number of responses from each task."""
        self.stopped = threading.Event()
        self._host, self._port = host, port
        self._tls = unverified_tls()

    def wait_for_more(self, count: int = 50) -> None:
        wanted = self.tasks.total() + count
        wait_for(f"{count} more responses from {self._host}", lambda: self.tasks.total() >= wanted)

    def send(self, addresses: Sequence[str], path: str, keeps_alive: bool) -> None:
        """Send requests until `stopped` is set. Each new connection goes to the next address."""
        for address in cycle(addresses):
            connection = HTTPConnection(self._host)
            try:
                plain = socket.create_connection((address, self._port), _TIMEOUT)
                connection.sock = self._tls.wrap_socket(plain, server_hostname=self._host)
                while self._request(connection, path) and keeps_alive and not self.stopped.is_set():
                    pass
            except (OSError, HTTPException) as error:
                self.failures.append(f"{datetime.now(UTC):%H:%M:%S.%f} {address} {path}: {error!r}")
                time.sleep(_PAUSE)
            finally:
                connection.close()
            if self.stopped.is_set():
                return

    def _request(self, connection: HTTPConnection, path: str) -> bool:
        """Return whether the connection stays open."""
        connection.request("POST", path, b"data")
        response = connection.getresponse()
        body = response.read()
        if response.status != 200:
            raise HTTPException(f"status {response.status}")
        self.tasks[json.loads(body)["task"]] += 1
        time.sleep(_PAUSE)
        return not response.will_close


@contextmanager
def route_load(host: str, addresses: Sequence[str], port: int = 443, slowest: float = 0.0) -> Iterator[RouteLoad]:
    """Send requests until the block ends: on kept connections, on new ones, and some that take `slowest` seconds."""
    load = RouteLoad(host, port)
    clients = [([address], path, True) for address in addresses for path in ("/", f"/?delay={slowest}")]
    clients += [(addresses, "/", False), (addresses, "/?delay=0.2", False)]
    threads = [threading.Thread(target=load.send, args=client, daemon=True) for client in clients]
    for thread in threads:
        thread.start()
    try:
        load.wait_for_more()
        yield load
    finally:
        load.stopped.set()
        for thread in threads:
            thread.join()
