"""Follows the leader's orders about volumes, and reports the node's volumes."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

from core.clock import Clock, SteadyClock
from core.faults import keep_all_running
from core.logs import logger
from core.model import (
    LocalState,
    LocalVolume,
    NodeVolumes,
    VolumeCopy,
    VolumeHome,
    VolumeJob,
    VolumeJobKind,
    VolumeJobStatus,
    VolumeOrders,
)
from core.model.volumes import INCOMING
from core.settings.unnamed_volumes import is_unnamed, name_of
from worker.volumes import rules
from worker.volumes.disk import Content, Disk
from worker.volumes.engine import EngineUnavailable
from worker.volumes.interfaces import RunJob, VolumeError
from worker.volumes.jobs import Jobs
from worker.volumes.rules import Marker, Step
from worker.volumes.sizes import Sizes
from worker.volumes.storage import Inventory, LocalStorage

CHECK_PERIOD = 60.0
"""Seconds between two checks of a node that has bound volumes or copies. The engine's events cause further checks."""
RETRY_DELAY = 2.0
"""Seconds between an error and the next attempt."""
_WAIT_PERIOD = 0.5
"""Seconds between two checks while a step waits for the end of a container."""

Send = Callable[[NodeVolumes], None]

log = logger("worker.volumes")
MAX_VOLUMES = 2000
"""The most volumes in a report. The managers store each report as a part of the node's object."""


class VolumeReconciler:
    """Does nothing until the first orders arrive. `clock` is the system's clock."""

    def __init__(
        self, storage: LocalStorage, table: Mapping[VolumeJobKind, RunJob], clock: Clock, steady: Clock | None = None
    ) -> None:
        self.homes: Mapping[str, VolumeHome] | None = None
        """The newest orders by the volume's name; None before the first orders."""
        self._storage = storage
        self._clock = clock
        self._steady = steady or SteadyClock()
        self._copy_clocks = rules.CopyClocks()
        self._wake = asyncio.Event()
        self._jobs = Jobs(table, clock, self._report, self._wake.set)
        self._sizes = Sizes(self._report)
        self._offered: tuple[VolumeOrders, Send] | None = None
        self._send: Send | None = None
        """Reports to the session whose orders the last check has applied."""
        self._inventory: Inventory | None = None
        self._problems: dict[str, LocalVolume] = {}
        self._ended: Collection[str] = ()
        """The ids of the jobs whose effects `_inventory` contains."""
        self._being_removed: Counter[str] = Counter()
        self._next_check = asyncio.Event()
        self._has_trash = asyncio.Event()
        storage.on_change = self._wake.set

    def offer(self, orders: VolumeOrders, send: Send) -> None:
        """Apply the orders in the background. Afterwards, call `send` with a report, and again after each change."""
        self.homes = {home.name: home for home in orders.homes}
        self._offered = orders, send
        self._jobs.keep_only(orders.jobs)
        self._wake.set()

    async def problem_of(self, name: str) -> LocalVolume | None:
        """Check and report the volumes. Then return the report of this volume if it is missing or has an error."""
        done = self._next_check
        self._wake.set()
        await done.wait()
        return self._problems.get(name)

    @asynccontextmanager
    async def user_removal(self, name: str) -> AsyncIterator[None]:
        """Report the volume `name` as REMOVED if it vanishes during the block. An empty name stands for all volumes."""
        try:
            markers = await self._storage.on_disk(lambda disk: disk.markers(name))
        except VolumeError as error:
            log.warning("cannot read the marker files of volumes", error=str(error))
            markers = {}
        self._being_removed += Counter(markers.keys())
        try:
            yield
        finally:
            try:
                if markers:
                    await self._storage.on_disk(lambda disk: disk.note_removed(markers))
            except VolumeError as error:
                log.warning("cannot record the removal of a volume; it counts as missing", error=str(error))
            finally:
                self._being_removed -= Counter(markers.keys())
                self._wake.set()

    async def run(self) -> None:
        """Run until cancelled."""
        try:
            while self._offered is None:
                await self._wake.wait()
                self._wake.clear()
            parts = {
                "the watch of the engine's volumes": self._follow_engine,
                "the measuring of volumes": self._sizes.run,
                "the deletion of old copies of volumes": self._empty_trash,
                "the check of volumes": self._check_repeatedly,
            }
            await keep_all_running(parts)
        finally:
            await self._jobs.close()

    async def _follow_engine(self) -> None:
        while True:
            with suppress(VolumeError):  # the executor logs that the engine is down
                async for _ in self._storage.engine.changes():
                    self._wake.set()
            await asyncio.sleep(RETRY_DELAY)

    async def _empty_trash(self) -> None:
        while True:
            await self._has_trash.wait()
            self._has_trash.clear()
            try:
                await self._storage.empty_trash()
            except VolumeError as error:
                log.warning("cannot delete an old copy of a volume; retrying", error=str(error))
                await asyncio.sleep(CHECK_PERIOD)

    async def _check_repeatedly(self) -> None:
        while True:
            self._wake.clear()
            done, self._next_check = self._next_check, asyncio.Event()
            try:
                pause = await self._check()
            except EngineUnavailable:
                self._report()  # jobs may have failed
                pause = RETRY_DELAY
            except Exception:
                log.exception("cannot check the node's volumes; retrying")
                pause = RETRY_DELAY
            done.set()
            with suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._wake.wait()

    async def _check(self) -> float | None:
        """Apply the newest orders, and report. Return the seconds until the next check; None if none is needed."""
        assert self._offered is not None
        (orders, send), ended = self._offered, self._jobs.ended()
        problems: dict[str, LocalVolume] = {}
        waiting: dict[str, Step] = {}
        try:
            self._inventory = await self._apply(orders, problems, waiting)
        except EngineUnavailable:
            raise
        except VolumeError as error:
            problems = {home.name: LocalVolume(home.name, error=str(error)) for home in orders.homes}
        for name, problem in problems.items():
            if problem != self._problems.get(name):
                log.warning("a volume cannot be used", volume=name, reason=problem.error or problem.state.name.lower())
        self._problems, self._ended, self._send = problems, ended, send
        if self._offered[0] is orders:  # else a job may be gone already
            self._start_jobs(orders, waiting)
        self._measure()
        self._report()
        if any(problem.error for problem in problems.values()):
            return RETRY_DELAY
        if waiting:
            return _WAIT_PERIOD
        return CHECK_PERIOD if orders.homes or self._inventory is None or self._inventory.copies else None

    async def _apply(
        self, orders: VolumeOrders, problems: dict[str, LocalVolume], waiting: dict[str, Step]
    ) -> Inventory:
        """Take the steps that are possible now, and return the state after them.

        Add the volumes that cannot be used to `problems`, and the steps that must be tried again to `waiting`.
        """
        being_removed = set(self._being_removed)
        inventory = await self._storage.inventory()
        being_removed |= self._being_removed.keys()
        if len(inventory.volumes) > MAX_VOLUMES >= len(self._inventory.volumes if self._inventory else ()):
            log.warning("too many volumes to report all; remove unused ones", limit=MAX_VOLUMES)
        # Newer orders, which have arrived meanwhile, may need a copy that has expired.
        is_newest = self._offered is not None and self._offered[0] is orders
        has_changed = is_newest and await self._clean_up(orders, inventory)
        deleted = {job.name for job in orders.jobs if job.kind is VolumeJobKind.REMOVE and not job.copy_id}
        for home in orders.homes:
            name = home.name
            step = self._step(home, inventory)
            if inventory.removed.get(name) == Marker.of(home):
                problems[name] = LocalVolume(name, home.volume_id, home.generation, LocalState.REMOVED)
            elif step is Step.NONE or name in deleted:
                continue
            elif name in being_removed:
                waiting[name] = step
            elif step is Step.MISSING:
                problems[name] = LocalVolume(name, home.volume_id, home.generation, LocalState.MISSING)
            else:
                try:
                    is_taken = name not in self._jobs.stopping and await self._storage.take(step, home)
                except EngineUnavailable:
                    raise
                except VolumeError as error:
                    problems[name], is_taken = LocalVolume(name, error=str(error)), False
                if is_taken:
                    log.info("a volume was changed", volume=name, step=step.name.lower(), generation=home.generation)
                    has_changed = True
                else:
                    waiting[name] = step
        inventory = await self._storage.inventory() if has_changed else inventory
        if inventory.has_trash:
            self._has_trash.set()
        return inventory

    def _step(self, home: VolumeHome, inventory: Inventory) -> Step:
        found = inventory.volumes.get(home.name)
        content = found.content if found is not None else Content()
        usable = (copy for copy in inventory.copies if copy.name == home.name or copy.unnamed)
        complete = {copy.id for copy in usable if copy.is_complete}
        # A copy that a job fills is meant for a later generation.
        complete -= {_filled_copy(job) for job in self._jobs.started if job.name == home.name}
        if is_unnamed(home.origin) and (source := inventory.volumes.get(home.origin)) and source.content.exists:
            complete.add(home.origin)
        unnamed = (*inventory.unnamed, *(copy.unnamed for copy in inventory.copies if copy.unnamed))
        can_be_adopted = not content.marker.volume_id and home.name in map(name_of, unnamed)
        return rules.next_step(home, content.marker, content.exists or can_be_adopted, complete)

    async def _clean_up(self, orders: VolumeOrders, inventory: Inventory) -> bool:
        """Discard obsolete copies, and removals that the leader has seen. Return whether there were any."""
        homes = {home.name: home for home in orders.homes}
        times = self._copy_clocks.times(inventory.copies, self._clock.now(), self._steady.now())
        busy = {job.name for job in orders.jobs} | self._jobs.stopping
        obsolete = [
            copy
            for copy in inventory.copies
            if copy.name not in busy
            and rules.is_obsolete(copy, homes.get(copy.name), self._jobs.used_at.get(copy.name, 0), times[copy])
        ]
        seen = [
            name for name, marker in inventory.removed.items() if name not in homes or Marker.of(homes[name]) != marker
        ]

        def discard(disk: Disk) -> None:
            for copy in obsolete:
                log.info("deleting a copy of a volume", volume=copy.name, copy=copy.id)
                disk.discard(copy.name, copy.id)
            if seen:
                disk.forget_removed(seen)

        if not obsolete and not seen:
            return False
        try:
            await self._storage.on_disk(discard)
        except VolumeError as error:  # this must not keep tasks from their volumes
            log.warning("cannot clean up the copies of volumes; retrying", error=str(error))
        return True

    def _start_jobs(self, orders: VolumeOrders, waiting: Mapping[str, Step]) -> None:
        """Start the jobs, except those that could change a copy that is still written or waits to be installed."""
        stopping = self._jobs.stopping
        for job in orders.jobs:
            if job.name not in stopping and not (waiting.get(job.name) is Step.INSTALL and _filled_copy(job)):
                self._jobs.start(job)

    def _measure(self) -> None:
        if (inventory := self._inventory) is not None:
            markers = ((name, found.content.marker) for name, found in inventory.volumes.items())
            volumes = {inventory.disk.live_data(name): marker for name, marker in markers if marker.volume_id}
            copies = {inventory.disk.copy_data(copy.name, copy.id): copy for copy in inventory.copies}
            self._sizes.follow({**volumes, **copies})

    def _report(self) -> None:
        if self._send is not None:
            self._send(report_of(self._inventory, self._problems, self._sizes.of, self._jobs.statuses(self._ended)))


def _filled_copy(job: VolumeJob) -> str:
    return (job.copy_id or INCOMING) if job.kind in (VolumeJobKind.RECEIVE, VolumeJobKind.RESTORE) else ""


def report_of(
    inventory: Inventory | None,
    problems: Mapping[str, LocalVolume],
    size_of: Callable[[Path], int],
    jobs: tuple[VolumeJobStatus, ...],
) -> NodeVolumes:
    """Return the report. `inventory` is None if the engine's folder could never be read."""
    if inventory is None:
        return NodeVolumes(tuple(problems.values()), jobs=jobs)
    disk = inventory.disk
    volumes = {
        name: LocalVolume(name, *content.marker, size=size_of(disk.live_data(name)), options=volume.options)
        for name, (volume, content) in inventory.volumes.items()
        if content.exists
    }
    for name, problem in problems.items():
        volumes[name] = replace(volumes[name], error=problem.error) if problem.error and name in volumes else problem
    by_priority = sorted(volumes.values(), key=lambda volume: (not (volume.volume_id or volume.error), volume.name))
    copies = tuple(
        VolumeCopy(
            copy.name,
            copy.id,
            copy.kind,
            size=size_of(disk.copy_data(copy.name, copy.id)),
            at=copy.at if copy.is_complete else 0,
            expires_at=copy.expires_at,
            unnamed=copy.unnamed,
        )
        for copy in inventory.copies
    )
    return NodeVolumes(tuple(by_priority[:MAX_VOLUMES]), copies, jobs, unnamed=inventory.unnamed)
