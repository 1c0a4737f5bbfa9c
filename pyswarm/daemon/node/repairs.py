"""Restores the node's rules, routes and links when another program changes them, and tells the user."""

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import closing
from itertools import product

from core.errors import PyswarmError
from core.linux.host_changes import HostChanges, Part
from core.logs import logger
from worker.network.changes import HostEvents

PAUSE = 0.3
"""Seconds between two rounds. They limit the work while the engine or a firewall changes many rules."""
SHOWN_TIME = 3600.0
"""Seconds for which `warnings` mentions a repair."""

_NAMES = {
    Part.NFTABLES: "tables in nftables",
    Part.IPTABLES: "chains in iptables",
    Part.LINKS: "network interfaces, or their addresses, routes or settings",
    Part.ROUTES: "routes for published ports",
    Part.FORWARDING: "kernel settings for forwarding packets",
}
_ADVICE = {
    Part.NFTABLES: "networks can be open to each other until the repair, so let the host's firewall replace only "
    "its own tables, without `flush ruleset`",
    Part.IPTABLES: "let the host's firewall replace only its own chains (`iptables-restore --noflush`)",
    Part.LINKS: "let the host's network manager ignore the interfaces psw* and pvx*",
    Part.ROUTES: "with systemd-networkd, set ManageForeignRoutes=no and ManageForeignRoutingPolicyRules=no",
    Part.FORWARDING: "if a line in /etc/sysctl.conf or /etc/sysctl.d turns forwarding off, remove it",
}

Repair = Callable[[HostChanges], Awaitable[set[Part]]]
"""Returns the parts that it has restored."""

log = logger("node.repairs")


class HostRepairs:
    def __init__(self, repairs: Sequence[Repair]) -> None:
        self._repairs = repairs
        self._counts: Counter[Part] = Counter()
        self._times: dict[Part, float] = {}
        """The time of each part's last repair, in seconds since the epoch."""

    @property
    def counts(self) -> Mapping[str, int]:
        """The number of repairs since the daemon's start, by part."""
        return {part.value: self._counts[part] for part in Part}

    @property
    def warnings(self) -> tuple[str, ...]:
        return tuple(
            f"another program changed pyswarm's {_NAMES[part]} at {time.strftime('%H:%M:%S UTC', time.gmtime(last))}, "
            f"and pyswarm has restored them: {_ADVICE[part]}"
            for part, last in self._times.items()
            if time.time() < last + SHOWN_TIME
        )

    async def run(self) -> None:
        """Repair until cancelled."""
        with closing(HostEvents()) as events:
            while True:
                repairing = asyncio.create_task(self._repair(await events.wait()))
                try:
                    await asyncio.shield(repairing)
                finally:
                    await repairing  # a repair must not continue while the node removes its rules
                await asyncio.sleep(PAUSE)

    async def _repair(self, changes: HostChanges) -> None:
        restored: set[Part] = set()
        # The tables come first, because they isolate the networks and need no other process.
        steps = (
            HostChanges(changes.tables, changes.is_incomplete),
            HostChanges(firewall=changes.firewall, links=changes.links),
        )
        for step, repair in product(filter(any, steps), self._repairs):
            try:
                restored |= await repair(step)
            except (PyswarmError, OSError) as error:
                log.warning("the host's network configuration is not repaired yet", reason=str(error))
            except Exception:
                log.exception("the host's network configuration is not repaired yet")
        for part in restored:
            self._counts[part] += 1
            self._times[part] = time.time()
            log.warning(f"another program changed pyswarm's {_NAMES[part]}; they are restored", advice=_ADVICE[part])
