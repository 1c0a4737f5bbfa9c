"""Keeps HAProxy in one router task at the current state."""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from core.logs import logger
from core.model.requests import RouteSample
from core.model.router_messages import RouteError, RouterState, RouteTraffic
from worker.router import certificates, config, folder, master, runtime_api
from worker.router.certificates import Entry
from worker.router.layout import Layout, layout_of
from worker.router.process import CommandError, Process

_RELOAD_TIMEOUT = 120.0

log = logger("worker.router")


class Instance:
    """Calls must not overlap."""

    def __init__(self, task_folder: Path) -> None:
        self.folder = task_folder
        self.processes: list[Process] = []
        """The current worker is the last one."""
        self.state: RouterState | None = None
        """What the current worker serves; None before the first update, and if HAProxy does not run."""
        self.errors: tuple[RouteError, ...] = ()
        self.must_stop = False
        """Whether the container gets its stop signal. A reload would undo the stop."""
        self._peers: tuple[str, ...] = ()
        self._distant: frozenset[str] = frozenset()
        self._first_layout: Layout | None = None
        self._rejected: dict[str, str] = {}
        """Why HAProxy has rejected certificates, by path."""

    def close(self) -> None:
        for process in self.processes:
            process.close()

    async def prepare(self, owner: tuple[int, int], state: RouterState, distant: frozenset[str] = frozenset()) -> None:
        """Write the files for HAProxy's start, unless they exist. Raises OSError."""
        if not folder.is_prepared(self.folder):
            self._first_layout = layout_of(state, {}, distant=distant)
            await asyncio.to_thread(folder.prepare, self.folder, owner, self._first_layout)

    async def update(self, state: RouterState, peers: tuple[str, ...], distant: frozenset[str] = frozenset()) -> None:
        """Make HAProxy serve `state`, if it runs. Raises OSError, or ValueError for an unexpected response."""
        process = await self._current()
        if process is None or (state is self.state and (peers, distant) == (self._peers, self._distant)):
            return
        may_reload = not (self.must_stop or process.is_stopping)
        entries = certificates.entries_of(state)
        await self._update_certificates(process, entries)
        layout = layout_of(state, process.layout.backends if process.layout else {}, peers, distant)
        if process.layout and not may_reload:
            layout = replace(layout, settings=process.layout.settings)
        try:
            is_changed = await process.change(layout)
        except CommandError as error:
            log.warning("HAProxy has refused a change; reloading it", error=str(error))
            is_changed = False
        # The map has changed first, so a route with a new password is closed even if the reload fails.
        if not (is_changed and process.has_rules_for(layout)) and may_reload:
            await self._reload(process, layout_of(state, {}, peers, distant), entries)
        rejected = (
            RouteError(entries[path].certificate_id, f"HAProxy rejects the certificate: {reason}")
            for path, reason in self._rejected.items()
        )
        self.state, self.errors = state, (*layout.errors, *rejected)
        self._peers, self._distant = peers, distant

    async def read_traffic(self, unusable: frozenset[str]) -> tuple[list[RouteTraffic], list[RouteSample]]:
        """Return the increases and samples since the last call, and avoid outliers and the tasks `unusable`.

        Let the old workers end that have no connections.
        """
        increases = []
        samples = []
        for process in self.processes:
            process.avoidance.unusable = unusable
            try:
                connections, counted = await process.read_counters()
                increases += counted
                samples += await process.read_samples()
                if process.is_stopping and not connections:
                    process.close()
            except (OSError, ValueError, LookupError) as error:
                log.info("cannot read the counters of HAProxy", error=str(error))
                process.close()
        if self.processes and self.processes[-1].is_closed:
            self.state = None
        self.processes = [process for process in self.processes if not process.is_closed]
        return increases, samples

    async def end_streams(self, task_ids: Collection[str]) -> None:
        """End some of the tasks' endless streams, also in old workers."""
        for process in self.processes:
            try:
                await process.end_streams(task_ids)
            except OSError as error:
                log.info("cannot end the streams of old tasks", error=str(error))

    async def _current(self) -> Process | None:
        """Return the newest worker. A stopping router has only its old worker, which still needs the changes."""
        last = self.processes[-1] if self.processes and not self.processes[-1].is_closed else None
        if last is None or last.is_stopping:
            with suppress(FileNotFoundError, ConnectionError):  # HAProxy has not started yet, or is stopping
                return await self._follow(await Process.connect(self.folder))
        return last

    async def _follow(self, process: Process) -> Process:
        """Make `process` the current worker, unless it already is."""
        if known := next((old for old in self.processes if old.pid == process.pid and not old.is_closed), None):
            process.close()
            return known
        if self._first_layout is not None:
            process.started_with(self._first_layout)
        self.state = self._first_layout = None
        self.processes.append(process)
        return process

    async def _update_certificates(self, process: Process, entries: Mapping[str, Entry]) -> None:
        """Add and remove certificates. This also precedes a reload, which one rejected certificate would prevent."""
        loaded = set(certificates.listed_paths(await process.ask(f"show ssl crt-list {config.CERTIFICATE_LIST}")))
        self._rejected = {path: reason for path, reason in self._rejected.items() if path in entries}
        for path, entry in entries.items():
            is_new = path not in loaded and path not in self._rejected
            if is_new and (reason := await process.add_certificate(path, entry)):
                self._rejected[path] = reason
        for path in loaded - entries.keys():
            await process.ask(*certificates.removing_commands(path))

    async def _reload(self, old: Process, layout: Layout, entries: Mapping[str, Entry]) -> None:
        accepted = [(path, entry) for path, entry in entries.items() if path not in self._rejected]
        try:
            await asyncio.to_thread(
                lambda: folder.write(self.folder, config.files_of(layout) | certificates.files_of(accepted))
            )
            async with asyncio.timeout(_RELOAD_TIMEOUT):
                await self._replace(old)
        finally:
            await asyncio.to_thread(folder.remove_loaded, self.folder)
        if (new := await self._follow(await Process.connect(self.folder))) is old:
            raise CommandError("HAProxy has started no new worker")
        new.started_with(layout)
        await old.ask(*runtime_api.HAND_OVER)

    async def _replace(self, old: Process) -> None:
        """Reload, and wait until `old` accepts no connections. Raises CommandError if HAProxy rejects the files."""
        while not (before := await master.count_reloads(self.folder)):
            await _pause(old)
        await master.start_reload(self.folder)
        while (after := await master.count_reloads(self.folder) or before).total == before.total:
            await _pause(old)
        if after.failed:
            raise CommandError("HAProxy rejects its configuration; see `pyswarm service logs pyswarm-router`")
        while not old.is_stopping:
            await _pause(old)


async def _pause(process: Process) -> None:
    """Wait briefly. Raises OSError if HAProxy has ended."""
    await asyncio.sleep(master.POLL)
    await process.read_info()
