"""Reports an engine, a disk or a file server that hangs. See `manager.rules.impairments` for the effects."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import NamedTuple

from core.logs import logger
from core.model import NodeReport
from core.model.status import ReportCode
from worker.task_errors import TemporaryError

_TICK = 1.0
"""Seconds. A wait counts ticks instead of reading the clock, so that a stall of the whole server causes no alarm."""

log = logger("worker.node")


class Check(NamedTuple):
    report: NodeReport
    probe: Callable[[], Awaitable[None]]
    """Returns when the checked part has responded."""
    period: float
    """Seconds between two probes."""
    timeout: float
    """Seconds without a response or progress until the part counts as hung."""
    progress: Callable[[], int] = int
    """Returns a number that changes while the part is only slow."""


def engine_check(ping: Callable[[], Awaitable[None]], timeout_factor: int = 1) -> Check:
    """Return the check of the engine. `ping` raises TemporaryError while the engine does not run."""

    async def probe() -> None:
        while True:
            try:
                return await ping()
            except TemporaryError:
                await asyncio.sleep(_TICK)

    message = (
        "the Docker Engine does not respond, so its containers cannot resolve names, start or stop: see "
        "`systemctl status docker` and `journalctl -u docker` there, and restart it if it hangs"
    )
    return Check(NodeReport(ReportCode.HUNG_ENGINE, message), probe, period=2, timeout=8 * timeout_factor)


class HangWatch:
    """Keeps a report about each part that hangs, and calls `on_change` after each change of `reports`."""

    def __init__(self, on_change: Callable[[], None]) -> None:
        self.reports: tuple[NodeReport, ...] = ()
        self._on_change = on_change

    async def run(self, checks: Callable[[], Iterable[Check]]) -> None:
        """Run the checks until cancelled. `checks` may return further ones later."""
        started: set[NodeReport] = set()
        async with asyncio.TaskGroup() as group:
            while True:
                for check in checks():
                    if check.report not in started:
                        started.add(check.report)
                        group.create_task(self._repeat(check))
                await asyncio.sleep(5 * _TICK)

    async def _repeat(self, check: Check) -> None:
        while True:
            probe = asyncio.ensure_future(check.probe())
            try:
                if await _hangs(check, probe):
                    await self._report_until(probe, check.report)
                await probe
            finally:
                probe.cancel()
            await asyncio.sleep(check.period)

    async def _report_until(self, probe: asyncio.Future[None], report: NodeReport) -> None:
        self.reports = (*self.reports, report)
        self._on_change()
        try:
            await probe
        finally:
            self.reports = tuple(other for other in self.reports if other != report)
            self._on_change()
        # Only afterwards, because the log may be on the disk that hangs.
        log.warning("a hang has ended", reason=report.message)


async def _hangs(check: Check, probe: asyncio.Future[None]) -> bool:
    """Wait until the probe has ended or timed out. Return whether it has timed out."""
    waited = 0.0
    progress = check.progress()
    while waited < check.timeout:
        await asyncio.wait([probe], timeout=_TICK)
        if probe.done():
            return False
        before, progress = progress, check.progress()
        waited = waited + _TICK if progress == before else 0.0
    return True
