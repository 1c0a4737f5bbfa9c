"""A small, fast TCP server, and clients that measure proxies in front of this server.

A request that begins with `S` gets a short response, and the server closes the connection. `K` gets the same response
on a connection that stays open. `B` gets data until the client disconnects. `C` gets the server's CPU time.
"""

import multiprocessing
import select
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

SHORT = b"S" * 200
KEPT_ALIVE = b"K" * 200
ANSWER = b"A" * 1000
BULK_CHUNK = b"B" * (256 * 1024)

Address = tuple[str, int]


class Short(NamedTuple):
    """The results of short requests, each over a new connection."""

    seconds: float
    failed: int
    latencies: list[float]
    """The times from connecting to the end of the response, in seconds, sorted."""

    @property
    def rate(self) -> float:
        return len(self.latencies) / self.seconds

    def percentile(self, percent: float) -> float:
        """Return a percentile of the latencies, in milliseconds."""
        if not self.latencies:
            return float("nan")
        return 1000 * self.latencies[min(len(self.latencies) - 1, int(len(self.latencies) * percent / 100))]


@contextmanager
def server() -> Iterator[Address]:
    """Run the server in another process; yield its address."""
    with socket.create_server(("127.0.0.1", 0), backlog=4096) as listener:
        listener.setblocking(False)
        process = multiprocessing.get_context("fork").Process(target=serve, args=(listener,), daemon=True)
        process.start()
        try:
            yield listener.getsockname()
        finally:
            process.terminate()
            process.join()


def short_requests(address: Address, seconds: float, at_once: int) -> Short:
    """Send short requests for `seconds`, with `at_once` connections open at any time."""
    poller = select.epoll()
    started: dict[int, tuple[socket.socket, float]] = {}
    latencies: list[float] = []
    failed = 0
    begin = time.perf_counter()
    end = begin + seconds

    def begin_one() -> None:
        sock = socket.socket()
        sock.setblocking(False)
        started[sock.fileno()] = (sock, time.perf_counter())
        sock.connect_ex(address)
        poller.register(sock.fileno(), select.EPOLLOUT)

    for _ in range(at_once):
        begin_one()
    while started:
        for fd, events in poller.poll():
            sock, since = started[fd]
            try:
                if events & select.EPOLLOUT:
                    sock.send(SHORT)
                    poller.modify(fd, select.EPOLLIN)
                    continue
                if sock.recv(65536):
                    continue
                latencies.append(time.perf_counter() - since)
            except OSError:
                failed += 1
            del started[fd]
            sock.close()
            if time.perf_counter() < end:
                begin_one()
    return Short(time.perf_counter() - begin, failed, sorted(latencies))


def kept_alive_requests(address: Address, seconds: float, at_once: int) -> float:
    """Return the number of requests per second on `at_once` connections that stay open."""
    poller = select.epoll()
    connections = {}
    for _ in range(at_once):
        sock = socket.create_connection(address)
        connections[sock.fileno()] = sock
        poller.register(sock.fileno(), select.EPOLLIN)
    begin = time.perf_counter()
    answered = 0
    for sock in connections.values():
        sock.send(KEPT_ALIVE)
    while time.perf_counter() - begin < seconds:
        for fd, _ in poller.poll():
            sock = connections[fd]
            if not sock.recv(65536):
                raise ConnectionError("the server has closed a connection")
            sock.send(KEPT_ALIVE)
            answered += 1
    rate = answered / (time.perf_counter() - begin)
    for sock in connections.values():
        sock.close()
    return rate


def bulk(address: Address, seconds: float) -> float:
    """Return the bytes per second that one connection receives."""
    buffer = bytearray(1 << 20)
    received = 0
    with socket.create_connection(address) as sock:
        sock.sendall(b"B" * 200)
        begin = time.perf_counter()
        while time.perf_counter() - begin < seconds:
            received += sock.recv_into(buffer)
    return received / (time.perf_counter() - begin)


def cpu_of_server(address: Address) -> float:
    """Return the CPU time that the server has used, in seconds."""
    with socket.create_connection(address) as sock:
        sock.sendall(b"C")
        return float(sock.recv(100))


@contextmanager
def bulk_meanwhile(address: Address) -> Iterator[None]:
    """Transfer data over one connection at full speed, in another process, while the context lasts."""
    process = multiprocessing.get_context("fork").Process(target=bulk, args=(address, 3600.0), daemon=True)
    process.start()
    time.sleep(0.5)
    try:
        yield
    finally:
        process.terminate()
        process.join()


def serve(listener: socket.socket) -> None:
    """Answer requests until the process ends."""
    poller = select.epoll()
    poller.register(listener.fileno(), select.EPOLLIN)
    clients: dict[int, socket.socket] = {}
    while True:
        for fd, _ in poller.poll():
            if fd == listener.fileno():
                _accept(listener, poller, clients)
                continue
            sock = clients[fd]
            try:
                request = sock.recv(65536)
                if request.startswith(b"K"):
                    sock.send(ANSWER)
                    continue
                del clients[fd]
                poller.unregister(fd)
                if request.startswith(b"B"):
                    threading.Thread(target=_send_until_closed, args=(sock,), daemon=True).start()
                    continue
                sock.send(str(time.process_time()).encode() if request.startswith(b"C") else ANSWER)
            except OSError:
                clients.pop(fd, None)
            sock.close()


def _accept(listener: socket.socket, poller: select.epoll, clients: dict[int, socket.socket]) -> None:
    for _ in range(64):
        try:
            sock, _ = listener.accept()
        except OSError:
            return
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        clients[sock.fileno()] = sock
        poller.register(sock.fileno(), select.EPOLLIN)


def _send_until_closed(sock: socket.socket) -> None:
    try:
        while True:
            sock.sendall(BULK_CHUNK)
    except OSError:
        sock.close()
