"""Limits on the connections of this process."""

import resource
from collections import Counter

FILES_PER_CONNECTION = 4
"""Two sockets, and the two ends of the pipe that a bulk transfer uses."""
RESERVED_FILES = 512
"""Files for listeners, connections to other relays, and the control socket."""
MAX_CONNECTIONS = 65536


class Capacity:
    """Counts open connections. Call `take` only if `full` is False."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.used = 0

    @property
    def full(self) -> bool:
        return self.used >= self.limit

    def take(self) -> None:
        self.used += 1

    def give_back(self) -> None:
        self.used -= 1


class SourceCapacity(Capacity):
    """Counts connections in total and for each source address. Both counts have a limit."""

    def __init__(self, limit: int, per_source: int) -> None:
        super().__init__(limit)
        self._per_source = per_source
        self._sources: Counter[str] = Counter()

    def admit(self, source: str) -> bool:
        """Return False if `source` has reached its limit. Otherwise, increment the counts and return True."""
        if self._sources[source] >= self._per_source:
            return False
        self._sources[source] += 1
        self.take()
        return True

    def release(self, source: str) -> None:
        """Decrement the counts."""
        self._sources[source] -= 1
        if not self._sources[source]:
            del self._sources[source]
        self.give_back()


def raise_file_limit() -> int:
    """Raise the limit of open files as far as permitted. Return how many connections are then possible."""
    wanted = MAX_CONNECTIONS * FILES_PER_CONNECTION + RESERVED_FILES
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, wanted))
        files = wanted
    except ValueError, OSError:  # only root may go beyond the hard limit
        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        files = min(hard, wanted)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, hard))
    return max(16, (files - RESERVED_FILES) // FILES_PER_CONNECTION)
