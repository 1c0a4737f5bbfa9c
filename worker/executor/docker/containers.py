"""Creates, starts, stops and reads the containers of tasks. Implements `worker.executor.containers.Containers`."""

import asyncio
import time
import zlib
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial
from http import HTTPStatus
from pathlib import Path

from core.errors import FailedPrecondition
from core.linux.kernel_log import oom_kills
from core.logs import logger
from core.model import LogBlock, LogOptions, RunOptions, StatusCode, Task
from core.settings.service import settings_of
from worker.engine.calls import EngineError, Object, ignoring, without_mount_options
from worker.executor.containers import (
    OUT_OF_MEMORY,
    PROBABLY_OUT_OF_MEMORY,
    Container,
    ContainerGone,
    NewContainer,
    NoImage,
    Removed,
    Running,
    StartError,
    UnnamedFolders,
)
from worker.executor.docker import logs, sidecars
from worker.executor.docker.config import (
    SEVERAL_NETWORKS_API,
    VOLUME_SUBPATH_API,
    container_config,
    endpoint_config,
    ignored_options,
    limited_log_config,
    mount_config,
    published_ports,
)
from worker.executor.docker.early_checks import EarlyChecks
from worker.executor.docker.health import health_of_state, start_config, why_unhealthy
from worker.executor.docker.run_options import is_about_tuning
from worker.executor.docker.swarm_writers import SwarmWriters
from worker.executor.docker.table import ContainerTable, record_health
from worker.executor.docker.volumes import remove_unused, unnamed_folders
from worker.executor.health_checks import early_plan, effective_check
from worker.executor.labels import CLUSTER_LABEL, NODE_LABEL
from worker.network import Attachment
from worker.network.default_route import corrections, run_inside
from worker.task_errors import TaskError, TemporaryError

_EXIT_EVENT_TIMEOUT = 5.0
"""Seconds to wait, after a stop, for the engine's event with the exit code."""
_KILLED = 137
"""The exit code after SIGKILL."""
_NO_IMAGE = ("no such image", "does not match the specified platform", "does not provide the specified platform")
"""Parts of the engine's errors if it lacks the image, or has it only for another platform."""
_NO_CONTAINER = ("no such container", "marked for removal")

log = logger("worker.docker")


class DockerContainers(ContainerTable):
    async def root(self) -> tuple[int, int]:
        return await self._engine.container_root()

    async def mounts_subpaths(self) -> bool:
        return await self._engine.api_version() >= VOLUME_SUBPATH_API

    def other_writers(self) -> SwarmWriters:
        return SwarmWriters(self._engine)

    async def create(self, new: NewContainer) -> None:
        task, version = new.task, await self._engine.api_version()
        options = task.spec.container.run_options or RunOptions()
        config = container_config(task, self._labels[CLUSTER_LABEL], self._labels[NODE_LABEL], version, new.attachments)
        config["Image"] = new.image
        if settings_of(task.spec).ready.start_period:
            with ignoring(HTTPStatus.NOT_FOUND):  # then `create` raises NoImage
                of_image = (await self._engine.inspect_image(new.image)).get("Config") or {}
                if check := effective_check(task.spec, of_image):
                    config["Healthcheck"] = (config.get("Healthcheck") or {}) | start_config(check, version)
        files = (mount_config(mount, version) for mount in new.files)
        config["HostConfig"]["Mounts"] = [*config["HostConfig"].get("Mounts", ()), *files]
        if task.log_limit:
            own, default = config["HostConfig"].get("LogConfig", {}), await self._engine.default_log_config()
            config["HostConfig"]["LogConfig"] = limited_log_config(own, default, task.log_limit)
        if new.main is not None:
            config = sidecars.joined(config, new, await self._engine.inspect(new.main.container.id))
        try:
            container_id, warnings = await self._engine.create(task.name, config, options.platform)
        except EngineError as error:
            if error.status == HTTPStatus.CONFLICT:
                await self.adopt(task.id, task.name)
                return
            if any(part in str(error).lower() for part in _NO_IMAGE):
                raise NoImage(str(error)) from error
            _raise_if_network_is_gone(error, new.attachments)
            raise
        tolerated = [text for text in warnings if is_about_tuning(text, options)]
        if tolerated:
            log.warning("this node does not support all options of a service", task=task.id, warnings=tolerated)
        if ignored := ignored_options(config, (text for text in warnings if text not in tolerated)):
            await self._engine.remove(container_id)
            raise TaskError(f"this node does not support all options of the service: {ignored}")
        self.add(task.id, container_id, config["Labels"])

    async def start(self, container: Container, task: Task, attachments: Sequence[Attachment]) -> Running:
        try:
            if not container.started:  # the container may have been started before the daemon restarted
                await self._start_created(container, attachments)
            details = await self._engine.inspect(container.id)
        except TaskError as error:
            if any(part in str(error).lower() for part in _NO_CONTAINER):
                raise ContainerGone from error
            raise
        pid, settings = details["State"]["Pid"], details["NetworkSettings"]
        await self._correct_routes(container, pid, attachments)
        record_health(container, health_of_state(details["State"]))
        config = details.get("Config", {})
        self._check_early(container, task, pid, config)
        address = next(
            (found["IPAddress"] for found in (settings["Networks"] or {}).values() if found["IPAddress"]), ""
        )
        has_check = bool(details["State"].get("Health"))
        volumes = config.get("Volumes") or ()
        stop_signal = config.get("StopSignal") or ""
        entrypoint = config.get("Entrypoint") or ()
        ports = published_ports(task, settings["Ports"])
        return Running(pid, address, ports, has_check, volumes, stop_signal, entrypoint)

    async def stop(self, container: Container) -> None:
        try:
            await self._engine.stop(container.id)
        except EngineError as error:
            if error.status == HTTPStatus.NOT_FOUND:
                return
            raise TemporaryError(f"cannot stop the container: {error}") from error
        try:
            async with asyncio.timeout(_EXIT_EVENT_TIMEOUT):
                await asyncio.shield(container.ended)
        except TimeoutError:
            log.warning("the engine did not report the exit code", container=container.id)

    async def remove(self, task_id: str) -> None:
        if container := self._by_task.get(task_id):
            try:
                with ignoring(HTTPStatus.NOT_FOUND):
                    await self._engine.remove(container.id)
                await remove_unused(self._engine, container.unnamed_volumes)
            except EngineError as error:
                raise TemporaryError(f"cannot remove the container: {error}") from error
            self.forget(task_id)

    async def user(self, container: Container) -> str:
        return str((await self._engine.inspect(container.id))["Config"]["User"])

    async def mount_sources(self, container: Container) -> Sequence[str]:
        with suppress(EngineError):  # the container was removed
            return [mount["Source"] for mount in (await self._engine.inspect(container.id))["Mounts"]]
        return ()

    async def unnamed_folders(self, container: Container) -> UnnamedFolders:
        with ignoring(HTTPStatus.NOT_FOUND):
            return unnamed_folders(await self._engine.inspect(container.id))
        return UnnamedFolders({})

    async def image_id(self, container: Container) -> str:
        return str((await self._engine.inspect(container.id))["Image"])

    async def pack_image_folder(self, container: Container, path: str, write: Callable[[bytes], None]) -> None:
        """Read the folder from a second container of the image, which has no mounts and never starts."""
        name = f"pyswarm-files-{container.id[:12]}-{zlib.crc32(path.encode()):08x}"
        config = {"Image": await self.image_id(container), "Entrypoint": ["none"], "NetworkDisabled": True}
        with ignoring(HTTPStatus.NOT_FOUND):  # a killed daemon may have left it
            await self._engine.remove(name)
        try:
            await self._engine.create(name, config)
            with ignoring(HTTPStatus.NOT_FOUND):
                async with self._engine.archive(name, f"{path}/.") as chunks:
                    async for chunk in chunks:
                        write(chunk)
        finally:
            with ignoring(HTTPStatus.NOT_FOUND):
                await self._engine.remove(name)

    async def why_ended(self, container: Container) -> str:
        if not (details := await self._details(container)):
            return ""
        state = details["State"]
        if state["OOMKilled"]:
            return OUT_OF_MEMORY
        # containerd can lose the kernel's OOM event, or send it after the exit, above all just after a start.
        if any(container.id in kill.victim for kill in await asyncio.to_thread(oom_kills)):
            return OUT_OF_MEMORY
        # The kernel's log omits frequent kills, and a daemon in a container may not read it.
        if state["ExitCode"] == _KILLED and not container.was_signalled and details["HostConfig"].get("Memory"):
            return PROBABLY_OUT_OF_MEMORY
        return without_mount_options(state["Error"])

    async def why_unhealthy(self, container: Container) -> str:
        return why_unhealthy((await self._engine.inspect(container.id))["State"])

    async def logs(self, container: Container, task: Task, options: LogOptions) -> AsyncGenerator[LogBlock]:
        read = partial(self._read_log, container, task)
        async with aclosing(logs.checked_for_gaps(read, options, time.time_ns())) as blocks:
            async for block in blocks:
                yield block

    async def _read_log(self, container: Container, task: Task, options: LogOptions) -> AsyncGenerator[LogBlock]:
        async with (
            self._engine.logs(container.id, logs.parameters(options)) as chunks,
            aclosing(logs.blocks(chunks, has_terminal=task.spec.container.tty, details=options.details)) as blocks,
        ):
            async for block in blocks:
                yield block

    async def log_folders(self) -> Mapping[str, Path]:
        folder = Path((await self._engine.info())["DockerRootDir"], "containers")
        return {task_id: folder / container.id for task_id, container in self._by_task.items()}

    def _check_early(self, container: Container, task: Task, pid: int, config: Object) -> None:
        """Start the early health checks if the task has them. `config` is the inspected container's Config."""
        check = effective_check(task.spec, config)
        if check is None or container.id in self._early_checks:
            return
        has_start_interval = bool(config.get("Healthcheck", {}).get("StartInterval"))
        plan = early_plan(task.spec, config, check, has_start_interval)
        if plan is None:
            return
        job = asyncio.create_task(EarlyChecks(self._engine, container, config, check).run(plan, pid))
        self._early_checks[container.id] = job
        job.add_done_callback(lambda _: self._early_checks.pop(container.id))
        container.ended.add_done_callback(lambda _: job.cancel())

    async def _start_created(self, container: Container, attachments: Sequence[Attachment]) -> None:
        try:
            await self._connect_networks(container, attachments)
            await self._engine.start(container.id)
        except EngineError as error:
            _raise_if_network_is_gone(error, attachments)
            state = await self._state(container)
            raise StartError(str(error), state.get("ExitCode")) from error
        container.started = True

    async def _connect_networks(self, container: Container, attachments: Sequence[Attachment]) -> None:
        """Old engines create a container with only one network. So connect the other networks now."""
        if len(attachments) < 2 or await self._engine.api_version() >= SEVERAL_NETWORKS_API:
            return
        connected = (await self._engine.inspect(container.id))["NetworkSettings"]["Networks"]
        for attachment in attachments:
            if attachment.network not in connected:
                await self._engine.connect(attachment.network, container.id, endpoint_config(attachment))

    async def _correct_routes(self, container: Container, pid: int, attachments: Sequence[Attachment]) -> None:
        if pid and (commands := corrections(attachments)):
            try:
                await asyncio.to_thread(run_inside, pid, commands)
            except FailedPrecondition as error:
                if (await self._state(container)).get("Running"):
                    raise TaskError(f"cannot set the container's default route: {error.message}") from error

    async def _state(self, container: Container) -> Object:
        """Return the container's inspected State; empty if it cannot be read."""
        details = await self._details(container)
        state: Object = details["State"] if details else {}
        return state

    async def _details(self, container: Container) -> Object:
        try:
            return await self._engine.inspect(container.id)
        except (EngineError, TemporaryError) as error:
            log.info("cannot read why a container ended", container=container.id, error=str(error))
            return {}


def _raise_if_network_is_gone(error: EngineError, attachments: Sequence[Attachment]) -> None:
    for attachment in attachments:
        if f"network {attachment.network} not found" in str(error):
            message = f"the engine's network {attachment.network} was removed, but not by pyswarm"
            raise Removed(message, StatusCode.REMOVED) from error
