"""One side (leg) of a relayed connection: a TCP connection to a client or to a container."""

import os
import socket
from collections import deque

from ingress.io.loop import READ, WRITE, Loop
from ingress.io.sockets import reset_on_close
from ingress.relay.leg import Ended, Leg, end

PIPE_SIZE = 64 * 1024
"""In bytes."""

_FLAGS = os.SPLICE_F_MOVE | os.SPLICE_F_NONBLOCK


class Pipe:
    """A kernel pipe. splice(2) moves data through the pipe without a copy to this process.

    `held` is the number of bytes in the pipe.
    """

    __slots__ = ("_in", "_out", "held")

    def __init__(self) -> None:
        """Raises OSError if too many files are open."""
        self._out, self._in = os.pipe()
        self.held = 0

    def fill(self, source: socket.socket) -> int:
        """Move data from `source` into the pipe. Return the number of moved bytes, which is 0 at the end of the data.

        Raises BlockingIOError if `source` has no data yet, and another OSError if the connection is broken.
        """
        count = os.splice(source.fileno(), self._in, PIPE_SIZE, flags=_FLAGS)
        self.held += count
        return count

    def drain(self, sink: socket.socket) -> int:
        """Move data from the pipe to `sink`, and return the number of moved bytes. Raises OSError.

        If `sink` would block, the remaining data stays in the pipe.
        """
        given = 0
        while self.held:
            try:
                count = os.splice(self._out, sink.fileno(), self.held, flags=_FLAGS)
            except BlockingIOError:
                break
            self.held -= count
            given += count
        return given

    def close(self) -> None:
        os.close(self._in)
        os.close(self._out)


CHUNK = 64 * 1024
"""In bytes."""
BULK_CHUNKS = 4
"""After this number of full chunks in a row, a pipe moves the data between two TCP legs."""

_buffer = memoryview(bytearray(CHUNK))
"""All connections share this buffer, so its data is sent or copied before the next read."""


class TcpLeg:
    __slots__ = (
        "_closed",
        "_events",
        "_full_chunks",
        "_loop",
        "_pending",
        "_pipe",
        "_read_eof",
        "_shutdown_pending",
        "_sock",
        "_unsent_by_other",
        "_write_shut",
        "on_ended",
        "other",
    )

    def __init__(self, loop: Loop, sock: socket.socket, watched: int | None = None) -> None:
        """`watched` are the events for which the loop already watches `sock`, if any."""
        self._loop = loop
        self._sock = sock
        self._events = watched
        if watched is not None:
            loop.hand_over(sock, self)
        self._pending: deque[memoryview] = deque()
        self._pipe: Pipe | None = None
        """A pipe for data from the other leg. The data in `_pending` is older, so it is sent first."""
        self._unsent_by_other = 0
        """Bytes that this leg has read and the other leg has not sent. This leg reads only while this number is 0."""
        self._full_chunks = 0
        self._read_eof = False
        self._shutdown_pending = False
        self._write_shut = False
        self._closed = False
        self.other: Leg | None = None
        self.on_ended: Ended | None = None

    def start(self) -> None:
        self._watch()

    def insert(self, data: bytes) -> None:
        """Send `data` to the other leg. Call this directly after `leg.join`."""
        other = self.other
        if other is not None:
            self._unsent_by_other += len(data) - other.write(memoryview(data))
            self._watch()

    def ready(self, events: int) -> None:
        if events & WRITE:
            self._flush()
        if events & ~WRITE and not self._closed:
            if self._read_eof:
                self._fail()
            else:
                self._read()

    def write(self, data: memoryview) -> int:
        if self._closed:
            return len(data)
        sent = 0
        if not self._pending:
            try:
                sent = self._sock.send(data)
            except BlockingIOError:
                sent = 0
            except OSError:
                self._fail()
                return len(data)
        if sent < len(data):
            self._pending.append(memoryview(bytes(data[sent:])))
            self._watch()
        return sent

    def splice_from(self, source: socket.socket) -> tuple[int, int]:
        """Move data from `source` through the pipe to this leg's socket. Return the numbers of bytes read and sent.

        Raises OSError if `source` cannot be read.
        """
        pipe = self._pipe
        assert pipe is not None
        count = pipe.fill(source)
        if self._pending:
            return count, 0
        try:
            passed = pipe.drain(self._sock)
        except OSError:
            self._fail()
            return count, count
        if passed < count:
            self._watch()
        return count, passed

    def on_forwarded(self, count: int) -> None:
        self._unsent_by_other -= count
        if not self._unsent_by_other and not self._closed:
            self._watch()

    def finish(self) -> None:
        self._shutdown_pending = True
        if not self._has_unsent:
            self._shutdown_write()

    def abort(self) -> None:
        if not self._closed:
            reset_on_close(self._sock)
            self._close()

    def open_pipe(self) -> bool:
        """Open the pipe that `splice_from` needs. Return false if this fails."""
        if self._pipe is None:
            try:
                self._pipe = Pipe()
            except OSError:
                return False
        return True

    @property
    def _has_unsent(self) -> bool:
        return bool(self._pending) or (self._pipe is not None and self._pipe.held > 0)

    def _read(self) -> None:
        other = self.other
        assert other is not None
        try:
            if self._full_chunks == BULK_CHUNKS and isinstance(other, TcpLeg) and other.open_pipe():
                count, passed = other.splice_from(self._sock)
            else:
                count = self._sock.recv_into(_buffer)
                passed = other.write(_buffer[:count]) if count else 0
                self._full_chunks = self._full_chunks + 1 if count == CHUNK else 0
        except BlockingIOError:
            return
        except OSError:
            self._fail()
            return
        if not count:
            self._on_eof(other)
        elif passed < count:
            self._unsent_by_other += count - passed
            self._watch()

    def _on_eof(self, other: Leg) -> None:
        self._read_eof = True
        if self._write_shut:
            self._close()
        else:
            self._watch()
        other.finish()

    def _flush(self) -> None:
        try:
            while self._pending:
                data = self._pending[0]
                sent = self._sock.send(data)
                if sent == len(data):
                    self._pending.popleft()
                else:
                    self._pending[0] = data[sent:]
                self._report_sent(sent)
            if self._pipe is not None:
                self._report_sent(self._pipe.drain(self._sock))
        except BlockingIOError:
            return
        except OSError:
            self._fail()
            return
        self._watch()
        if self._shutdown_pending and not self._write_shut and not self._has_unsent:
            self._shutdown_write()

    def _report_sent(self, count: int) -> None:
        if self.other is not None and count:
            self.other.on_forwarded(count)

    def _shutdown_write(self) -> None:
        if self._closed:
            return
        self._write_shut = True
        if self._read_eof:
            self._close()
            return
        try:
            self._sock.shutdown(socket.SHUT_WR)
        except OSError:
            self._fail()

    def _fail(self) -> None:
        other = self.other
        self.abort()
        if other is not None:
            other.abort()

    def _close(self) -> None:
        self._closed = True
        self._loop.discard(self._sock)
        if self._pipe is not None:
            self._pipe.close()
            self._pipe = None
        end(self)

    def _watch(self) -> None:
        """Watch the socket for the events that this leg can handle now.

        epoll reports a broken connection again and again, even if no events are requested. So do not watch the socket
        while reading is paused and there is nothing to send.
        """
        reading = not self._read_eof and not self._unsent_by_other
        events = (READ if reading else 0) | (WRITE if self._has_unsent else 0)
        if events == self._events or self._closed:
            return
        if not events and not self._read_eof:
            if self._events is not None:
                self._loop.unwatch(self._sock)
            self._events = None
        elif self._events is None:
            self._loop.watch(self._sock, events, self)
            self._events = events
        else:
            self._loop.change(self._sock, events)
            self._events = events
