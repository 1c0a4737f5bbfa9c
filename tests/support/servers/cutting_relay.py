"""A relay that drops a connection after a number of bytes, as a load balancer does at its restart.

It can also stall, and lose the response to a request.
"""

import socket
import threading
from collections import Counter
from contextlib import contextmanager, suppress


class CuttingRelay:
    """Relays from `address` to `target`. Both are paths of Unix sockets, or pairs of a host and a port."""

    def __init__(self, address, target):
        self._family = socket.AF_UNIX if isinstance(address, str) else socket.AF_INET
        self._listener = socket.create_server(address, family=self._family)
        self.address = self._listener.getsockname()
        self._target = target
        self._limit = None
        self._passed = Counter()
        self._has_cut = False
        self._flows = threading.Event()
        self._flows.set()
        self._marker = None
        self._losing = set()
        self.on_loss = lambda: None
        threading.Thread(target=self._accept, daemon=True).start()

    def stall(self):
        """Accept connections, but pass nothing on until `resume`."""
        self._flows.clear()

    def resume(self):
        self._flows.set()

    def lose_response_to(self, marker):
        """Cut the next connection that sends `marker` when its response arrives. Call `on_loss` before that."""
        self._marker = marker

    @property
    def has_seen_marker(self):
        return self._marker is None

    def close(self):
        self.resume()
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    @contextmanager
    def cutting_after(self, size):
        """Cut each connection that carries more than `size` bytes in one direction during the block."""
        self._passed.clear()
        self._has_cut = False
        self._limit = size
        try:
            yield
        finally:
            self._limit = None
        assert self._has_cut, f"no connection has carried {size} bytes"

    def _accept(self):
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client):
        with client, socket.socket(self._family) as server, suppress(OSError):
            server.connect(self._target)
            responses = threading.Thread(target=self._copy, args=[server, client], daemon=True)
            responses.start()
            self._copy(client, server)
            responses.join()

    def _copy(self, source, target):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                self._flows.wait()
                if self._marker is not None and self._marker in data:
                    self._marker = None
                    self._losing.add(target)
                if source in self._losing:
                    self.on_loss()
                    target.shutdown(socket.SHUT_RDWR)
                    return
                limit = self._limit
                if limit is not None and self._passed[source] + len(data) > limit:
                    self._has_cut = True
                    target.sendall(data[: limit - self._passed[source]])
                    target.shutdown(socket.SHUT_RDWR)
                    source.shutdown(socket.SHUT_RDWR)
                    return
                self._passed[source] += len(data)
                target.sendall(data)
        self._flows.wait()
        with suppress(OSError):
            target.shutdown(socket.SHUT_WR)
