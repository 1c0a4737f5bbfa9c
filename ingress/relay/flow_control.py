"""Flow control of the streams between two relays. It limits the data that is buffered for slow readers.

A window is the number of bytes that a relay may send before it gets more credit. Windows begin small, and grow if the
reader is fast and the budget allows it. So bulk transfers are fast, and idle streams need little memory.
"""

from ingress.relay.frames import ProtocolError

INITIAL = 64 * 1024
LARGEST = 1024 * 1024
LIMIT = 2**31
"""The maximum size of a send window in bytes."""


class Budget:
    """The number of bytes by which all windows together may still grow."""

    def __init__(self, size: int) -> None:
        self.left = size

    def take(self, size: int) -> bool:
        if size > self.left:
            return False
        self.left -= size
        return True

    def give_back(self, size: int) -> None:
        self.left += size


class SendWindow:
    __slots__ = ("available",)

    def __init__(self) -> None:
        self.available = INITIAL

    def grant(self, credit: int) -> None:
        """Raises ProtocolError if the window exceeds LIMIT."""
        self.available += credit
        if self.available > LIMIT:
            raise ProtocolError(f"the window of {self.available} bytes exceeds {LIMIT}")


class ReceiveWindow:
    """`size` is the maximum number of buffered bytes."""

    __slots__ = ("_available", "_budget", "_unannounced", "size")

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self.size = INITIAL
        self._available = INITIAL
        self._unannounced = 0

    def received(self, count: int) -> None:
        """Raises ProtocolError if the received data exceeds the window."""
        self._available -= count
        if self._available < 0:
            raise ProtocolError(f"the other relay sent {-self._available} bytes more than the window allows")

    def on_forwarded(self, count: int) -> int:
        """Return the credit to send to the other relay, after the reader has taken `count` bytes.

        Credit is collected until it reaches half the window.
        """
        self._unannounced += count
        if self._unannounced * 2 < self.size:
            return 0
        credit = self._unannounced
        keeps_up = self._available + credit == self.size
        if keeps_up and self.size < LARGEST and self._budget.take(self.size):
            credit += self.size
            self.size *= 2
        self._unannounced = 0
        self._available += credit
        return credit

    def close(self) -> None:
        self._budget.give_back(self.size - INITIAL)
        self.size = INITIAL
