"""Applies the router state to all router tasks of this node, and reports their acks and traffic."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from core.logs import logger
from core.model import IngressNetwork
from core.model.router_messages import HOLD_ERROR, RouteError, RouterAck, RouterState, RouterTraffic
from worker.router import counters, folder, master
from worker.router.counters import TrafficKey
from worker.router.instance import Instance
from worker.router.process import Process
from worker.router.streams import FormerServers
from worker.task_errors import TaskError

PERIOD = 1.0
"""Seconds between two readings of the counters."""
DRAINING_PERIOD = 0.2
"""The same while a removed server or a stopping router waits for the end of its requests."""
_START_POLL = 0.05
_PROBE_PERIOD = 3.0
"""Seconds between two probes of a router, and the timeout of each."""
_MISSED_PROBES = 4
"""Unlike one long timeout, several short ones cannot pass while the whole machine stalls."""

log = logger("worker.router")


class Proxy:
    """Implements `RouterProxy`. `tasks_folder` has a folder for each task with files. `run` does all the work."""

    def __init__(self, tasks_folder: Path) -> None:
        self._tasks_folder = tasks_folder
        self._instances: dict[str, Instance] = {}
        self._failures: dict[str, str] = {}
        """Why the last update of an instance has failed, by task id."""
        self._state: RouterState | None = None
        self._peers: tuple[str, ...] = ()
        self._unusable: frozenset[str] = frozenset()
        self._distant: frozenset[str] = frozenset()
        self._ack = RouterAck()
        self._refusing: Mapping[TrafficKey, tuple[str, ...]] = {}
        self._former_servers = FormerServers()
        self._ending: set[str] = set()
        """The ids of the tasks whose streams are being ended."""
        self._waiting: list[asyncio.Future[RouterAck]] = []
        self._wake = asyncio.Event()
        self._updating = asyncio.Lock()

    async def apply(self, state: RouterState) -> RouterAck:
        """Wait until new requests use `state` or a newer one. After a failure, the ack has the previous version."""
        if self._state is None and self._tasks_folder.is_dir():  # routers outlive the daemon
            for path in filter(folder.is_prepared, self._tasks_folder.iterdir()):
                self._instance(path.name)
        self._state = state
        return await self._next_round()

    def set_peers(self, peers: tuple[str, ...]) -> None:
        """Let the health address fail while none of these routers (ADDRESS:PORT) accepts connections."""
        if peers != self._peers:
            self._peers = peers
            self._wake.set()

    def use_network(self, network: IngressNetwork | None) -> None:
        """Give the unusable and the distant tasks no new clients of a route that has other tasks."""
        before = self._unusable, self._distant
        if network is None:
            self._unusable = self._distant = frozenset()
        else:
            # A task that has ended can leave the network before its route. Counting it as near would need a reload.
            ended = self._distant.difference(network.tasks).intersection(_servers_of(self._state or RouterState()))
            self._unusable, self._distant = network.unusable, network.distant | ended
        if (self._unusable, self._distant) != before:
            self._wake.set()

    async def prepare(self, task_id: str, owner: tuple[int, int]) -> None:
        """Fill the task's folder before its container is created. `owner` is HAProxy's user. Raises TaskError."""
        async with self._updating:
            try:
                await self._instance(task_id).prepare(owner, self._state or RouterState(), self._distant)
            except OSError as error:
                raise TaskError(f"cannot write the router's configuration: {error}") from error

    async def before_stop(self, task_id: str) -> None:
        """Wait for the end of a start or a reload, and prevent further reloads. HAProxy would miss its stop signal."""
        self._instance(task_id).must_stop = True
        async with self._updating:
            self._wake.set()
        await master.wait_for_start(self._tasks_folder / task_id)

    async def serving(self, task_id: str) -> None:
        """Wait until HAProxy in the task's started container serves the state. Raises TaskError."""
        instance = self._instance(task_id)
        while True:
            await self._next_round()
            if task_id in self._failures:
                raise TaskError(self._failures[task_id])
            if instance.state is not None:
                return
            await asyncio.sleep(_START_POLL)

    async def until_hung(self, task_id: str) -> None:
        """Return when HAProxy has left several probes in a row without a response."""
        missed = 0
        while missed < _MISSED_PROBES:
            try:
                async with asyncio.timeout(_PROBE_PERIOD):
                    with suppress(OSError, ValueError):  # HAProxy reloads or stops
                        (await Process.connect(self._tasks_folder / task_id)).close()
            except TimeoutError:
                missed += 1
            else:
                missed = 0
                await asyncio.sleep(_PROBE_PERIOD)

    async def run(self, on_ack: Callable[[RouterAck], None], on_traffic: Callable[[RouterTraffic], None]) -> None:
        try:
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout(self._pause()):
                        await self._wake.wait()
                self._wake.clear()
                waiting = list(self._waiting)
                if (state := self._state) is not None:
                    async with self._updating:
                        await self._update(state)
                    if (traffic := await self._read_traffic()) != RouterTraffic():
                        on_traffic(traffic)
                    before, self._ack = self._ack, self._new_ack(state)
                    if waiting or self._ack != before:
                        on_ack(self._ack)
                    await self._end_streams(state)
                for future in waiting:
                    if not future.done():
                        future.set_result(self._ack)
                del self._waiting[: len(waiting)]  # only now, so that they get the next round after an exception
        finally:
            for instance in self._instances.values():
                instance.close()

    def _pause(self) -> float | None:
        if not self._instances:
            return None
        is_stopping = any(instance.must_stop for instance in self._instances.values())
        is_awaited = self._ack.draining or self._ending or is_stopping
        return DRAINING_PERIOD if is_awaited else PERIOD

    def _instance(self, task_id: str) -> Instance:
        return self._instances.setdefault(task_id, Instance(self._tasks_folder / task_id))

    async def _next_round(self) -> RouterAck:
        future: asyncio.Future[RouterAck] = asyncio.get_running_loop().create_future()
        self._waiting.append(future)
        self._wake.set()
        return await future

    async def _update(self, state: RouterState) -> None:
        failures = {}
        for task_id, instance in list(self._instances.items()):
            if not folder.is_prepared(instance.folder):  # the task has ended
                self._instances.pop(task_id).close()
                continue
            try:
                await instance.update(state, self._peers, self._distant)
            except (OSError, ValueError) as error:
                failures[task_id] = f"cannot update the router: {str(error) or 'timeout'}"
                if failures[task_id] != self._failures.get(task_id):
                    log.warning("cannot update the router; retrying", task=task_id, error=repr(error))
        self._failures = failures

    async def _read_traffic(self) -> RouterTraffic:
        increases = []
        samples = []
        outliers: set[str] = set()
        tasks: dict[TrafficKey, set[str]] = {}
        for instance in list(self._instances.values()):
            counted, sampled = await instance.read_traffic(self._unusable)
            increases += counted
            samples += sampled
            for process in instance.processes[-1:]:
                outliers.update(process.avoidance.task_ids())
                for key, task_id in process.refusing_tasks():
                    tasks.setdefault(key, set()).add(task_id)
        reported, self._refusing = self._refusing, {key: tuple(sorted(ids)) for key, ids in tasks.items()}
        routes = tuple(counters.report(increases, self._refusing, reported))
        return RouterTraffic(routes, tuple(samples), outliers=tuple(sorted(outliers)))

    async def _end_streams(self, state: RouterState) -> None:
        if self._failures:  # the clients could reconnect to the same tasks
            return
        self._ending = self._former_servers.update(state, self._busy_tasks())
        for instance in list(self._instances.values()) if self._ending else ():
            await instance.end_streams(self._ending)

    def _busy_tasks(self) -> set[str]:
        processes = (process for instance in self._instances.values() for process in instance.processes)
        return {task_id for process in processes for task_id in process.busy_tasks()}

    def _new_ack(self, state: RouterState) -> RouterAck:
        instances = self._instances.values()
        errors = [RouteError("", message) for message in self._failures.values()]
        errors += (error for instance in instances for error in instance.errors)
        if not all(process.can_hold for instance in instances for process in instance.processes):
            errors.append(RouteError(HOLD_ERROR, "its HAProxy lacks Lua"))
        busy = self._busy_tasks().difference(_servers_of(state))
        version = self._ack.version if self._failures else state.version
        return RouterAck(version, tuple(dict.fromkeys(errors)), tuple(sorted(busy)))


def _servers_of(state: RouterState) -> Iterator[str]:
    """Yield the ids of the tasks that get requests, if only for assets."""
    for service in state.services:
        fallbacks = service.fallback.servers if service.fallback is not None else ()
        yield from (server.task_id for server in (*service.servers, *fallbacks))
