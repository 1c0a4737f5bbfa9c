"""Parses the files in which the kernel counts what a container uses.

The caller reads the files, and passes their texts, or a function that returns them. A missing file is an empty text,
and its counters are 0.
"""

from collections.abc import Callable
from dataclasses import dataclass

from core.clock import SECOND

TICK = SECOND // 100
"""The unit of `cpuacct.stat` in nanoseconds. On all platforms of Docker, the kernel shows 100 ticks a second."""
_NO_LIMIT = 1 << 62
"""Cgroup v1 shows a number above this one if there is no memory limit."""
_LOOPBACK = "lo"
_MICROSECOND = 1000

ReadFile = Callable[[str, str], str]
"""Returns the text of a file, by its controller and name. In cgroup v2, all controllers share one folder."""


@dataclass(frozen=True, slots=True)
class Interface:
    """A network interface of a container, with its counters since the container's start."""

    name: str
    received: int
    receive_errors: int
    sent: int
    send_errors: int


@dataclass(frozen=True, slots=True)
class Counters:
    """Times are nanoseconds and sizes are bytes. Times, `disk_*` and `interfaces` count from the container's start."""

    cpu: int = 0
    cpu_user: int = 0
    cpu_system: int = 0
    periods: int = 0
    """The periods in which the container used CPU, if it has a CPU limit."""
    throttled_periods: int = 0
    throttled: int = 0
    memory: int = 0
    inactive_file: int = 0
    """The part of `memory` that the kernel can free at once: files that nobody has read for a while."""
    anonymous: int = 0
    """The part of `memory` that belongs to processes."""
    cache: int = 0
    """The part of `memory` that holds files."""
    shared: int = 0
    """The part of `cache` that the kernel cannot drop: shared memory and tmpfs."""
    memory_limit: int = 0
    """0 if there is none."""
    disk_read: int = 0
    disk_written: int = 0
    processes: int = 0
    interfaces: tuple[Interface, ...] = ()

    @property
    def working_set(self) -> int:
        """The memory that `docker stats` shows."""
        return max(0, self.memory - self.inactive_file)


def parse_v1(read: ReadFile, interfaces: tuple[Interface, ...]) -> Counters:
    """Return the counters from the files of cgroup v1."""
    shares, throttling = _pairs(read("cpuacct", "cpuacct.stat")), _pairs(read("cpu", "cpu.stat"))
    memory = _pairs(read("memory", "memory.stat"))
    limit = _number(read("memory", "memory.limit_in_bytes"))
    disk_read, disk_written = _sum_v1(read("blkio", "blkio.throttle.io_service_bytes_recursive"))
    return Counters(
        cpu=_number(read("cpuacct", "cpuacct.usage")),
        cpu_user=shares.get("user", 0) * TICK,
        cpu_system=shares.get("system", 0) * TICK,
        periods=throttling.get("nr_periods", 0),
        throttled_periods=throttling.get("nr_throttled", 0),
        throttled=throttling.get("throttled_time", 0),
        memory=_number(read("memory", "memory.usage_in_bytes")),
        inactive_file=memory.get("total_inactive_file", 0),
        anonymous=memory.get("total_rss", 0),
        cache=memory.get("total_cache", 0),
        shared=memory.get("total_shmem", 0),
        memory_limit=0 if limit > _NO_LIMIT else limit,
        disk_read=disk_read,
        disk_written=disk_written,
        processes=_number(read("pids", "pids.current")),
        interfaces=interfaces,
    )


def parse_v2(read: ReadFile, interfaces: tuple[Interface, ...]) -> Counters:
    """Return the counters from the files of cgroup v2."""
    cpu, memory = _pairs(read("cpu", "cpu.stat")), _pairs(read("memory", "memory.stat"))
    disk_read, disk_written = _sum_v2(read("io", "io.stat"))
    return Counters(
        cpu=cpu.get("usage_usec", 0) * _MICROSECOND,
        cpu_user=cpu.get("user_usec", 0) * _MICROSECOND,
        cpu_system=cpu.get("system_usec", 0) * _MICROSECOND,
        periods=cpu.get("nr_periods", 0),
        throttled_periods=cpu.get("nr_throttled", 0),
        throttled=cpu.get("throttled_usec", 0) * _MICROSECOND,
        memory=_number(read("memory", "memory.current")),
        inactive_file=memory.get("inactive_file", 0),
        anonymous=memory.get("anon", 0),
        cache=memory.get("file", 0),
        shared=memory.get("shmem", 0),
        memory_limit=_number(read("memory", "memory.max")),
        disk_read=disk_read,
        disk_written=disk_written,
        processes=_number(read("pids", "pids.current")),
        interfaces=interfaces,
    )


def parse_interfaces(text: str) -> tuple[Interface, ...]:
    """Parse /proc/PID/net/dev. Leave out the loopback interface, and interfaces that nothing has used."""
    found: list[Interface] = []
    for line in text.splitlines():
        name, separator, rest = line.partition(":")
        fields = rest.split()
        if not separator or name.strip() == _LOOPBACK or len(fields) < 11:
            continue
        received, errors, sent, send_errors = (int(fields[index]) for index in (0, 2, 8, 10))
        if received or sent:
            found.append(Interface(name.strip(), received, errors, sent, send_errors))
    return tuple(found)


def _number(text: str) -> int:
    """Return 0 for the word `max`, which means that there is no limit."""
    text = text.strip()
    return int(text) if text.isdigit() else 0


def _pairs(text: str) -> dict[str, int]:
    """Parse lines like `user 12`."""
    return {name: int(value) for name, _, value in (line.partition(" ") for line in text.splitlines())}


def _sum_v1(text: str) -> tuple[int, int]:
    """Return the bytes read and written, from lines like `8:0 Read 4096`."""
    sums = {"Read": 0, "Write": 0}
    for line in text.splitlines():
        fields = line.split()
        if len(fields) == 3 and fields[1] in sums:
            sums[fields[1]] += int(fields[2])
    return sums["Read"], sums["Write"]


def _sum_v2(text: str) -> tuple[int, int]:
    """Return the bytes read and written, from lines like `8:0 rbytes=4096 wbytes=0 rios=1 wios=0`."""
    sums = {"rbytes": 0, "wbytes": 0}
    for field in text.split():
        name, _, value = field.partition("=")
        if name in sums:
            sums[name] += int(value)
    return sums["rbytes"], sums["wbytes"]
