"""The connection to one worker process of HAProxy. A reload starts a new worker, and the old one ends when idle."""

import asyncio
import re
import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from core.model.requests import RouteSample, SampledRequest
from core.model.router_messages import RouteTraffic
from core.words import shortened
from worker.router import certificates, config, counters, folder, holding, runtime_api, streams
from worker.router.avoidance import Avoidance
from worker.router.counters import Row, TrafficKey
from worker.router.layout import FALLBACK, PEERS, Layout, Server, before_map_change, task_of
from worker.router.sampling import Sampler

TIMEOUT = 30.0
"""Seconds for the responses to one call."""
_PROMPT = b"\n> "
_INFO, _BACKENDS = "show info", "show stat -1 2 -1"
_INFO_LINE = re.compile(r"^(Pid|Stopping|Version|CumReq|CurrConns): (.*)$", re.MULTILINE)
_LONGEST_ERROR = 300
_LISTING_PERIOD = 1.0
"""The least seconds between two lists of all open requests, which can be long."""
_REQUESTS_AT_ONCE = 200
"""Limits how long the end of streams delays the next change, and how many clients reconnect together."""


class CommandError(OSError):
    """HAProxy has refused a command."""


class Process:
    """Calls raise OSError, or ValueError for an unexpected response. They must not overlap.

    An old worker does not end while this connection is open, so its last counts can be read.
    """

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self.pid = ""
        self.layout: Layout | None = None
        """None if this daemon has not written the worker's configuration."""
        self.needs_reload = True
        self.is_stopping = False
        self.is_closed = False
        self.can_hold = True
        """False once `read_counters` has found that HAProxy lacks Lua."""
        self._misses_failures = True
        self._user_lists: Mapping[str, Mapping[str, str]] = {}
        """Those of the worker's configuration. No command changes them."""
        self._header_names: frozenset[str] = frozenset()
        self._pages: Mapping[int, str] = {}
        self._capacity = 0
        self._known: dict[tuple[int, str], Server] = {}
        """For all servers that the worker has, including the removed ones."""
        self._routes: list[tuple[str, str]] = []
        """By the numbers of their backends."""
        self._activity: Mapping[str, tuple[str, ...]] = {}
        self._sampled_activity: Mapping[str, tuple[str, ...]] = {}
        self._rows: dict[tuple[int, str], Row] = {}
        self._unchecked: list[str] = []
        """The ids of requests that `end_streams` has listed, but not looked at."""
        self._next_listing = 0.0
        self._ages = streams.RequestAges()
        self._sampler = Sampler()
        self.avoidance = Avoidance()

    @classmethod
    async def connect(cls, task_folder: Path) -> Process:
        """Connect to the newest worker."""
        process = cls(*await folder.connect(task_folder / config.WORKER_SOCKET))
        try:
            _, info = await process._ask_each("prompt", _INFO)
            process._take_info(info)
        except BaseException:
            process.close()
            raise
        return process

    def close(self) -> None:
        self.is_closed = True
        self._writer.close()

    async def ask(self, *commands: str) -> str:
        """Return the joined responses."""
        joined = "\n".join(await self._ask_each(*commands))
        # Before 3.2, HAProxy prompts for each line of a payload.
        return re.sub(r"^(\+ )+", "", joined, flags=re.M).strip()

    async def _ask_each(self, *commands: str) -> list[str]:
        """Return the responses. Each command gets its own line, because HAProxy 3.2 prompts once for a line."""
        if self._writer.is_closing():  # uvloop would raise RuntimeError
            self.close()
            raise ConnectionError("the connection to HAProxy is closed")
        try:
            self._writer.write("".join(f"{command}\n" for command in commands).encode())
            async with asyncio.timeout(TIMEOUT):
                responses = [(await self._reader.readuntil(_PROMPT)).removesuffix(_PROMPT) for _ in commands]
        except (OSError, EOFError, asyncio.LimitOverrunError) as error:
            self.close()  # a late response would be taken for that of the next command
            raise ConnectionError("HAProxy does not respond") from error
        return [response.decode(errors="replace") for response in responses]

    async def read_info(self) -> int:
        """Update `pid` and `is_stopping`, and return the number of client connections."""
        return self._take_info(await self.ask(_INFO))

    def _take_info(self, response: str) -> int:
        info = dict(_INFO_LINE.findall(response))
        self.pid, self.is_stopping = info.get("Pid", ""), info.get("Stopping") == "1"
        self._misses_failures = info.get("Version", "").startswith("2.")
        self._ages.note(int(info.get("CumReq", "")), time.monotonic())
        return int(info.get("CurrConns", ""))

    def started_with(self, layout: Layout) -> None:
        self._capacity, self.needs_reload = config.capacity_for(layout), False
        self._user_lists = layout.user_lists
        self._header_names = layout.header_names
        self._pages = layout.backend_pages
        self._record(layout)

    def has_rules_for(self, layout: Layout) -> bool:
        """Return whether the worker has the users, pages and header names of all routes. Further ones do not matter."""
        if not self._header_names.issuperset(layout.header_names):
            return False
        if any(self._pages.get(number, "") != page for number, page in layout.backend_pages.items()):
            return False
        return all(self._user_lists.get(name, {}) == users for name, users in layout.user_lists.items())

    async def change(self, layout: Layout) -> bool:
        """Bring the worker to `layout`. Return False, and change nothing, if this needs a reload."""
        old, known = self.layout, self._known
        if old is None or self.needs_reload or runtime_api.needs_reload(old, layout, self._capacity, known):
            return False
        adding = list(runtime_api.adding_commands(layout, known))
        if any(key in known and key not in old.servers for key in layout.servers):
            self._activity = {}  # the row of a server that returns changes without any activity of its backend
        self.needs_reload = True  # if a command fails
        self._record(layout)
        between = before_map_change(old, layout)
        await self._run(adding)
        await self._avoid_outliers(())  # an outlier may be the only server that remains
        await self._run(runtime_api.switching_commands(old, between))
        if layout.entries != old.entries:
            version = int((await self.ask(f"prepare map {config.MAP}")).rpartition(" ")[2])
            await self._run(runtime_api.map_commands(layout, version))
            await self._run([f"commit map @{version} {config.MAP}"])  # replaces all entries at once
        await self._run(runtime_api.switching_commands(between, layout))
        self.needs_reload = False
        return True

    async def add_certificate(self, path: str, entry: certificates.Entry) -> str:
        """Return why HAProxy rejects the certificate; empty if it now serves it."""
        try:
            commands = certificates.adding_commands(path, entry)
        except ValueError as error:
            return str(error)
        for command, success in commands:
            if success not in (response := await self.ask(command)):
                await self.ask(*certificates.removing_commands(path))
                return _one_line(response.replace(path, "PEM"))
        return ""

    async def read_counters(self) -> tuple[int, list[RouteTraffic]]:
        """Do the same as `read_info`, and also return the increases since the last call.

        An idle router needs only one exchange for this, because each one wakes both processes.
        """
        # Without a layout, the configuration may be that of an earlier version.
        holds = [holding.COMMAND] if self.layout is not None and self.can_hold else []
        info, backends, *held = map(str.strip, await self._ask_each(_INFO, _BACKENDS, *holds))
        connections = self._take_info(info)
        increases = await self._read_traffic(counters.activity(backends))
        return connections, increases + (self._take_held(*held) if held else [])

    async def _read_traffic(self, activity: Mapping[str, tuple[str, ...]]) -> list[RouteTraffic]:
        """Return the increases since the last call. Read only the active backends, and avoid their outliers."""
        changed = (id_ for id_, figures in activity.items() if figures != self._activity.get(id_))
        increases = []
        active = set()
        if commands := [f"show stat {int(id_)} 6 -1" for id_ in changed]:
            for key, row in counters.rows_of(await self.ask(*commands)).items():
                old, self._rows[key] = self._rows.get(key, Row()), row
                active.add(key[0])
                if row.counts != old.counts and self._is_counted(key):
                    increases.append(counters.increase(self._traffic_key(key), old, row, self._misses_failures))
        self._activity = activity
        await self._avoid_outliers(active)
        return increases

    def _take_held(self, response: str) -> list[RouteTraffic]:
        """Return how many requests each route has begun to hold, and has given up, since the last call."""
        counts = holding.counts_of(response)
        self.can_hold = counts is not None
        return [
            RouteTraffic(*self._routes[number], held=held, hold_failures=failures)
            for number, held, failures in counts or ()
        ]

    async def read_samples(self) -> list[RouteSample]:
        """Return the sampled requests that have begun or changed since the last call. Call `read_counters` first."""
        if self._activity == self._sampled_activity and not any(row.in_flight for row in self._rows.values()):
            return []
        self._sampled_activity = self._activity
        asked_at = time.time_ns()
        found: dict[int, list[SampledRequest]] = {}
        for item in self._sampler.take(await self.ask(*self._sampler.commands()), asked_at):
            key = item.backend, item.server
            if self._is_counted(key):
                request = replace(item.request, is_canary=True) if self._is_canary(key) else item.request
                found.setdefault(item.backend, []).append(request)
        return [RouteSample(*self._routes[number], tuple(requests)) for number, requests in found.items()]

    async def _avoid_outliers(self, active: Collection[int]) -> None:
        if self.layout is None:
            return
        if commands := self.avoidance.commands(self.layout, self._rows, active, time.monotonic()):
            await self.ask(*commands)

    async def end_streams(self, task_ids: Collection[str]) -> None:
        """End some of the tasks' endless streams. Further calls end the others."""
        if not any(task_id in task_ids for task_id in self.busy_tasks()):
            return
        if not self._unchecked and time.monotonic() >= self._next_listing:
            self._unchecked = streams.requests_to(task_ids, await self.ask("show sess"))
            self._next_listing = time.monotonic() + _LISTING_PERIOD
        batch = self._unchecked[:_REQUESTS_AT_ONCE]
        del self._unchecked[:_REQUESTS_AT_ONCE]
        for request_id in batch:
            # HAProxy reuses the id of a finished request, so each is checked just before its end.
            key = streams.server_of_stream(await self.ask(f"show sess {request_id}"), self._ages)
            if key is not None and task_of(key[1]) in task_ids:
                await self.ask(f"shutdown session {request_id}")

    def busy_tasks(self) -> Iterator[str]:
        return (task_of(name) for (_, name), row in self._rows.items() if row.in_flight)

    def refusing_tasks(self) -> Iterator[tuple[TrafficKey, str]]:
        servers = self.layout.servers if self.layout else {}
        refusing = (key for key, row in self._rows.items() if row.is_refusing and key in servers)
        return ((self._traffic_key(key), task_of(key[1])) for key in refusing if self._is_counted(key))

    def _record(self, layout: Layout) -> None:
        self.layout, self._routes = layout, list(layout.backends)
        self._known.update(layout.servers)

    def _is_canary(self, key: tuple[int, str]) -> bool:
        return key in self._known and self._known[key].is_canary

    def _is_counted(self, key: tuple[int, str]) -> bool:
        """Return whether the row belongs to a route's traffic. A fallback's requests have been counted as 404."""
        return key[0] < len(self._routes) and self._routes[key[0]][0] not in (FALLBACK, PEERS)

    def _traffic_key(self, key: tuple[int, str]) -> TrafficKey:
        return (*self._routes[key[0]], self._is_canary(key))

    async def _run(self, commands: Iterable[str]) -> None:
        if response := (await self.ask(*commands)).replace("New server registered.", "").strip():
            raise CommandError(_one_line(response))


def _one_line(response: str) -> str:
    return shortened(" ".join(response.split()), _LONGEST_ERROR)
