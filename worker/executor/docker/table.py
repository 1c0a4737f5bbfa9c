"""Keeps a table of this node's containers.

The table is filled from the engine's list of containers and updated from the engine's events. The engine drops events
for subscribers that read too slowly. So the table is also compared with the list regularly.
"""

import asyncio
import random
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import psutil

from core.clock import SECOND
from core.faults import keep_running
from core.logs import logger
from worker.engine.calls import Engine, EngineError
from worker.executor.containers import Container
from worker.executor.docker.health import Health, health_of_state, health_of_status, parse_health
from worker.executor.docker.sidecars import unnamed_volumes
from worker.executor.labels import CLUSTER_LABEL, NODE_LABEL, TASK_LABEL
from worker.task_errors import TaskError, TemporaryError

RECONNECT_DELAY = 0.5
COMPARE_PERIOD = 60.0
"""Average time in seconds between two comparisons with the engine's list."""
COMPARE_PAUSE = 2.0
"""Shortest time in seconds between two comparisons."""
LATE = 0.1
"""An event is late if it arrives more than this number of seconds after it happened. The engine drops events if a
subscriber reads nothing for 0.1 s while 1,024 events wait."""
OVERLAP = 2
"""The event stream begins this number of seconds in the past, so that no event is missed before the stream is open."""

log = logger("worker.docker")


@dataclass(slots=True)
class DockerContainer(Container):
    unnamed_volumes: Sequence[str] = ()
    """Those of its main container, if it is a sidecar."""


class ContainerTable:
    """Finds the container of a task among the containers whose labels name this cluster and this node.

    `on_change` is called when the connection to the engine is lost or restored.
    """

    def __init__(self, engine: Engine, cluster_id: str, node_id: str) -> None:
        self.on_change: Callable[[], None] = lambda: None
        self._engine = engine
        self._labels = {CLUSTER_LABEL: cluster_id, NODE_LABEL: node_id}
        self._by_task: dict[str, DockerContainer] = {}
        self._connected = asyncio.Event()
        self._late = asyncio.Event()
        """Set when an event arrived late or damaged, because the engine may have dropped other events."""
        self._stops: dict[str, asyncio.Task[None]] = {}
        """Container id -> the asyncio task that stops the container."""
        self._early_checks: dict[str, asyncio.Task[None]] = {}
        """Container id -> the asyncio task that runs its early health checks."""

    async def find(self, task_id: str) -> Container | None:
        """Return the task's container, or None if it does not exist. Wait until the engine is connected."""
        await self._connected.wait()
        return self._by_task.get(task_id)

    def known(self) -> Collection[str]:
        """Return the ids of the tasks that have a container. Raises TemporaryError if the engine does not answer."""
        if not self._connected.is_set():
            raise TemporaryError("the engine does not answer")
        return list(self._by_task)

    def add(self, task_id: str, container_id: str, labels: Mapping[str, str] | None = None) -> None:
        self._by_task[task_id] = DockerContainer(container_id, unnamed_volumes=unnamed_volumes(labels))

    async def adopt(self, task_id: str, name: str) -> None:
        """Add the existing container `name` for the task. Raises TaskError if its labels name another task."""
        details = await self._engine.inspect(name)
        labels = details["Config"]["Labels"] or {}
        if any(labels.get(key) != value for key, value in (self._labels | {TASK_LABEL: task_id}).items()):
            raise TaskError(f"another container has the name {name}; remove or rename it")
        self.add(task_id, details["Id"], labels)
        self._by_task[task_id].started = details["State"]["Status"] != "created"

    def forget(self, task_id: str) -> None:
        container = self._by_task.pop(task_id, None)
        if container is not None:
            container.end(None)

    async def follow(self) -> None:
        """Keep the table up to date until cancelled."""
        try:
            while True:
                reason = "its event stream ended"
                try:
                    await self._follow()
                except (TaskError, TemporaryError) as error:
                    reason = str(error)
                except Exception:
                    log.exception("cannot follow the engine's events; retrying")
                if self._connected.is_set():
                    log.warning("lost the connection to the engine; tasks stay as they are", reason=reason)
                    self._connected.clear()
                    self.on_change()
                await asyncio.sleep(RECONNECT_DELAY)
        finally:
            for job in (*self._stops.values(), *self._early_checks.values()):
                job.cancel()

    async def _follow(self) -> None:
        async with self._engine.events(self._labels, since=int(time.time()) - OVERLAP) as events:
            await self._compare(adopt=True)
            self._connected.set()
            self.on_change()
            comparing = asyncio.create_task(keep_running("the listing of containers", self._compare_regularly))
            try:
                async for event in events:
                    self._handle(event)
            finally:
                comparing.cancel()

    async def _compare_regularly(self) -> None:
        """Compare the table with the engine's list every `COMPARE_PERIOD`, and soon after a late event."""
        while True:
            await asyncio.sleep(COMPARE_PAUSE)
            try:
                async with asyncio.timeout(COMPARE_PERIOD * random.uniform(0.8, 1.2)):
                    await self._late.wait()
            except TimeoutError:
                pass  # the regular comparison is due
            self._late.clear()
            try:
                await self._compare()
            except (TaskError, TemporaryError) as error:
                log.info("cannot compare with the engine's list; retrying", reason=str(error))
            except Exception:
                log.exception("cannot compare with the engine's list; retrying")

    async def _compare(self, adopt: bool = False) -> None:
        """Update the table from the engine's list. With `adopt`, add containers that are missing in the table."""
        # The list may lack containers that are created during the request. They must stay in the table.
        before = dict(self._by_task)
        listed = {entry["Id"]: entry for entry in await self._engine.list(self._labels)}
        for task_id, container in before.items():
            if container.id not in listed and self._by_task.get(task_id) is container:
                self.forget(task_id)
        if adopt:
            for container in before.values():  # an engine closes its event stream before it stops the containers
                has_exited = container.id in listed and listed[container.id]["State"] == "exited"
                container.was_signalled |= has_exited and not container.ended.done()
            for entry in listed.values():
                if (task_id := task_of(entry)) and task_id not in self._by_task:
                    self.add(task_id, entry["Id"], entry["Labels"])
        for container in list(self._by_task.values()):
            if container.id not in listed:
                continue
            try:
                await self._update(container, listed[container.id])
            except EngineError as error:
                log.warning("the engine cannot inspect a container", container=container.id, error=str(error))
                container.started = True
                if listed[container.id]["State"] != "running":
                    container.end(None)

    async def _update(self, container: Container, entry: Mapping[str, Any]) -> None:
        """Update `container` from its entry in the engine's list."""
        match entry["State"]:
            case "created":
                return
            case "exited" | "dead":
                if not container.ended.done():
                    state = (await self._engine.inspect(container.id))["State"]
                    container.ended_with_host = _started_before_host(state["StartedAt"])
                    container.end(state["ExitCode"])
            case "running":
                record_health(container, await self._health(entry))
                self._stop_if_ended(container)
        container.started = True

    async def _health(self, entry: Mapping[str, Any]) -> Health:
        """Return the health of a listed container. After a pause, the list says `unhealthy` without a failed check."""
        health = health_of_status(entry["Status"])
        if health is not Health.UNHEALTHY:
            return health
        details = await self._engine.inspect(entry["Id"])
        return health_of_state(details["State"], details["Config"].get("Healthcheck"))

    def _handle(self, event: Mapping[str, Any]) -> None:
        if not event:
            self._late.set()
            return
        if time.time_ns() - event["timeNano"] > LATE * SECOND:
            self._late.set()
        attributes = event["Actor"]["Attributes"]
        task_id = attributes.get(TASK_LABEL, "")
        container = self._by_task.get(task_id)
        if container is None or container.id != event["Actor"]["ID"]:
            return
        action, _, health = event["Action"].partition(": ")
        match action:
            case "start":
                self._stop_if_ended(container)
            case "kill":
                container.was_signalled = True
            case "die":
                container.end(int(attributes["exitCode"]))
            case "health_status":
                record_health(container, parse_health(health))
            case "destroy":
                self.forget(task_id)

    def _stop_if_ended(self, container: Container) -> None:
        """Stop a container that was started by hand after its task had ended."""
        if container.may_run or container.id in self._stops:
            return
        self._stops[container.id] = asyncio.create_task(self._stop(container))
        self._stops[container.id].add_done_callback(lambda _: self._stops.pop(container.id))

    async def _stop(self, container: Container) -> None:
        # After a reconnect, old start events are read again, so the container may have stopped already.
        try:
            if (await self._engine.inspect(container.id))["State"]["Running"]:
                log.warning(
                    "stopping a container that was started by hand after its task ended", container=container.id
                )
                await self._engine.stop(container.id)
        except (TaskError, TemporaryError) as error:
            log.warning("cannot stop a container; retrying", container=container.id, error=str(error))


def record_health(container: Container, health: Health) -> None:
    if health is not Health.STARTING:
        container.record_health(health is Health.HEALTHY)


def _started_before_host(time: str) -> bool:
    """Return whether the host has started after `time`, which is in the engine's format."""
    return datetime.fromisoformat(time).timestamp() < psutil.Process(1).create_time()


def task_of(entry: Mapping[str, Any]) -> str:
    """Return the id of the task of a container in the engine's list; empty if it lacks the task's label or name.

    The labels are not enough, because `docker commit` copies them to an image, and all containers of this image get
    them.
    """
    task_id: str = (entry["Labels"] or {}).get(TASK_LABEL, "")
    return task_id if any(name.endswith(f".{task_id}") for name in entry["Names"] or ()) else ""
