"""Raises the limits of the kernel's neighbour tables (ARP and NDP), as Docker Swarm does.

All containers of a host share these tables. 32 containers that each talk to 32 others fill the default of 1,024
entries, and the kernel then drops the packets to further addresses.
"""

from contextlib import suppress
from pathlib import Path

_LIMITS = {"gc_thresh3": 65536, "gc_thresh2": 49152, "gc_thresh1": 8192}


def raise_neighbour_limits(settings: Path = Path("/proc/sys/net")) -> None:
    """Raise the limits that are lower than Swarm's."""
    for family in ("ipv4", "ipv6"):
        for name, wanted in _LIMITS.items():
            setting = settings / family / "neigh/default" / name
            with suppress(OSError):  # only the machine's first network namespace has these settings
                if int(setting.read_text()) < wanted:
                    setting.write_text(str(wanted))
