"""The hardware and the operating system of a simulated node."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from core import clock


class Machine:
    """`time_ns` and `monotonic_ns` take the place of the module `time` for the product's clocks."""

    def __init__(self, number: int, ip_version: int, true_time: Callable[[], int]) -> None:
        self.ip_version = ip_version
        self.clock_error = 0
        """By how much (ns) the system's clock is ahead."""
        self.is_on = True
        self._number = number
        self._true_time = true_time
        self._booted_at = true_time()

    @property
    def address(self) -> str:
        return f"192.0.2.{self._number + 1}" if self.ip_version == 4 else f"2001:db8::{self._number + 1}"

    def boot(self) -> None:
        self.is_on = True
        self._booted_at = self._true_time()

    def correct_clock(self) -> None:
        self.clock_error = 0

    def time_ns(self) -> int:
        return self._true_time() + self.clock_error

    def monotonic_ns(self) -> int:
        return self._true_time() - self._booted_at

    def now(self) -> int:
        """Implements `Clock` with the system's time."""
        return self.time_ns()

    @contextmanager
    def as_host(self) -> Iterator[None]:
        """Let the product's clocks read this machine's."""
        real, clock.time = clock.time, self
        try:
            yield
        finally:
            clock.time = real
