"""Puts together the parts that use the Docker Engine. Implements `worker.executor.backend.Backend`."""

import asyncio
import secrets
import shutil
from dataclasses import replace

from core.docker.system_mounts import system_mounts
from core.errors import FailedPrecondition, Unavailable
from core.model import NodeDescription
from worker.engine.calls import Engine, EngineError, EngineGone
from worker.executor.backend import BackendSettings
from worker.executor.docker.bridges import DockerBridges
from worker.executor.docker.containers import DockerContainers
from worker.executor.docker.describe import GPU_PROGRAMS, description, swarm_subnets
from worker.executor.docker.execs import DockerExecs
from worker.executor.docker.images import DockerImages
from worker.executor.docker.layers import DockerLayers
from worker.executor.docker.pauses import DockerPauses
from worker.executor.docker.volumes import DockerVolumes

_TRIAL_SECONDS = 60


class DockerBackend:
    def __init__(self, settings: BackendSettings) -> None:
        self._generic_resources = settings.generic_resources
        self._engine = engine = Engine(settings.url, settings.timeout_factor)
        self.containers = DockerContainers(engine, settings.cluster_id, settings.node_id)
        self.execs = DockerExecs(engine)
        self.images = DockerImages(engine, settings.pull_records, settings.build_records)
        self.layers = DockerLayers(engine)
        self.volumes = DockerVolumes(engine)
        self.pauses = DockerPauses(engine, settings.pause_records)
        self.bridges = DockerBridges(engine)

    async def describe(self) -> NodeDescription:
        has_gpu_program = any(map(shutil.which, GPU_PROGRAMS))
        info = await self._engine.info()
        found = description(info, self._generic_resources, has_gpu_program)
        return replace(found, host_routes=await swarm_subnets(self._engine, info))

    async def ping(self) -> None:
        await self._engine.ping()

    async def leave(self) -> None:
        """Do nothing, because the engine's own changes of the host stay."""

    async def close(self) -> None:
        await self._engine.close()


async def start_trial_container(url: str) -> None:
    """Run this machine's shell in a container without an image or a network. The engine then removes it."""
    host = {"Mounts": system_mounts(), "NetworkMode": "none", "AutoRemove": True}
    config = {"Cmd": ["/bin/sh", "-c", ":"], "User": "65534", "HostConfig": host}
    engine, container = Engine(url), None
    try:
        async with asyncio.timeout(_TRIAL_SECONDS):
            container, _ = await engine.create(f"pyswarm-check-{secrets.token_hex(4)}", config)
            await engine.start(container)
    except (EngineError, EngineGone, TimeoutError) as error:
        kind = FailedPrecondition if container and isinstance(error, EngineError) else Unavailable
        raise kind(str(error) or "timeout") from error
    finally:
        await engine.close()
