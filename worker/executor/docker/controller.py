"""Runs one task as a container."""

import asyncio
import dataclasses
import time
from asyncio import FIRST_COMPLETED
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractContextManager, aclosing, asynccontextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

from core.clock import SECOND
from core.defaults import grace_period
from core.errors import FailedPrecondition
from core.images import engine_name
from core.logs import logger
from core.model import ContainerStatus, Hook, LogLine, LogOptions, RunOptions, Task
from core.routes import is_router
from core.units import format_duration
from worker.engine.calls import Engine, EngineError
from worker.executor import NoVolumeGuard, ProjectMounts, VolumeGuard
from worker.executor.docker import logs
from worker.executor.docker.config import (
    SEVERAL_NETWORKS_API,
    VOLUME_SUBPATH_API,
    container_config,
    endpoint_config,
    ignored_options,
    published_ports,
)
from worker.executor.docker.containers import Container, ContainerGone, Containers
from worker.executor.docker.files import TaskFiles
from worker.executor.docker.health import health_of_state, why_unhealthy
from worker.executor.docker.hooks import HookError, Hooks
from worker.executor.docker.images import Images, ignore_error
from worker.executor.docker.pull_policy import PullPolicy, may_pull
from worker.executor.docker.run_options import is_about_tuning
from worker.executor.docker.sockets import SocketMounts, has_binds
from worker.executor.docker.swarm_writers import SwarmWriters
from worker.executor.docker.templates import Templates
from worker.machine import Observed
from worker.network import Attachment, Networks
from worker.network.default_route import corrections, run_inside
from worker.router import container as router
from worker.router.proxy import Proxy
from worker.task_errors import ExitError, TaskError, TemporaryError, UnhealthyError

_NOT_FOUND = 404
_CONFLICT = 409
_EXIT_EVENT_TIMEOUT = 5.0
"""Seconds to wait, after a stop, for the engine's event with the exit code."""
_NO_IMAGE = ("no such image", "does not match the specified platform", "does not provide the specified platform")
"""Parts of the engine's errors if it lacks the image, or has it only for another platform."""
_HOST_RESTARTED = "its host lost power or was restarted"

log = logger("worker.docker")


class _NoImage(EngineError):
    """The image is not on this node."""


@dataclasses.dataclass(frozen=True, slots=True)
class Shared:
    engine: Engine
    containers: Containers
    images: Images
    files: TaskFiles
    networks: Networks
    slots: asyncio.Semaphore
    """Limits how many containers are created, started or removed at the same time."""
    cluster_id: str
    node_id: str
    volume_guard: VolumeGuard = dataclasses.field(default_factory=NoVolumeGuard)
    sockets: SocketMounts | None = None
    project: ProjectMounts | None = None
    hooks: Hooks | None = None
    proxy: Proxy | None = None
    pull_policy: PullPolicy = dataclasses.field(default_factory=PullPolicy)


class DockerController:
    def __init__(self, shared: Shared, task: Task) -> None:
        self._shared = shared
        self._task = task
        self._templates = Templates(shared.engine, task)
        self._swarm_writers = SwarmWriters(shared.engine)
        self._image = engine_name(task.spec.container.image)
        self._options = task.spec.container.run_options or RunOptions()
        self._attachments: tuple[Attachment, ...] = ()
        self._observed = Observed()
        self._change: asyncio.Task[None] | None = None
        """The latest asyncio task that creates or starts the container."""
        self._started = asyncio.Event()

    @property
    def observed(self) -> Observed:
        return self._observed

    async def prepare(self) -> None:
        if await self._find() is not None:
            return
        self._attachments = await self._shared.networks.attachments(self._task)
        spec = self._task.spec.container
        if self._shared.pull_policy.is_due(spec, time.monotonic_ns()):
            try:
                await self._pull()
            except TaskError as error:  # tasks must still start while the registry is down
                log.warning("cannot refresh an image", image=spec.image, error=str(error.__cause__))
        async with self._files():
            try:
                await self._create_on_volumes()
            except _NoImage:
                if not may_pull(spec):
                    raise TaskError(f"image {spec.image} is not on this node, and the pull policy is never") from None
                await self._pull()
                await self._create_on_volumes()

    async def start(self) -> None:
        container = await self._find()
        started = container is not None and container.started
        if not started:
            self._attachments = await self._shared.networks.attachments(self._task)
        async with nullcontext() if started else self._files():
            await (self._run_change(self._start) if started else self._start_on_volumes())
        container = await self._running()
        if is_router(self._task):
            await self._wait_for_routes(container)
        if self._options.post_start:
            await self._post_start(container)
        await asyncio.wait((container.healthy, container.unhealthy, container.ended), return_when=FIRST_COMPLETED)
        await self._check(container)

    async def wait(self) -> None:
        container = await self._running()
        with await self._sockets_checked(container):
            await asyncio.wait((container.unhealthy, container.ended), return_when=FIRST_COMPLETED)
        await self._check(container)

    async def shutdown(self) -> None:
        await self._wait_for_change()
        container = await self._find()
        if container is not None:
            if container.started and not container.ended.done():
                await self._pre_stop(container)
                if is_router(self._task) and self._shared.proxy is not None:
                    await self._shared.proxy.before_stop(self._task.id)
                await self._stop(container)
            # Set this only after `_stop`. Otherwise, `Containers` would also stop the container.
            container.stopped = True
            if container.started and container.ended.done() and (code := container.ended.result()) is not None:
                self._record_exit(container, code)
        await self._remove_files()

    async def remove(self) -> None:
        await self._wait_for_change()
        container = await self._find()
        if container is not None:
            await self._remove(container)
        if self._shared.hooks is not None and (self._options.post_start or self._options.pre_stop):
            self._shared.hooks.forget(self._task.id)
        await self._remove_files()

    async def logs(self, options: LogOptions) -> AsyncGenerator[Sequence[LogLine], None]:
        container = await self._find()
        if options.follow and not (container is not None and container.started):
            await self._started.wait()
            container = await self._find()
        if container is None:
            return
        has_terminal = self._task.spec.container.tty
        async with (
            self._shared.engine.logs(container.id, logs.parameters(options)) as chunks,
            aclosing(logs.entries(chunks, has_terminal=has_terminal, details=options.details)) as entries,
        ):
            ids = (self._task.service_id, self._shared.node_id, self._task.id)
            async for batch in entries:
                yield [LogLine._make(ids + entry) for entry in batch]

    async def _pull(self) -> None:
        spec = self._task.spec.container
        self._image = await self._shared.images.pull(spec.image, spec.registry_auth, self._options.platform)
        self._shared.pull_policy.record(spec, time.monotonic_ns())

    def _proxy(self) -> Proxy:
        if self._shared.proxy is None:
            raise TaskError("this executor cannot run a router")
        return self._shared.proxy

    async def _wait_for_routes(self, container: Container) -> None:
        """Wait until a router serves the current routes, or has ended. If it cannot serve them, stop the container."""
        serving = asyncio.create_task(self._proxy().serving(self._task.id))
        try:
            await asyncio.wait((serving, container.ended), return_when=FIRST_COMPLETED)
            if serving.done():
                serving.result()
        except TaskError:
            await self.shutdown()
            raise
        finally:
            serving.cancel()

    async def _post_start(self, container: Container) -> None:
        """Run the hooks to their end, or until the container is unhealthy. If one fails, stop the container."""
        running = asyncio.create_task(self._run_hooks(container, "post_start", self._options.post_start))
        try:
            await asyncio.wait((running, container.unhealthy), return_when=FIRST_COMPLETED)
            if running.done():
                running.result()
        except HookError as error:
            await asyncio.wait([container.ended], timeout=_EXIT_EVENT_TIMEOUT if error.was_interrupted else 0)
            if not (container.ended.done() and container.ended.result()):  # else the container's failure is the cause
                await self.shutdown()
                raise
        finally:
            running.cancel()

    async def _pre_stop(self, container: Container) -> None:
        """Run the hooks for at most the grace period. A failure does not prevent the stop."""
        if not self._options.pre_stop:
            return
        limit = grace_period(self._task.spec.container)
        try:
            async with asyncio.timeout(limit / SECOND):
                await self._run_hooks(container, "pre_stop", self._options.pre_stop)
        except (HookError, TimeoutError) as error:
            reason = str(error) or f"the pre_stop hook did not end within the grace period of {format_duration(limit)}"
            log.warning("a pre_stop hook has failed; stopping the container", task=self._task.id)
            self._observed = dataclasses.replace(self._observed, reason=reason)

    async def _run_hooks(self, container: Container, stage: str, hooks: Sequence[Hook]) -> None:
        if self._shared.hooks is None:
            raise HookError(f"this executor cannot run the {stage} hook")
        binds = self._shared.files.binds(self._task)[: len(self._task.spec.container.secrets)]
        await self._shared.hooks.run(
            self._task.id, container.id, stage, hooks, [Path(bind["Source"]) for bind in binds]
        )

    @asynccontextmanager
    async def _files(self) -> AsyncIterator[None]:
        """Provide the secrets and configs, or a router's files. Remove all files if the block raises TaskError."""
        shared = self._shared
        try:
            if is_router(self._task):
                uid, gid = await shared.engine.container_root()
                await shared.files.provide_folder(self._task.id, router.FOLDER_SIZE, router.FOLDER_FILES)
                await self._proxy().prepare(self._task.id, (uid + router.USER, gid + router.USER))
            async with shared.files.provided(self._task, self._templates.payload, shared.engine.container_root):
                yield
        except TaskError:
            await self._remove_files()
            raise

    async def _remove_files(self) -> None:
        await self._shared.files.remove(self._task.id)
        if self._shared.project is not None:
            await self._shared.project.release(self._task)

    def _project(self) -> ProjectMounts | None:
        """Return None unless the task mounts a path of a project."""
        return self._shared.project if any(mount.project_path for mount in self._task.spec.container.mounts) else None

    async def _running(self) -> Container:
        container = await self._find()
        if container is None or not container.started:
            raise ContainerGone
        return container

    async def _sockets_checked(self, container: Container) -> AbstractContextManager[None]:
        """Return `SocketMounts.checked` for a running container."""
        if self._shared.sockets is not None and has_binds(self._task) and not container.ended.done():
            with suppress(EngineError):  # the container was removed
                mounts = (await self._shared.engine.inspect(container.id))["Mounts"]
                return self._shared.sockets.checked(self._task, [mount["Source"] for mount in mounts])
        return nullcontext()

    async def _check(self, container: Container) -> None:
        """Raise an error if the started container was removed, has failed or is unhealthy."""
        if container.ended.done():
            await self._remove_files()
            code = container.ended.result()
            if code is None:
                raise ContainerGone
            self._record_exit(container, code)
            if code:
                raise ExitError(code, await self._cause(container))
            if container.ended_with_host and self._task.job_iteration is None:
                self._observed = dataclasses.replace(self._observed, reason=_HOST_RESTARTED)
        elif container.unhealthy.done():
            raise UnhealthyError(why_unhealthy((await self._shared.engine.inspect(container.id))["State"]))

    async def _find(self) -> Container | None:
        return await self._shared.containers.find(self._task.id)

    async def _run_change(self, change: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run `change` to its end, even if this call is cancelled, because the engine finishes the request anyway."""
        await self._wait_for_change()
        async with self._shared.slots:
            self._change = asyncio.create_task(change())
            self._change.add_done_callback(ignore_error)
            await asyncio.shield(self._change)

    async def _wait_for_change(self) -> None:
        if self._change is not None and not self._change.done():
            await asyncio.wait([self._change])

    async def _create_on_volumes(self) -> None:
        await self._shared.volume_guard.before_create(self._task)
        task, engine = await self._templates.task(), self._shared.engine
        if project := self._project():
            mounts_subpaths = await engine.api_version() >= VOLUME_SUBPATH_API
            task = await project.before_create(task, await engine.container_root(), mounts_subpaths)
        await self._run_change(lambda: self._create(task))

    async def _start_on_volumes(self) -> None:
        await self._swarm_writers.wait()
        release = await self._shared.volume_guard.before_start(self._task)
        try:
            await self._swarm_writers.check(await self._templates.task())
            if (project := self._project()) and (container := await self._find()):
                user = (await self._shared.engine.inspect(container.id))["Config"]["User"]
                await project.before_start(self._task, await self._shared.engine.container_root(), user)
            await self._run_change(self._start)
        finally:
            if self._change is None or self._change.done():
                release()
            else:  # this call was cancelled, but the engine still starts the container
                self._change.add_done_callback(lambda _: release())

    async def _create(self, task: Task) -> None:
        shared, engine = self._shared, self._shared.engine
        version = await engine.api_version()
        if shared.sockets is not None:
            task = await shared.sockets.replace(task)
        if is_router(task):
            task = router.with_haproxy(task, shared.files.mount_point(task.id))
        config = container_config(task, shared.cluster_id, shared.node_id, version, self._attachments)
        config["Image"] = self._image
        config["HostConfig"]["Mounts"] = [*config["HostConfig"].get("Mounts", ()), *shared.files.binds(task)]
        try:
            container_id, warnings = await engine.create(task.name, config, self._options.platform)
        except EngineError as error:
            if error.status == _CONFLICT:
                await shared.containers.adopt(task.id, task.name)
                return
            if any(part in str(error).lower() for part in _NO_IMAGE):
                raise _NoImage(error.status, str(error)) from error
            raise
        tolerated = [text for text in warnings if is_about_tuning(text, self._options)]
        if tolerated:
            log.warning("this node does not support all options of a service", task=task.id, warnings=tolerated)
        if ignored := ignored_options(config, (text for text in warnings if text not in tolerated)):
            await engine.remove(container_id)
            raise TaskError(f"this node does not support all options of the service: {ignored}")
        shared.containers.add(task.id, container_id)

    async def _start(self) -> None:
        container = await self._find()
        if container is None:
            raise ContainerGone
        try:
            if not container.started:  # the container may have been started before the daemon restarted
                await self._start_created(container)
            details = await self._shared.engine.inspect(container.id)
        except EngineError as error:
            if "no such container" in str(error).lower():
                raise ContainerGone from error
            raise
        await self._correct_routes(container, details["State"]["Pid"])
        self._started.set()
        self._record_running(details)
        container.record_health(health_of_state(details["State"]))

    async def _correct_routes(self, container: Container, pid: int) -> None:
        if pid and (commands := corrections(self._attachments)):
            try:
                await asyncio.to_thread(run_inside, pid, commands)
            except FailedPrecondition as error:
                if (await self._state(container)).get("Running"):
                    raise TaskError(f"cannot set the container's default route: {error.message}") from error

    async def _start_created(self, container: Container) -> None:
        try:
            await self._connect_networks(container)
            await self._shared.engine.start(container.id)
        except EngineError as error:
            if state := await self._state(container):
                self._record_exit(container, state["ExitCode"])
            raise EngineError(error.status, f"starting container failed: {self._explained(error)}") from error
        container.started = True

    def _explained(self, error: EngineError) -> str:
        for attachment in self._attachments:
            if f"network {attachment.network} not found" in str(error):
                return f"the engine's network {attachment.network} was removed, but not by pyswarm"
        return str(error)

    async def _connect_networks(self, container: Container) -> None:
        """Old engines create a container with only one network. So connect the other networks now."""
        engine = self._shared.engine
        if len(self._attachments) < 2 or await engine.api_version() >= SEVERAL_NETWORKS_API:
            return
        connected = (await engine.inspect(container.id))["NetworkSettings"]["Networks"]
        for attachment in self._attachments:
            if attachment.network not in connected:
                await engine.connect(attachment.network, container.id, endpoint_config(attachment))

    async def _stop(self, container: Container) -> None:
        try:
            await self._shared.engine.stop(container.id)
        except EngineError as error:
            if error.status == _NOT_FOUND:
                return
            raise TemporaryError(f"cannot stop the container: {error}") from error
        try:
            async with asyncio.timeout(_EXIT_EVENT_TIMEOUT):
                await asyncio.shield(container.ended)
        except TimeoutError:
            log.warning("the engine did not report the exit code", task=self._task.id)

    async def _remove(self, container: Container) -> None:
        try:
            async with self._shared.slots:
                await self._shared.engine.remove(container.id)
        except EngineError as error:
            if error.status != _NOT_FOUND:
                raise TemporaryError(f"cannot remove the container: {error}") from error
        self._shared.containers.forget(self._task.id)

    def _record_running(self, details: Mapping[str, Any]) -> None:
        networks = details["NetworkSettings"]["Networks"] or {}
        address = next((network["IPAddress"] for network in networks.values() if network["IPAddress"]), "")
        container = ContainerStatus(container_id=details["Id"], pid=details["State"]["Pid"], address=address)
        self._observed = Observed(container, published_ports(self._task, details["NetworkSettings"]["Ports"]))

    def _record_exit(self, container: Container, code: int) -> None:
        status = self._observed.container or ContainerStatus(container_id=container.id)
        ended = dataclasses.replace(status, pid=0, exit_code=code)
        self._observed = dataclasses.replace(self._observed, container=ended)

    async def _cause(self, container: Container) -> str:
        """Return the reason for a failure, if it is known."""
        if container.ended_with_host:
            return _HOST_RESTARTED
        state = await self._state(container)
        if not state:
            return ""
        return "it used more memory than its limit (OOM)" if state["OOMKilled"] else str(state["Error"])

    async def _state(self, container: Container) -> Mapping[str, Any]:
        """Return the container's inspected State; empty if it cannot be read."""
        try:
            state: Mapping[str, Any] = (await self._shared.engine.inspect(container.id))["State"]
        except (EngineError, TemporaryError) as error:
            log.info("cannot read why a container ended", task=self._task.id, error=str(error))
            return {}
        return state
