"""Runs one task as a container."""

import asyncio
import dataclasses
import time
from asyncio import FIRST_COMPLETED
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Collection, Coroutine, Sequence
from contextlib import AbstractContextManager, ExitStack, aclosing, asynccontextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any

from core.clock import SECOND
from core.docker.images import engine_name
from core.faults import keep_running
from core.linux.kernel_log import was_killed_within_limit
from core.logs import logger
from core.model import ContainerStatus, Hook, LogBlock, LogOptions, Readiness, RunOptions, StatusCode, Task, TaskState
from core.settings import kills
from core.settings.defaults import grace_period
from core.settings.one_offs import is_one_off
from core.settings.routes import is_router
from core.settings.service import settings_of
from core.settings.sidecars import IPC
from core.settings.stops import INTERRUPTED
from core.units import format_duration
from worker.executor import NoVolumeGuard, ProjectMounts, VolumeGuard, open_requests
from worker.executor.backend import Backend
from worker.executor.containers import (
    OUT_OF_MEMORY,
    PROBABLY_OUT_OF_MEMORY,
    Container,
    ContainerGone,
    MainContainer,
    NewContainer,
    NoImage,
    Removed,
    StartError,
)
from worker.executor.files import TaskFiles
from worker.executor.hooks import HookError, Hooks
from worker.executor.image_files import ImageFiles
from worker.executor.machine import Observed, is_final
from worker.executor.oom_scores import set_oom_scores
from worker.executor.pull_policy import PullPolicy, may_pull
from worker.executor.pulls import Pulls, ignore_error
from worker.executor.readiness import ReadinessCheck
from worker.executor.sharing import as_sidecar, has_volumes, with_hostname, with_shareable_ipc
from worker.executor.signals import handles_stop, repeating_discarded_stop
from worker.executor.smoke_tests import last_output
from worker.executor.sockets import SocketMounts, has_binds
from worker.executor.start_writes import IsConverting, finish_conversion, reporting_writes
from worker.executor.templates import Templates
from worker.executor.unnamed_volumes import UnnamedVolumes
from worker.executor.user_ids import user_id_of
from worker.network import Attachment, Networks
from worker.router import container as router
from worker.router.proxy import Proxy
from worker.router.supervision import supervise
from worker.task_errors import ExitError, HostMemoryError, OutOfMemoryError, TaskError, TemporaryError, UnhealthyError
from worker.volumes.first_copies import FirstCopies

_END_TIMEOUT = 5.0
"""Seconds to wait for the end of a container after its hook was killed."""
_SLOT_SECONDS = 30.0
"""How long a call counts for `Shared.slots`. A longer one may wait for a file server, and must not block others."""
_FAILING_CHECK = "its health check fails"
_HOST_RESTARTED = "its host lost power or was restarted"
_CODES_OF_CAUSES = {_HOST_RESTARTED: StatusCode.HOST_RESTARTED, PROBABLY_OUT_OF_MEMORY: StatusCode.OUT_OF_MEMORY}

log = logger("worker.executor")


type PortRefusal = Callable[[Task], Awaitable[str]]
"""Returns why a task must not take its ports in mode host; empty if it may."""


@dataclasses.dataclass(frozen=True, slots=True)
class Shared:
    backend: Backend
    pulls: Pulls
    files: TaskFiles
    networks: Networks
    slots: asyncio.Semaphore
    """Limits how many containers are created, started or removed at the same time."""
    node_id: str
    image_files: ImageFiles
    volume_guard: VolumeGuard = dataclasses.field(default_factory=NoVolumeGuard)
    sockets: SocketMounts | None = None
    project: ProjectMounts | None = None
    hooks: Hooks | None = None
    proxy: Proxy | None = None
    first_copies: FirstCopies | None = None
    unnamed: UnnamedVolumes | None = None
    port_refusal: PortRefusal | None = None
    pull_policy: PullPolicy = dataclasses.field(default_factory=PullPolicy)


@asynccontextmanager
async def _slot(slots: asyncio.Semaphore) -> AsyncIterator[None]:
    """Hold a slot during the block, but for at most _SLOT_SECONDS."""
    with ExitStack() as held:
        await slots.acquire()
        held.callback(slots.release)
        timer = asyncio.get_running_loop().call_later(_SLOT_SECONDS, held.close)
        held.callback(timer.cancel)
        yield


class ContainerController:
    def __init__(self, shared: Shared, task: Task) -> None:
        self._shared = shared
        self._task = task
        self._templates = Templates(shared.backend.describe, task)
        self._containers = shared.backend.containers
        self._other_writers = self._containers.other_writers()
        self._image = engine_name(task.spec.container.image)
        self._options = task.spec.container.run_options or RunOptions()
        self._attachments: tuple[Attachment, ...] = ()
        self._observed = Observed()
        self._change: asyncio.Task[None] | None = None
        """The latest asyncio task that creates or starts the container."""
        self._started = asyncio.Event()
        self._shared_parts: Collection[str] = ()
        self._has_health_check = False
        self._killed_after = 0
        self._handles_stop = False
        self._was_interrupted = False
        self._was_stopped = False
        self._may_recreate = task.status.state < TaskState.STARTING and not is_one_off(task)
        """Whether no container of the task can have run, and no client has attached to one."""
        self._must_recreate = False
        self.on_readiness: Callable[[Readiness], None] = lambda readiness: None
        self.on_health: Callable[[str], None] = lambda error: None
        self.on_write: Callable[[bool], None] = lambda is_converting: None
        self._is_member = settings_of(task.spec).quorum > 0
        if not is_final(task.status.state):
            shared.image_files.register(task, self._templates.task)
        if shared.unnamed is not None:
            shared.unnamed.register(task)

    @property
    def observed(self) -> Observed:
        return self._observed

    async def prepare(self) -> None:
        try:
            if await self._find() is None:
                await self._prepare()
        except Removed:
            if not self._may_recreate:  # else `start` creates the container
                raise
        if self._task.spec.container.mounts:
            await self._run_change(self._compare_image_files)
        if is_one_off(self._task) and (container := await self._find()):  # its client attaches before the start
            self._observed = Observed(ContainerStatus(container_id=container.id))

    async def _prepare(self) -> None:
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
            except NoImage:
                if not may_pull(spec):
                    raise TaskError(f"image {spec.image} is not on this node, and the pull policy is never") from None
                await self._pull()
                await self._create_on_volumes()

    async def start(self) -> None:
        container = await self._find()
        if container is not None and container.started:
            await self._run_change(self._start)
        else:
            await self._start_prepared(container)
        container = await self._running()
        if is_router(self._task):
            await self._wait_for_routes(container)
        unnamed = await self._shared.unnamed.folders_of(self._task, container) if self._shared.unnamed else {}
        status, volumes = self._observed.container, self._shared.backend.volumes
        async with reporting_writes(
            self._task, status, volumes, self.on_write, list(unnamed.values())
        ) as is_converting:
            with self._volumes_watched(container):
                await self._until_serving(container, is_converting)
        await self._find_hidden_files()
        await self._check(container)

    async def _start_prepared(self, container: Container | None) -> None:
        """Start the container. Create it again if it was removed, since a prune takes all that have not started."""
        if self._may_recreate and (container is None or self._must_recreate):
            await self._recreate()
        self._attachments = await self._shared.networks.attachments(self._task)
        if self._shared.port_refusal and (refusal := await self._shared.port_refusal(self._task)):
            raise TaskError(refusal)
        try:
            async with self._files():
                await self._start_on_volumes()
        except Removed as error:
            if not self._may_recreate:
                raise
            self._must_recreate = True
            raise TemporaryError(f"{error}; creating it again") from error

    async def _recreate(self) -> None:
        log.info("creating a container again, after a removal before its start", task=self._task.id)
        await self._remove_container()
        if self._shared.unnamed is not None:
            self._shared.unnamed.register(self._task)
        self._must_recreate = False
        await self.prepare()

    async def _until_serving(self, container: Container, is_converting: IsConverting) -> None:
        if self._options.post_start:
            await self._post_start(container)
        are_hooks_cut_off = bool(self._options.post_start) and container.unhealthy.done()
        await self._while_healthy(container, container.healthy, container.ended)
        if not are_hooks_cut_off:
            await finish_conversion(container, is_converting)
        if (check := self._readiness_check()) is not None:
            await self._wait_until_ready(container, check)

    async def started(self) -> None:
        await self._started.wait()

    def set_stop_reason(self, reason: str) -> None:
        self._task = dataclasses.replace(self._task, stop_reason=reason)
        if self._shared.unnamed is not None:
            self._shared.unnamed.update(self._task)

    def mark_proved(self) -> None:
        self._task = dataclasses.replace(self._task, is_unproved=False)
        set_oom_scores(self._task, self._observed.container)

    def share(self, parts: Collection[str]) -> None:
        self._shared_parts = parts

    async def wait(self) -> None:
        container = await self._running()
        if self._observed.container is None and not container.ended.done():  # an earlier daemon has started it
            status = self._task.status
            self._observed = Observed(status.container, status.ports, readiness=status.readiness)
            set_oom_scores(self._task, status.container)
        if is_router(self._task) and (router := self._observed.container) is not None:
            await self._check(container, await supervise(self._proxy(), self._task.id, router, container.ended))
        if (test := settings_of(self._task.spec).smoke_test) is not None:
            await self._wait_for_test(container, test.timeout)
        check = self._readiness_check()
        watching = asyncio.create_task(keep_running("the watch of a task's ports", partial(self._watch_ports, check)))
        try:
            with await self._sockets_checked(container), self._volumes_watched(container):
                await self._while_healthy(container, container.ended)
        finally:
            watching.cancel()
        await self._check(container)

    async def _wait_for_test(self, container: Container, timeout: int) -> None:
        """Wait for the end of a smoke test. Raise TaskError after `timeout` (ns)."""
        await asyncio.wait([container.ended], timeout=timeout / SECOND)
        if not container.ended.done():
            await self._keep_output()
            advice = "if it only needs more time, raise `timeout` in x-smoke-test"
            raise TaskError(f"it has not ended within {format_duration(timeout)}; {advice}")

    async def _keep_output(self) -> None:
        if settings_of(self._task.spec).smoke_test is not None:
            output = await last_output(self._task, self.logs, self._shared.files)
            self._observed = dataclasses.replace(self._observed, output=output)

    async def until_idle(self) -> None:
        container = await self._find()
        status = self._observed.container or self._task.status.container
        if container is not None and status is not None and not container.ended.done():
            await open_requests.until_idle(status.pid)

    async def shutdown(self) -> None:
        await self._wait_for_change()
        container = await self._find()
        if container is not None:
            if container.started and not container.ended.done():
                self._was_stopped = not container.unhealthy.done()
                await self._pre_stop(container)
                if is_router(self._task) and self._shared.proxy is not None:
                    await self._shared.proxy.before_stop(self._task.id)
                await self._stop(container)
            # Set this only after the stop. Otherwise, the backend would also stop the container.
            container.stopped = True
            if container.started and container.ended.done() and (code := container.ended.result()) is not None:
                self._record_exit(container, code)
        with suppress(TemporaryError):  # a full disk must not hold up the stop; the next start or `remove` tries again
            await self._keep_unnamed_data()
        await self._shared.image_files.after_end(self._task.id)
        if project := self._project():
            await project.after_end(self._task, await self._containers.root())
        await self._remove_files()

    async def remove(self) -> None:
        await self._remove_container()
        if self._shared.hooks is not None and (self._options.post_start or self._options.pre_stop):
            self._shared.hooks.forget(self._task.id)
        await self._remove_files()

    async def logs(self, options: LogOptions) -> AsyncGenerator[LogBlock]:
        container = await self._find()
        if options.follow and not (container is not None and container.started):
            await self._started.wait()
            container = await self._find()
        if container is None:
            return
        async with aclosing(self._containers.logs(container, self._task, options)) as blocks:
            async for block in blocks:
                yield block.with_ids(self._task.service_id, self._shared.node_id, self._task.id)

    async def _remove_container(self) -> None:
        await self._wait_for_change()
        await self._keep_unnamed_data()
        if await self._find() is not None:
            async with _slot(self._shared.slots):
                await self._containers.remove(self._task.id)

    async def _pull(self) -> None:
        spec = self._task.spec.container
        self._image = await self._shared.pulls.pull(spec.image, spec.registry_auth, self._options.platform)
        self._shared.pull_policy.record(spec, time.monotonic_ns())

    def _volumes_watched(self, container: Container) -> AbstractContextManager[None]:
        return self._shared.unnamed.watched(self._task, container) if self._shared.unnamed else nullcontext()

    async def _keep_unnamed_data(self) -> None:
        if self._shared.unnamed is not None:
            await self._shared.unnamed.after_end(self._task, await self._find(), self._was_stopped)

    async def _compare_image_files(self) -> None:
        if (container := await self._find()) is not None:
            await self._shared.image_files.compare(await self._templates.task(), container)

    async def _find_hidden_files(self) -> None:
        hidden = await self._shared.image_files.hidden(await self._templates.task())
        if hidden and self._observed.container is not None:
            status = dataclasses.replace(self._observed.container, hidden_files=hidden)
            self._observed = dataclasses.replace(self._observed, container=status)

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

    def _readiness_check(self) -> ReadinessCheck | None:
        ports, container = settings_of(self._task.spec).ready.ports, self._observed.container
        if ports is None or container is None or self._task.job_iteration is not None:
            return None
        return ReadinessCheck(self._task, container.pid, ports, self._has_health_check)

    async def _wait_until_ready(self, container: Container, check: ReadinessCheck) -> None:
        """Wait if the task must. Raise TaskError if it ends first, also with 0: it must not replace an old task."""
        if not check.holds_task:
            self._observed = dataclasses.replace(self._observed, readiness=await check.of_sockets())
            return None
        checking = asyncio.create_task(check.until_ready(self.on_readiness))
        try:
            await asyncio.wait((checking, container.ended), return_when=FIRST_COMPLETED)
            if checking.done():
                return checking.result()
        finally:
            checking.cancel()
            self._observed = dataclasses.replace(self._observed, readiness=check.latest)
        cause = f"it ended before it was ready on port {check.latest.port}"
        await self._check(container, cause)
        raise TaskError(self._observed.reason or f"{cause}, with exit code 0", self._observed.code)

    async def _watch_ports(self, check: ReadinessCheck | None) -> None:
        """Report what a running task's ports show, for the next tasks of its service and for the next plan."""

        def report(found: Readiness) -> None:
            self._observed = dataclasses.replace(self._observed, readiness=found)
            self.on_readiness(found)

        known = self._observed.readiness
        if check is not None and known is not None:
            age = (time.time_ns() - self._task.status.started_at) / SECOND if self._task.status.started_at else 0.0
            await check.watch(known, age, report)

    async def _while_healthy(self, container: Container, *ends: asyncio.Future[Any]) -> None:
        """Wait for the first of `ends`, or until the container is unhealthy. For a member, only report its health."""
        if not self._is_member:
            await asyncio.wait((container.unhealthy, *ends), return_when=FIRST_COMPLETED)
            return
        reporting = asyncio.create_task(keep_running("the report of health", lambda: self._report_health(container)))
        try:
            await asyncio.wait(ends, return_when=FIRST_COMPLETED)
        finally:
            reporting.cancel()

    async def _report_health(self, container: Container) -> None:
        await asyncio.wait((container.healthy, container.unhealthy), return_when=FIRST_COMPLETED)
        while True:
            container.health_recorded.clear()
            self.on_health("" if container.is_healthy else _FAILING_CHECK)
            await container.health_recorded.wait()

    async def _post_start(self, container: Container) -> None:
        """Run the hooks to their end, or until the container is unhealthy. If one fails, stop the container."""
        running = asyncio.create_task(self._run_hooks(container, "post_start", self._options.post_start))
        try:
            await self._while_healthy(container, running)
            if running.done():
                running.result()
        except HookError as error:
            await asyncio.wait([container.ended], timeout=_END_TIMEOUT if error.was_interrupted else 0)
            has_failed = container.ended.done() and container.ended.result()  # then that is the cause
            # The command of `stack run` may well end before its hooks do.
            has_finished = is_one_off(self._task) and error.was_interrupted and container.ended.done()
            if not (has_failed or has_finished):
                await self.shutdown()
                raise
        finally:
            running.cancel()

    async def _stop(self, container: Container) -> None:
        """Stop a running container, and record whether it had to be killed."""
        begin = time.monotonic_ns()
        status = self._observed.container or self._task.status.container
        handling = asyncio.create_task(handles_stop(status, grace_period(self._task.spec.container) / SECOND / 2))
        try:
            with repeating_discarded_stop(container, status):
                await self._containers.stop(container)
            self._handles_stop = handling.done() and handling.result()
        finally:
            handling.cancel()
        stop_time = time.monotonic_ns() - begin
        if container.ended.done() and (code := container.ended.result()) is not None:
            self._killed_after = kills.killed_after(self._task.spec.container, code, stop_time)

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
        await self._shared.hooks.run(self._task, container.id, stage, hooks, [Path(bind.source) for bind in binds])

    @asynccontextmanager
    async def _files(self) -> AsyncIterator[None]:
        """Provide the secrets and configs, or a router's files. Remove all files if the block raises TaskError."""
        shared = self._shared
        try:
            if is_router(self._task):
                uid, gid = await self._containers.root()
                await shared.files.provide_folder(self._task.id, router.FOLDER_SIZE, router.FOLDER_FILES)
                await self._proxy().prepare(self._task.id, (uid + router.USER, gid + router.USER))
            async with shared.files.provided(self._task, self._templates.payload, self._containers.root):
                yield
        except TaskError:
            await self._remove_files()
            raise

    async def _remove_files(self) -> None:
        await self._shared.files.remove(self._task.id)
        if self._shared.project is not None and not has_volumes(self._shared_parts):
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
            return self._shared.sockets.checked(self._task, await self._containers.mount_sources(container))
        return nullcontext()

    async def _check(self, container: Container, default_cause: str = "") -> None:
        """Raise an error if the started container was removed, has failed or is unhealthy."""
        if container.ended.done():
            await self._remove_files()
            code = container.ended.result()
            if code is None:
                raise ContainerGone
            self._was_interrupted = container.was_signalled or container.ended_with_host
            self._record_exit(container, code)
            if code:
                await self._keep_output()
                cause = _HOST_RESTARTED if container.ended_with_host else await self._containers.why_ended(container)
                if cause == OUT_OF_MEMORY:
                    is_of_host = await asyncio.to_thread(was_killed_within_limit, container.id)
                    raise HostMemoryError(code) if is_of_host else OutOfMemoryError(code, cause)
                raise ExitError(code, cause or default_cause, _CODES_OF_CAUSES.get(cause, ""))
            if container.ended_with_host and self._task.job_iteration is None:
                self._observed = dataclasses.replace(
                    self._observed, reason=_HOST_RESTARTED, code=StatusCode.HOST_RESTARTED
                )
            elif self._was_interrupted and settings_of(self._task.spec).has_safe_defaults:
                self._observed = dataclasses.replace(self._observed, reason=INTERRUPTED)
        elif container.unhealthy.done() and not self._is_member:
            raise UnhealthyError(await self._containers.why_unhealthy(container))

    async def _find(self) -> Container | None:
        return await self._containers.find(self._task.id)

    async def _run_change(self, change: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run `change` to its end, even if this call is cancelled, because the backend finishes the request anyway."""
        await self._wait_for_change()
        async with _slot(self._shared.slots):
            self._change = asyncio.create_task(change())
            self._change.add_done_callback(ignore_error)
            await asyncio.shield(self._change)

    async def _wait_for_change(self) -> None:
        if self._change is not None and not self._change.done():
            await asyncio.wait([self._change])

    async def _create_on_volumes(self) -> None:
        task = await self._templates.task()
        await self._shared.volume_guard.before_create(task)
        if project := self._project():
            mounts_subpaths = await self._containers.mounts_subpaths()
            task = await project.before_create(task, await self._containers.root(), mounts_subpaths)
        await self._run_change(lambda: self._create(task))

    async def _start_on_volumes(self) -> None:
        if self._other_writers is not None:
            await self._other_writers.wait()
        release = await self._shared.volume_guard.before_start(await self._templates.task())
        try:
            if self._other_writers is not None:
                await self._other_writers.check(await self._templates.task())
            project = self._shared.project if self._task.is_safe and has_binds(self._task) else self._project()
            if project and (container := await self._find()):
                find_user = partial(user_id_of, self._containers, container)
                await project.before_start(self._task, await self._containers.root(), find_user)
            await self._run_change(self._start)
        finally:
            if self._change is None or self._change.done():
                release()
            else:  # this call was cancelled, but the backend still starts the container
                self._change.add_done_callback(lambda _: release())

    async def _create(self, task: Task) -> None:
        shared = self._shared
        task = with_hostname(task)
        if shared.sockets is not None:
            task = await shared.sockets.replace(task)
        if is_router(task):
            task = router.with_haproxy(task, shared.files.mount_point(task.id))
        if IPC in self._shared_parts:
            task = with_shareable_ipc(task)
        files, main = shared.files.binds(task), await self._main()
        async with shared.first_copies.guarded(task) if shared.first_copies else nullcontext():
            await self._containers.create(NewContainer(as_sidecar(task), self._image, self._attachments, files, main))

    async def _main(self) -> MainContainer | None:
        if self._task.main is None:
            return None
        container = await self._containers.find(self._task.main.id)
        if container is None:
            raise Removed("its main task has no container")
        return MainContainer(container, self._shared.files.mount_point(self._task.main.id))

    async def _start(self) -> None:
        container = await self._find()
        if container is None:
            raise ContainerGone
        if not container.started:
            await self._shared.image_files.add(await self._templates.task(), container)
            if self._shared.unnamed is not None:
                await self._shared.unnamed.before_start(self._task, container)
        could_recreate = self._may_recreate
        self._may_recreate = False  # after a lost response, the container may have run
        try:
            running = await self._containers.start(container, self._task, self._attachments)
        except Removed:
            self._may_recreate = could_recreate and not container.started
            raise
        except StartError as error:
            if error.exit_code is not None:
                self._record_exit(container, error.exit_code)
            raise
        self._started.set()
        volumes = tuple(sorted(running.image_volumes))
        status = ContainerStatus(container.id, running.pid, address=running.address, image_volumes=volumes)
        status = dataclasses.replace(
            status, stop_signal=running.stop_signal, has_own_init=kills.is_init(running.entrypoint)
        )
        self._observed = Observed(status, running.ports)
        set_oom_scores(self._task, status)
        self._has_health_check = running.has_health_check

    def _record_exit(self, container: Container, code: int) -> None:
        status = self._observed.container or ContainerStatus(container_id=container.id)
        ended = dataclasses.replace(
            status,
            pid=0,
            exit_code=code,
            killed_after=self._killed_after,
            handles_stop=bool(self._killed_after) and self._handles_stop,
            was_interrupted=self._was_interrupted,
        )
        self._observed = dataclasses.replace(self._observed, container=ended)
