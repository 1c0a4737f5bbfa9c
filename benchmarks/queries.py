"""Prints how many DNS queries a server answers per second: `python -m benchmarks.queries ADDRESS NAME SECONDS`."""

import select
import socket
import struct
import sys
import time

AT_ONCE = 32
"""The number of queries that wait for a response at the same time."""


def queries(server: str, name: str, seconds: float) -> float:
    """Return the number of queries for `name` that the server answers per second."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    query = struct.pack("!HHHHHH", 1, 0x0100, 1, 0, 0, 0) + labels + b"\0" + struct.pack("!HH", 1, 1)
    poller = select.epoll()
    sockets = {}
    for _ in range(AT_ONCE):
        sock = socket.socket(type=socket.SOCK_DGRAM)
        sock.connect((server, 53))
        sockets[sock.fileno()] = sock
        poller.register(sock.fileno(), select.EPOLLIN)
        sock.send(query)
    answered = 0
    begin = time.perf_counter()
    while time.perf_counter() - begin < seconds:
        ready = poller.poll(5)
        if not ready:
            raise TimeoutError(f"{server} does not answer")
        for fd, _ in ready:
            response = sockets[fd].recv(4096)
            if response[3] & 15 or response[6:8] == b"\0\0":
                raise LookupError(f"{server} has no address of {name}")
            sockets[fd].send(query)
            answered += 1
    return answered / (time.perf_counter() - begin)


if __name__ == "__main__":
    print(queries(sys.argv[1], sys.argv[2], float(sys.argv[3])))
