"""Reports when the kernel's connection tracking table is nearly full. With a full table, new connections can fail."""

import time
from collections.abc import Callable
from pathlib import Path

from core.model.status import NodeReport, ReportCode

_NEARLY_FULL = 0.8
HOLD_SECONDS = 600.0
"""A report stays this long, because traffic comes in bursts, and each change costs a new session and a Raft entry."""


class ConntrackUsage:
    def __init__(
        self, settings: Path = Path("/proc/sys/net/netfilter"), clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._settings = settings
        self._clock = clock
        self._full_limit = 0
        self._held_until = 0.0

    def reports(self) -> tuple[NodeReport, ...]:
        """Take a measurement. Return a report if the table was nearly full lately, and still has the same limit."""
        try:
            count = int((self._settings / "nf_conntrack_count").read_text())
            limit = int((self._settings / "nf_conntrack_max").read_text())
        except OSError:  # the kernel tracks no connections
            return ()
        if limit and count >= _NEARLY_FULL * limit:
            self._full_limit = limit
            self._held_until = self._clock() + HOLD_SECONDS
        if limit != self._full_limit or self._clock() >= self._held_until:
            return ()
        message = (
            f"the connection tracking table of {limit} entries is nearly full, so new connections may be dropped: "
            f"run `sysctl net.netfilter.nf_conntrack_max={4 * limit}`. To keep it after a reboot, add the setting to "
            "/etc/sysctl.d, and the module nf_conntrack to /etc/modules-load.d"
        )
        return (NodeReport(ReportCode.HOST, message),)
