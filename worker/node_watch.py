"""Checks the node's description regularly, and reports changes."""

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from core.faults import describe
from core.logs import logger
from core.model import HostUse, NodeDescription, NodeReport, Overload
from worker.executor import Executor
from worker.network import Networks
from worker.notices import recent_repairs
from worker.volumes import Volumes

PERIOD = 20.0
"""Seconds between two checks."""
DOWN_PERIOD = 1.0
"""Seconds between two checks while the engine does not answer."""
ENGINE_GRACE = 15.0
"""The engine counts as down after this many seconds without a response. A restart of the engine takes less time, so the
node keeps its tasks."""

log = logger("worker.node")

MeasureOverloads = Callable[[Sequence[str]], Awaitable[tuple[Overload, ...]]]
"""Takes the node's shortages."""


class NodeWatch:
    """Keeps `description` up to date, and calls `on_change` after each change."""

    def __init__(
        self,
        executor: Executor,
        networks: Networks,
        volumes: Volumes | None,
        on_change: Callable[[], None],
        errors: Callable[[], tuple[str, ...]],
        reports: Callable[[], tuple[NodeReport, ...]] = tuple,
        shortages: Callable[[], tuple[str, ...]] = tuple,
        overloads: MeasureOverloads | None = None,
        host_use: Callable[[], HostUse] = HostUse,
    ) -> None:
        self.description = NodeDescription()
        self._executor = executor
        self._networks = networks
        self._volumes = volumes
        self._on_change = on_change
        self._errors = errors
        self._reports = reports
        self._shortages = shortages
        self._overloads = overloads
        self._host_use = host_use
        self._down_since: float | None = None
        self._wake = asyncio.Event()
        executor.on_change(self.check_now)

    async def describe(self) -> None:
        """Set `description` for the first time. An engine that does not answer counts as down at once."""
        self.description = await self._describe()

    async def wait_for_engine(self) -> None:
        """Repeat `describe` until the engine answers, for at most ENGINE_GRACE."""
        with suppress(TimeoutError):
            async with asyncio.timeout(ENGINE_GRACE):
                while self.description.engine_error:
                    await asyncio.sleep(DOWN_PERIOD)
                    await self.describe()

    def check_now(self) -> None:
        self._wake.set()

    def measure_shortage(self) -> str:
        """Return what the node lacks at this moment, or an empty text. Update the description if it differs."""
        found = self._shortages()
        if found != self.description.shortages:
            self.check_now()
        return next(iter(found), "")

    async def run(self) -> None:
        while True:
            is_down = self._down_since is not None or self.description.engine_error
            try:
                async with asyncio.timeout(DOWN_PERIOD if is_down else PERIOD):
                    await self._wake.wait()
            except TimeoutError:
                pass  # the regular check is due
            self._wake.clear()
            self._update(await self._describe())

    async def _describe(self) -> NodeDescription:
        """Return the current description. After an exception, keep the last one; without one, the node is down."""
        try:
            found = await self._read()
        except Exception as error:
            log.exception("cannot describe this node; retrying")
            found = self.description
            if not found.hostname:
                found = NodeDescription(engine_error=f"pyswarm cannot describe this node: {describe(error)}")
        return dataclasses.replace(found, daemon_errors=self._errors())

    async def _read(self) -> NodeDescription:
        found, problems = await self._executor.describe(), self._networks.problems
        shortages = self._shortages()
        overloads = await self._overloads(shortages) if self._overloads is not None else ()
        return dataclasses.replace(
            found,
            network_features=self._networks.features,
            network_problems=tuple(report.message for report in problems),
            reports=(*problems, *recent_repairs(), *self._reports()),
            shortages=shortages,
            overloads=overloads,
            encryption_problem=self._networks.encryption_problem,
            far_nodes=frozendict(self._networks.far_nodes),
            host_subnets=self._networks.host_subnets,
            host_routes=(*self._networks.host_routes, *found.host_routes),
            host_use=self._host_use(),
            volume_features=self._volumes.features if self._volumes is not None else (),
        )

    def _update(self, current: NodeDescription) -> None:
        if not current.engine_error:
            self._down_since = None
        elif self.description.engine_error:
            return
        else:
            now = asyncio.get_running_loop().time()
            if self._down_since is None:
                self._down_since = now
                log.warning("the engine does not answer", error=current.engine_error)
            if now - self._down_since < ENGINE_GRACE:
                return
            current = dataclasses.replace(self.description, engine_error=current.engine_error)
        if current != self.description:
            self.description = current
            self._on_change()
