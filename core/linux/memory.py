"""Reads how much memory and swap space the machine has, and how much of it new work can get."""

import re
from collections import Counter
from pathlib import Path
from typing import NamedTuple

_PROCESSES = Path("/proc")
_ZFS_CLEAN = ("mru_evictable_data", "mru_evictable_metadata", "mfu_evictable_data", "mfu_evictable_metadata")


class Memory(NamedTuple):
    """In bytes."""

    total: int
    available: int
    """With the page cache and ZFS's cache, without swap."""
    swap_used: int = 0
    swap_free: int = 0
    """Without zram, which stores its pages in the same memory."""

    @property
    def used(self) -> int:
        return self.total - self.available


def read_memory(processes: Path = _PROCESSES) -> Memory:
    """Return the present figures. `processes` is the folder where the proc file system is mounted."""
    kibibytes = _figures(r"^((?:Mem|Swap)\w+): +(\d+) kB", f"{processes}/meminfo")
    total = kibibytes["MemTotal"] << 10
    available = (kibibytes["MemAvailable"] << 10) + _zfs_cache(processes)
    swap_used = (kibibytes["SwapTotal"] - kibibytes["SwapFree"] - kibibytes["SwapCached"]) << 10
    swap_free = (kibibytes["SwapFree"] << 10) - _free_zram(processes) if kibibytes["SwapFree"] else 0
    return Memory(total, min(available, total), swap_used, max(swap_free, 0))


def _zfs_cache(processes: Path) -> int:
    """Return the bytes that ZFS frees on demand, which `MemAvailable` lacks: clean buffers above its minimum size."""
    arc = _figures(r"^(\w+) +\d+ +(\d+)$", f"{processes}/spl/kstat/zfs/arcstats")
    clean = sum(arc[name] for name in _ZFS_CLEAN)
    above_minimum = max(arc["size"] - arc["c_min"], 0)
    return min(clean, above_minimum)


def _free_zram(processes: Path) -> int:
    devices = re.findall(r"(?m)^\S*/zram\d+\s+partition\s+(\d+)\s+(\d+)", _text(f"{processes}/swaps"))
    return sum(int(size) - int(used) for size, used in devices) << 10


def _figures(line: str, file: str) -> Counter[str]:
    """Return the file's numbers by their names. `line` is a regular expression with a group for each of the two."""
    return Counter({name: int(number) for name, number in re.findall(line, _text(file), re.MULTILINE)})


def _text(file: str) -> str:
    """Return an empty text if the kernel lacks the file, or hides it."""
    try:
        with open(file, "rb", buffering=0) as opened:  # this runs each second, and `Path.read_text` is slower
            return opened.read().decode(errors="replace")
    except OSError:
        return ""
