"""Puts together the parts that run tasks without an engine. Implements `worker.executor.backend.Backend`."""

import asyncio
import os
from functools import partial

import psutil

from core.executors import EXECUTOR_LABEL, NATIVE
from core.faults import keep_all_running
from core.model import GenericResource, NodeDescription, Platform, Plugin, Resources
from core.settings.engine_needs import NATIVE_LOG_OPTIONS
from worker import programs
from worker.executor.backend import BackendSettings
from worker.executor.native import execs, logs
from worker.executor.native.containers import NativeContainers
from worker.executor.native.images.store import NativeImages
from worker.executor.native.network.host import HostNetwork
from worker.executor.native.network.tasks import TaskNetworks
from worker.executor.native.pauses import NativePauses
from worker.executor.native.runtime import find_runtime
from worker.executor.native.volume_engine import NativeVolumes
from worker.executor.native.volumes.tasks import TaskVolumes


class NativeBackend:
    def __init__(self, settings: BackendSettings) -> None:
        self.settings = settings
        task_volumes = TaskVolumes(settings.folder)
        self.bridges = HostNetwork()
        self.images = NativeImages(settings.folder / "images")
        self.layers = self.images.layers
        self.containers = NativeContainers(
            settings.folder, settings.cgroup_parent, self.images, TaskNetworks(self.bridges), task_volumes, execs.check
        )
        self.execs = execs.NativeExecs(self.containers.get)
        self.volumes = NativeVolumes(task_volumes.named, self.containers)
        self.pauses = NativePauses(self.containers, self.execs, settings.pause_records)
        self._upkeep = asyncio.create_task(self._keep_up())

    async def describe(self) -> NodeDescription:
        return description(self.settings.generic_resources)

    async def ping(self) -> None:
        """Do nothing, because there is no engine."""

    async def leave(self) -> None:
        await self.bridges.remove()
        await self.containers.leave()

    async def close(self) -> None:
        self._upkeep.cancel()
        await asyncio.wait([self._upkeep])
        if self.containers.all() and await _is_host_stopping():
            # Otherwise, systemd sends them SIGTERM after the network has gone, and waits 90 s for those that ignore it.
            await self.containers.stop_all()
        await self.containers.close()
        await self.execs.close()
        await self.bridges.close()

    async def _keep_up(self) -> None:
        """Run the background work, which must know the existing containers."""
        await self.containers.ready()
        rotate = partial(logs.rotate, self.containers.all)
        await keep_all_running({"the clean-up of images": self.images.keep_clean, "the rotation of logs": rotate})


async def _is_host_stopping() -> bool:
    """Return whether systemd stops this daemon because the host is shut down or restarted."""
    if "INVOCATION_ID" not in os.environ:  # systemd has not started the daemon
        return False
    output, _ = await programs.run("systemctl", "is-system-running")
    return output.strip() == "stopping"


def description(generic: tuple[GenericResource, ...]) -> NodeDescription:
    """Return the node's description. Raises TaskError if a program is missing."""
    find_runtime()
    host = os.uname()
    nano_cpus = len(os.sched_getaffinity(0)) * 10**9
    return NodeDescription(
        hostname=host.nodename,
        platform=Platform(architecture=host.machine, os=host.sysname.lower()),
        resources=Resources(nano_cpus=nano_cpus, memory_bytes=psutil.virtual_memory().total, generic=generic),
        engine_version=NATIVE,
        engine_labels=frozendict({EXECUTOR_LABEL: NATIVE}),
        plugins=(*(Plugin("Log", name) for name in sorted(NATIVE_LOG_OPTIONS)), Plugin("Volume", "local")),
    )
