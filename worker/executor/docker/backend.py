"""Puts together the parts that use the Docker Engine. Implements `worker.executor.backend.Backend`."""

import shutil
from dataclasses import replace

from core.model import NodeDescription
from worker.engine.calls import Engine
from worker.executor.backend import BackendSettings
from worker.executor.docker.bridges import DockerBridges
from worker.executor.docker.containers import DockerContainers
from worker.executor.docker.describe import GPU_PROGRAMS, description, swarm_subnets
from worker.executor.docker.execs import DockerExecs
from worker.executor.docker.images import DockerImages
from worker.executor.docker.layers import DockerLayers
from worker.executor.docker.pauses import DockerPauses
from worker.executor.docker.volumes import DockerVolumes


class DockerBackend:
    def __init__(self, settings: BackendSettings) -> None:
        self._generic_resources = settings.generic_resources
        self._engine = engine = Engine(settings.url)
        self.containers = DockerContainers(engine, settings.cluster_id, settings.node_id)
        self.execs = DockerExecs(engine)
        self.images = DockerImages(engine)
        self.layers = DockerLayers(engine)
        self.volumes = DockerVolumes(engine)
        self.pauses = DockerPauses(engine, settings.pause_records)
        self.bridges = DockerBridges(engine)

    async def describe(self) -> NodeDescription:
        has_gpu_program = any(map(shutil.which, GPU_PROGRAMS))
        info = await self._engine.info()
        found = description(info, self._generic_resources, has_gpu_program)
        return replace(found, host_routes=await swarm_subnets(self._engine, info))

    async def leave(self) -> None:
        """Do nothing, because the engine's own changes of the host stay."""

    async def close(self) -> None:
        await self._engine.close()
