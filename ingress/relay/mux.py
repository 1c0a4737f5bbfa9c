"""A connection between two relays. It carries several streams."""

import math
import ssl
from collections import deque
from collections.abc import Callable

from core.clock import MILLISECOND, SECOND
from core.errors import PyswarmError
from ingress.io.loop import Loop
from ingress.relay.flow_control import Budget
from ingress.relay.frames import (
    DATA,
    GOAWAY,
    HEADER_SIZE,
    MAX_STREAM_ID,
    OPEN,
    REFUSED,
    WINDOW,
    ProtocolError,
    header,
    open_payload,
    parse_open,
    parse_window,
    split,
)
from ingress.relay.stream import OnOpened, Stream
from ingress.relay.tls import Peer, SecureSocket

HALF_LIFE = 50 * MILLISECOND
BUSY = 1024 * 1024
"""The load in bytes at which a connection counts as busy."""


class Load:
    """A connection's recent traffic in bytes. It decays by half every HALF_LIFE."""

    __slots__ = ("_at", "_sum")

    def __init__(self) -> None:
        self._sum = 0.0
        self._at = 0

    def add(self, count: int, now: int) -> None:
        self._sum = self.at(now) + count
        self._at = now

    def at(self, now: int) -> float:
        return self._sum * math.pow(0.5, (now - self._at) / HALF_LIFE)


BATCH = 128 * 1024
"""The number of bytes that are encrypted and sent together."""
MAX_BATCH = 1024 * 1024
"""A connection with more unsent bytes is closed, because the other relay does not read."""
LARGE = 16 * 1024
"""Data of at least this size in bytes is not copied into the batch."""
MAX_STREAMS = 4096
HANDSHAKE_LIMIT = 3 * SECOND
"""The timeout for connecting and the TLS handshake."""

Serve = Callable[[Stream, str, int], None]
"""Accepts or refuses a stream that the other relay opens. The arguments are the stream, the task ID and the port."""


class Mux:
    """Streams take turns, so that a bulk transfer does not block other streams."""

    def __init__(
        self,
        loop: Loop,
        budget: Budget,
        identify: Callable[[ssl.SSLObject], Peer],
        ended: Callable[[Mux, str], None],
        serve: Serve | None = None,
    ) -> None:
        """Call `attach` when the socket is connected.

        `identify` raises PyswarmError to reject the peer. `ended` receives the reason, which is empty after a regular
        end. If `serve` is given, only the other relay opens streams. Otherwise, only this relay does.
        """
        self._loop = loop
        self._budget = budget
        self._identify = identify
        self._on_ended = ended
        self._serve = serve
        self._secure: SecureSocket | None = None
        self._streams: dict[int, Stream] = {}
        self._last_stream = 0
        self._batch: list[bytes | memoryview] = []
        self._batch_size = 0
        self._waiting: deque[Stream] = deque()
        self._flushing = False
        self.ended = False
        self.peer: Peer | None = None
        """The other node; None until the handshake is complete."""
        self._deadline = loop.call_later(HANDSHAKE_LIMIT, lambda: self.close("no TLS connection in time"))
        """The timer for the handshake, and later for the expiry of the peer's certificate."""
        self.has_received = False
        """Whether the other relay has sent data. If so, it has accepted this node."""
        self.retired = False
        self.load = Load()

    @property
    def streams(self) -> int:
        return len(self._streams)

    @property
    def usable(self) -> bool:
        full = self.streams >= MAX_STREAMS or self._last_stream >= MAX_STREAM_ID
        return not (self.retired or self.ended or full)

    def attach(self, secure: SecureSocket) -> None:
        self._secure = secure

    def open(self, task_id: str, port: int, on_opened: OnOpened) -> Stream:
        """Open a stream to a port of a task's container.

        `on_opened` is called with true when the other relay has connected to the container, or else with false.
        It is not called if the stream is aborted first.
        """
        self._last_stream += 1
        stream = Stream(self, self._last_stream, self._budget, on_opened)
        self._streams[stream.id] = stream
        self.send(OPEN, stream.id, open_payload(task_id, port))
        return stream

    def retire(self) -> None:
        """Allow no new streams, and close the connection after its last stream."""
        if not self.retired:
            self.retired = True
            self.send(GOAWAY, 0)
            self._flush_later()

    def close(self, reason: str) -> None:
        if self.ended:
            return
        self.ended = True
        self._deadline.cancel()
        if self._secure is not None:
            self._secure.close()
        for stream in tuple(self._streams.values()):
            stream.lost()
        self._waiting.clear()
        self._batch.clear()
        self._on_ended(self, reason)

    # Called by streams

    def send(self, kind: int, stream: int, payload: bytes = b"") -> None:
        if self.ended:
            return
        self._append(header(kind, stream, len(payload)) + payload)
        self._flush_later()

    def send_now(self, stream: int, data: memoryview) -> bool:
        if self._waiting or self._batch_size >= BATCH or self._secure is None or not self._secure.can_write:
            return False
        if len(data) >= LARGE:
            self._append(header(DATA, stream, len(data)))
            self._write(data)
        else:
            self._append(header(DATA, stream, len(data)), data.tobytes())
            self._flush_later()
        return True

    def queue(self, stream: Stream) -> None:
        self._waiting.append(stream)
        self._flush_later()

    def forget(self, stream: Stream) -> None:
        self._streams.pop(stream.id, None)
        if self.retired and not self._streams:
            self._flush_later()

    # Called by the TLS connection

    def established(self, connection: ssl.SSLObject) -> None:
        self._deadline.cancel()
        try:
            self.peer = self._identify(connection)
        except PyswarmError as error:
            self.close(error.message)
            return
        self._deadline = self._loop.call_later(self.peer.valid_for, self.retire)
        self._flush_later()

    def received(self, data: memoryview) -> int:
        used = 0
        self.has_received = True
        self.load.add(len(data), self._loop.now)
        try:
            for kind, number, payload in split(data):
                used += HEADER_SIZE + len(payload)
                stream = self._streams.get(number)
                if stream is not None:
                    stream.on_frame(kind, payload, parse_window(payload) if kind == WINDOW else 0)
                else:
                    self._on_unassigned_frame(kind, number, payload)
                if self.ended:
                    break
        except ProtocolError as error:
            self.close(f"protocol error: {error}")
        return used

    def writable(self) -> None:
        self._flush()

    def lost(self, reason: str) -> None:
        self.close(reason)

    def _on_unassigned_frame(self, kind: int, number: int, payload: memoryview) -> None:
        """Handle OPEN, GOAWAY, and late frames of ended streams."""
        if kind == GOAWAY and number == 0:
            self.retired = True
            self._flush_later()
        elif kind == OPEN and self._serve is not None and number > self._last_stream:
            self._last_stream = number
            task_id, port = parse_open(payload)
            if self.retired or len(self._streams) >= MAX_STREAMS:
                self.send(REFUSED, number)
                return
            stream = Stream(self, number, self._budget)
            self._streams[number] = stream
            self._serve(stream, task_id, port)
        elif kind == OPEN or not 0 < number <= self._last_stream:
            raise ProtocolError(f"unexpected frame of kind {kind} for stream {number}")

    def _append(self, *pieces: bytes | memoryview) -> None:
        self._batch += pieces
        self._batch_size += sum(map(len, pieces))

    def _flush_later(self) -> None:
        if not self._flushing:
            self._flushing = True
            self._loop.at_end_of_turn(self._flush)

    def _flush(self) -> None:
        self._flushing = False
        secure = self._secure
        while secure is not None and secure.can_write and not self.ended:
            self._fill()
            if not self._batch:
                break
            self._write()
        if self._batch_size > MAX_BATCH:
            self.close("the other relay does not read")
        elif self.retired and not self._streams and not self.ended and not self._batch:
            self.close("")

    def _write(self, *more: memoryview) -> None:
        assert self._secure is not None
        data = b"".join(self._batch)
        self.load.add(self._batch_size + sum(map(len, more)), self._loop.now)
        self._batch.clear()
        self._batch_size = 0
        self._secure.write(data, *more)

    def _fill(self) -> None:
        while self._waiting and self._batch_size < BATCH:
            stream = self._waiting.popleft()
            piece = stream.take()
            if piece:
                self._append(header(DATA, stream.id, len(piece)), piece)
            stream.taken(len(piece))
