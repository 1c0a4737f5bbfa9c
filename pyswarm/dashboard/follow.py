"""Keeps the dashboard's picture of the cluster up to date while somebody looks at it."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from core.errors import InvalidArgument, PyswarmError, Unauthenticated
from core.logs import logger
from pyswarm.client.connection import ApiPath, path_to
from pyswarm.client.errors import ApiError, reason_in
from pyswarm.client.reads import Query
from pyswarm.client.texts.volumes import is_active
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.logs import read_log
from pyswarm.dashboard.meter import Meter
from pyswarm.dashboard.registry import Registry
from pyswarm.dashboard.responses import Responses
from pyswarm.dashboard.usage import Usage
from pyswarm.dashboard.views.parts import View

_RETRY_SECONDS = 1.0
_LIST_SECONDS = 5.0
"""The lists are read again after this time even without a change, because some changes of a node's state cause no
event."""
_PROGRESS_SECONDS = 1.0
"""Replaces `_LIST_SECONDS` while a volume is moved or restored, because its progress causes no event."""
_PAUSE_FACTOR = 5
"""The pause between two readings of the statuses is this multiple of the time that the last one took."""
_USAGE_SECONDS = 5
"""Seconds between two measurements of services and nodes."""
_LINGER_SECONDS = 30.0
"""How long updates continue after the last viewer has left, so that a reloaded page is up to date at once."""
_UNAUTHORIZED = 401
ME = ApiPath[api.Login]("/pyswarm/me")
_GATEWAY = ApiPath[api.Gateway]("/pyswarm/gateway")
_INFO = ApiPath[api.Info]("/info")
_SWARM = {"filters": {"scope": ["swarm"]}}
_STATUSES = ApiPath[list[api.ServiceStatus]]("/pyswarm/status")
_VOLUMES = ApiPath[list[api.Volume]]("/pyswarm/volumes")
_PATHS = ApiPath[list[api.HostPath]]("/pyswarm/paths")
_IMAGES = ApiPath[list[api.Image]]("/pyswarm/images")
_SERVICES = ApiPath[list[api.Service]]("/services")
_NODES = ApiPath[list[api.Node]]("/nodes")
_NETWORKS = ApiPath[list[api.Network]]("/networks")


log = logger("pyswarm.dashboard")


class Follower:
    """Reads the state through `daemon` into `cluster`. Increases `version` at each change.

    `is_hosted` means that the gateway serves the pages. Only it has a terminal.
    """

    def __init__(self, daemon: Daemon, is_hosted: bool = False) -> None:
        self.cluster = Cluster()
        self.version = 0
        self.is_refused = False
        """Whether the token of the gateway's user has ended."""
        self.registry = Registry(daemon, self.cluster, self._announce)
        self.responses = Responses(daemon, self.cluster, self._announce)
        self._daemon = daemon
        self._is_hosted = is_hosted
        self._changed = asyncio.Event()
        self._outdated = asyncio.Event()
        """Set if a list must be read again."""
        self._lists: dict[str, bytes] = {}
        self._working = {"tasks": False, "lists": False, "statuses": False}
        """Which parts of the cluster's state are being read without errors."""
        self._meter = self.new_meter()
        self._viewers = 0
        self._work: asyncio.Task[None] | None = None

    @asynccontextmanager
    async def watching(self) -> AsyncIterator[None]:
        """Follow the cluster during the block. Viewers share one connection to the daemon."""
        self._viewers += 1
        if self._work is None:
            self._work = asyncio.create_task(self._follow())
        try:
            yield
        finally:
            self._viewers -= 1

    async def stop(self) -> None:
        await self.responses.stop()
        if self._work is not None:
            self._work.cancel()
            await asyncio.gather(self._work, return_exceptions=True)

    async def wait(self, version: int, seconds: float) -> None:
        """Wait until the cluster has changed since `version`, but at most `seconds`."""
        if self.version == version:
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._changed.wait()

    async def read_login(self) -> api.Login:
        """Read who the gateway's user is, and keep that up to date from now on.

        Raise Unauthenticated if the token has ended, and the errors of Daemon.
        """
        try:
            found = await self._daemon.get(ME), self._is_hosted and (await self._daemon.get(_GATEWAY))["HasTerminal"]
        except ApiError as error:
            if self._stop_if_refused(error):
                raise Unauthenticated(error.reason) from None
            raise
        if found != (self.cluster.login, self.cluster.has_terminal):
            self.cluster.login, self.cluster.has_terminal = found
            self._announce()
        return found[0]

    async def refresh(self, collection: str, item_id: str) -> None:
        """Read one service or node again, or the volumes, or the releases of a stack.

        Raise InvalidArgument for any other `collection`. Also raise the errors of Daemon.
        """
        if collection == "stacks":
            path = ApiPath[list[api.Release]](path_to("/pyswarm/stacks", item_id) + "/releases")
            self.cluster.responses[path] = await self._daemon.get(path)
            return
        if collection == "volumes":
            await self._read_list(_VOLUMES, self.cluster.volumes, lambda item: item["ID"])
            return
        if collection not in ("services", "nodes"):
            raise InvalidArgument("only services, nodes, stacks and volumes can be changed")
        found = await self._daemon.get(ApiPath[api.Service | api.Node](path_to(f"/{collection}", item_id)))
        getattr(self.cluster, collection)[found["ID"]] = found
        await self._read_statuses()

    @property
    def usage(self) -> Usage:
        """Return how much CPU and memory services and nodes use."""
        return self._meter.usage

    def new_meter(self) -> Meter:
        """Return a meter. New figures increase `version`, like a change of the cluster."""
        return Meter(self._daemon, self._announce)

    def read_log(self, path: str, is_framed: bool) -> AsyncIterator[list[View]]:
        """Yield new lines of a log (see `logs.read_log`)."""
        return read_log(self._daemon, self.cluster, path, is_framed)

    async def _follow(self) -> None:
        """Follow the cluster until nobody has looked at it for some time."""
        idle_since = time.monotonic()
        self._meter.measure({"tasks": False, "interval": _USAGE_SECONDS})
        follow = [
            asyncio.create_task(work()) for work in (self._follow_tasks, self._follow_lists, self._follow_statuses)
        ]
        try:
            while time.monotonic() - idle_since < _LINGER_SECONDS:
                await asyncio.sleep(_RETRY_SECONDS)
                if self._viewers:
                    idle_since = time.monotonic()
        finally:
            self._work = None
            self._meter.measure(None)
            self._mark_outdated()
            for task in follow:
                task.cancel()
            await asyncio.gather(*follow, return_exceptions=True)

    def _mark_outdated(self) -> None:
        """Record when the updates stop, so that later viewers see how old the data is until it is read again."""
        self._working = dict.fromkeys(self._working, False)
        if self.cluster.is_complete and self.cluster.lost_at is None:
            self.cluster.lost_at, self.cluster.lost_reason = time.time(), "the cluster's state is being read again"

    async def _follow_tasks(self) -> None:
        while True:
            try:
                await self._read_changes()
            except PyswarmError as error:
                await self._report_loss("tasks", error)
            self._outdated.set()  # the daemon also ends the stream if the user's token or role ends
            await asyncio.sleep(_RETRY_SECONDS)

    async def _read_changes(self) -> None:
        """Read the tasks and their changes until the stream ends."""
        cluster, beginning = self.cluster, list[api.ShortTask]()
        is_complete = False
        async for line in self._daemon.lines(ApiPath[api.Changes]("/pyswarm/watch"), {"follow": True}):
            if not is_complete:
                beginning += line.get("Tasks", ())
                is_complete = line.get("Complete", False)
                if is_complete:
                    cluster.own_id = (await self._daemon.get(_INFO))["Swarm"]["NodeID"]
                    cluster.clear_tasks()
                    cluster.put_tasks(beginning)
                    self._outdated.set()
                    self._report_success("tasks")
                    self._announce()
                continue
            cluster.put_tasks(line.get("Tasks", ()))
            cluster.remove_tasks(line.get("Removed", ()))
            if line.get("Changed"):
                self._outdated.set()
            self._announce()

    async def _follow_lists(self) -> None:
        cluster = self.cluster
        while True:
            self._outdated.clear()
            try:
                if cluster.login is not None:
                    await self.read_login()
                await self._read_list(_SERVICES, cluster.services, lambda item: item["ID"])
                await self._read_list(_NODES, cluster.nodes, lambda item: item["ID"])
                await self._read_list(_NETWORKS, cluster.networks, lambda item: item["Id"], _SWARM)
                await self._read_list(_VOLUMES, cluster.volumes, lambda item: item["ID"])
                await self._read_list(_PATHS, cluster.paths, lambda item: item["ID"])
                await self._read_list(_IMAGES, cluster.images, lambda item: item["ID"])
            except PyswarmError as error:
                await self._report_loss("lists", error)
            else:
                self._report_success("lists")
            has_progress = any(is_active(volume.get("Transfer")) for volume in self.cluster.volumes.values())
            with suppress(TimeoutError):
                async with asyncio.timeout(_PROGRESS_SECONDS if has_progress else _LIST_SECONDS):
                    await self._outdated.wait()
            await asyncio.sleep(_RETRY_SECONDS / 4)

    async def _follow_statuses(self) -> None:
        """Read the statuses after each change, and less often if they take long to compute."""
        while True:
            version, begin = self.version, time.monotonic()
            try:
                await self._read_statuses()
            except PyswarmError as error:
                await self._report_loss("statuses", error)
            else:
                self._report_success("statuses")
            await asyncio.sleep(min(_LIST_SECONDS, max(_RETRY_SECONDS / 4, _PAUSE_FACTOR * (time.monotonic() - begin))))
            await self.wait(version, _LIST_SECONDS)

    async def _read_statuses(self) -> None:
        await self._read_list(_STATUSES, self.cluster.statuses, lambda item: item["ServiceID"])

    async def _read_list[T](
        self, path: ApiPath[list[T]], known: dict[str, T], key: Callable[[T], str], query: Query = None
    ) -> None:
        """Replace the items in `known` if the response has changed."""
        data = await self._daemon.read(path, query)
        if self._lists.get(path) != data:
            self._lists[path] = data
            items: list[T] = json.loads(data)
            known.clear()
            known.update((key(item), item) for item in items)
            self._announce()

    async def _report_loss(self, part: str, error: PyswarmError) -> None:
        """Mark the data as outdated. If this node is no manager, find the managers."""
        if self._stop_if_refused(error):
            return
        cluster, reason = self.cluster, reason_in(error)
        self._working[part] = False
        with suppress(PyswarmError):
            swarm = (await self._daemon.get(_INFO))["Swarm"]
            if not swarm["ControlAvailable"]:
                cluster.managers = [peer["Addr"].rpartition(":")[0] for peer in swarm["RemoteManagers"] or ()]
        if cluster.lost_at is None or cluster.lost_reason != reason:
            log.warning("the cluster's state cannot be read", reason=reason)
            cluster.lost_at = cluster.lost_at or time.time()
            cluster.lost_reason = reason
            self._announce()

    def _stop_if_refused(self, error: PyswarmError) -> bool:
        """Return whether the user's token has ended. If so, stop: each further call would count as a failed login."""
        if self.cluster.login is not None and isinstance(error, ApiError) and error.status == _UNAUTHORIZED:
            self.is_refused = True
            self._announce()
            if self._work is not None:
                self._work.cancel()
        return self.is_refused

    def _report_success(self, part: str) -> None:
        cluster = self.cluster
        self._working[part] = True
        if all(self._working.values()) and (cluster.lost_at is not None or not cluster.is_complete):
            cluster.lost_at, cluster.lost_reason, cluster.managers = None, "", []
            cluster.is_complete = True
            self._announce()

    def _announce(self) -> None:
        self.version += 1
        self._changed.set()
        self._changed = asyncio.Event()
