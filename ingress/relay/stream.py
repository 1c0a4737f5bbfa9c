"""A relayed connection has two ends (legs). A stream is a leg that leads to another relay.

Many streams share one TLS connection.
"""

from collections.abc import Callable
from typing import Protocol

from ingress.relay.flow_control import Budget, ReceiveWindow, SendWindow
from ingress.relay.frames import DATA, FIN, MAX_PAYLOAD, OPENED, REFUSED, RESET, WINDOW, ProtocolError, window_payload
from ingress.relay.leg import Ended, Leg, end

OnOpened = Callable[[bool], None]


class Carrier(Protocol):
    """The TLS connection that carries the streams."""

    def send(self, kind: int, stream: int, payload: bytes = b"") -> None: ...

    def send_now(self, stream: int, data: memoryview) -> bool:
        """Send `data` if no other data has to be sent first. Return whether `data` was sent.

        `data` must fit into one frame.
        """
        ...

    def queue(self, stream: Stream) -> None:
        """Call the stream's `take` when the TLS connection can send data."""
        ...

    def forget(self, stream: Stream) -> None: ...


class Stream:
    __slots__ = (
        "_carrier",
        "_ended",
        "_finished",
        "_finishing",
        "_on_opened",
        "_pending",
        "_queued",
        "_receive",
        "_saw_end",
        "_send",
        "id",
        "on_ended",
        "other",
    )

    def __init__(self, carrier: Carrier, number: int, budget: Budget, on_opened: OnOpened | None = None) -> None:
        """Create a stream. `on_opened` is None if the other relay opens the stream.

        Otherwise, `on_opened` is called with true when the other relay has connected to the container, or with false if
        this fails.
        """
        self.id = number
        self._carrier = carrier
        self._on_opened = on_opened
        self._send = SendWindow()
        self._receive = ReceiveWindow(budget)
        self._pending = memoryview(b"")
        """Data that cannot be sent yet. Until it is sent, the other leg does not read."""
        self._queued = False
        self._saw_end = False
        self._finishing = False
        self._finished = False
        self._ended = False
        self.other: Leg | None = None
        self.on_ended: Ended | None = None

    # Called by the carrier

    def on_frame(self, kind: int, payload: memoryview, credit: int) -> None:
        """Raises ProtocolError if a frame of this kind is not allowed now."""
        if kind == DATA:
            self._on_data(payload)
        elif kind == WINDOW:
            self._send.grant(credit)
            self._queue()
        elif kind == FIN:
            self._on_end()
        elif kind == RESET or (kind == REFUSED and self._on_opened is not None):
            self.lost()
        elif kind == OPENED and self._on_opened is not None:
            on_opened, self._on_opened = self._on_opened, None
            on_opened(True)
        else:
            raise ProtocolError(f"frame of kind {kind} is not allowed now")

    def take(self) -> memoryview:
        """Return the payload of the next frame; empty if the send window is used up."""
        self._queued = False
        size = min(len(self._pending), self._send.available, MAX_PAYLOAD)
        piece, self._pending = self._pending[:size], self._pending[size:]
        self._send.available -= size
        return piece

    def taken(self, count: int) -> None:
        """Call this when the `count` bytes from `take` are sent."""
        if self._pending:
            self._queue()
        elif self._finishing:
            self._shut()
        if count and self.other is not None:
            self.other.on_forwarded(count)

    def lost(self) -> None:
        """Call this when the other relay has refused or aborted the stream, or the TLS connection has ended."""
        if not self._ended:
            other, on_opened = self.other, self._on_opened
            self._end()
            if on_opened is not None:
                on_opened(False)
            if other is not None:
                other.abort()

    # Called for a stream that the other relay has opened

    def accept(self) -> None:
        self._carrier.send(OPENED, self.id)

    def refuse(self) -> None:
        """Call either this or `accept`."""
        if not self._ended:
            self._carrier.send(REFUSED, self.id)
            self._end()

    # Called by the other leg

    def start(self) -> None:
        """Do nothing: the carrier already passes frames to the stream."""

    def write(self, data: memoryview) -> int:
        if self._ended:
            return len(data)
        size = len(data)
        at_once = not self._pending and size <= MAX_PAYLOAD and size <= self._send.available
        if at_once and self._carrier.send_now(self.id, data):
            self._send.available -= size
            return size
        self._pending = memoryview(bytes(self._pending) + data)
        self._queue()
        return 0

    def on_forwarded(self, count: int) -> None:
        if not self._ended and not self._saw_end:
            credit = self._receive.on_forwarded(count)
            if credit:
                self._carrier.send(WINDOW, self.id, window_payload(credit))

    def finish(self) -> None:
        self._finishing = True
        if not self._pending:
            self._shut()

    def abort(self) -> None:
        if not self._ended:
            self._carrier.send(RESET, self.id)
            self._end()

    def _on_data(self, payload: memoryview) -> None:
        if self.other is None or self._saw_end:
            raise ProtocolError("unexpected data")
        self._receive.received(len(payload))
        passed = self.other.write(payload)
        if passed:
            self.on_forwarded(passed)

    def _on_end(self) -> None:
        if self.other is None or self._saw_end:
            raise ProtocolError("unexpected end of data")
        self._saw_end = True
        other = self.other
        if self._finished:
            self._end()
        other.finish()

    def _queue(self) -> None:
        if self._pending and self._send.available and not self._queued:
            self._queued = True
            self._carrier.queue(self)

    def _shut(self) -> None:
        if self._ended or self._finished:
            return
        self._finished = True
        self._carrier.send(FIN, self.id)
        if self._saw_end:
            self._end()

    def _end(self) -> None:
        self._ended = True
        self._on_opened = None
        self._pending = memoryview(b"")
        self._receive.close()
        self._carrier.forget(self)
        end(self)
