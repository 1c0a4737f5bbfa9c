"""A leg is one of the two ends of a relayed connection. Each leg reads data and passes it to the other leg."""

from collections.abc import Callable
from typing import Protocol

Ended = Callable[[], None]


class Leg(Protocol):
    other: Leg | None
    """None before `join` and after the leg has ended."""
    on_ended: Ended | None
    """Called once, when the leg has ended."""

    def start(self) -> None:
        """Start reading."""
        ...

    def write(self, data: memoryview) -> int:
        """Accept all of `data`, and return how many bytes were sent immediately.

        The remaining bytes are buffered. Until they are sent, the other leg must not read. When some of them are sent,
        this leg calls the other leg's `on_forwarded`.
        """
        ...

    def on_forwarded(self, count: int) -> None:
        """Record that the other leg has sent `count` buffered bytes."""
        ...

    def finish(self) -> None:
        """Send the buffered data, and then end this direction of the connection. Do not call `write` afterwards."""
        ...

    def abort(self) -> None:
        """End the leg immediately in both directions, without sending the buffered data. Later calls do nothing.

        A TCP client or container gets an error.
        """
        ...


def join(one: Leg, two: Leg) -> None:
    one.other, two.other = two, one
    one.start()
    two.start()


def end(leg: Leg) -> None:
    """Clear the ended leg's reference to the other leg, and call `on_ended`. Every leg calls this as its last step."""
    leg.other = None
    ended, leg.on_ended = leg.on_ended, None
    if ended is not None:
        ended()
