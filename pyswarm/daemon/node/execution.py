"""Puts together the parts that run a node's tasks: its executor, with images, volumes, files and routers."""

from collections.abc import Callable
from pathlib import Path

from identity.credentials import Credentials
from pyswarm.daemon.config import BUILD_PIECES, BUILD_TIMES, DaemonConfig
from pyswarm.daemon.node.repository_keys import ManagerCalls
from pyswarm.daemon.node.state import StateDir
from pyswarm.daemon.node.volumes import VolumeServices
from worker.agent import Agent
from worker.bulk.port import BulkPort
from worker.disks.watch import DiskWatch
from worker.executor.backend import Backend, BackendSettings
from worker.executor.container_executor import ContainerExecutor
from worker.executor.controller import PortRefusal
from worker.executor.factory import open_backend
from worker.executor.files import TaskFiles
from worker.executor.secrets_and_configs import SecretsAndConfigs
from worker.executor.sockets import Kind, SocketMounts
from worker.executor.unnamed_volumes import UnnamedVolumes
from worker.images.service import ImageService
from worker.images.synced_layers import SyncedLayers
from worker.images.trust import ENGINE_CERTIFICATES
from worker.network import Networks
from worker.project_files.mounts import ProjectFiles
from worker.router.proxy import Proxy
from worker.volumes.first_copies import FirstCopies


def backend_of(config: DaemonConfig, state: StateDir, cluster_id: str, node_id: str) -> Backend:
    """Return a new backend of the kind that `config` names. The caller closes it."""
    settings = BackendSettings(
        cluster_id,
        node_id,
        config.engine,
        state.native,
        state.paused,
        state.pulls,
        state.builds / BUILD_TIMES,
        config.generic_resources,
        config.cgroup_parent,
        config.timeout_factor,
    )
    return open_backend(config.executor, settings)


class Execution:
    """`agent` returns the node's agent, which is created later, from these parts."""

    def __init__(
        self,
        config: DaemonConfig,
        state: StateDir,
        credentials: Credentials,
        backend: Backend,
        networks: Networks,
        port_refusal: PortRefusal,
        agent: Callable[[], Agent],
    ) -> None:
        port = BulkPort(credentials, state.relay_socket)
        layers = SyncedLayers(state.synced_layers(config.executor), backend.layers)
        self.images = ImageService(
            state.blobs,
            state.builds / BUILD_PIECES,
            backend.images,
            layers,
            credentials,
            port,
            lambda: agent().connected,
            certificates=ENGINE_CERTIFICATES if config.executor == "docker" else None,
        )
        self.volumes = VolumeServices(
            backend,
            state,
            port,
            self.images,
            ManagerCalls(credentials, lambda: agent().managers),
            lambda task_id: agent().find_task(task_id),
            lambda: agent().has_assignments(),
        )
        own = {
            state.blobs: "the images that the cluster stores",
            state.builds: "the files of builds",
            state.raft: "the Raft log",
            state.restic_cache: "restic's cache",
        }
        self.disks = DiskWatch(backend, state.path, own, lambda task_id: agent().find_task(task_id))
        self.secrets_and_configs = SecretsAndConfigs()
        self.sockets = SocketMounts(_host_sockets(config), state.sockets)
        self.proxy = Proxy(state.mounts)
        self.project = ProjectFiles(
            state.project_files,
            state.subpaths,
            self.images.local,
            self.volumes.storage,
            lambda: (item.task for item in agent().tasks),
        )
        self.executor = ContainerExecutor(
            backend,
            credentials.identity.node_id,
            TaskFiles(state.mounts, self.secrets_and_configs),
            networks=networks,
            volume_guard=self.volumes.volume_guard,
            sockets=self.sockets,
            project=self.project,
            puller=self.images,
            hook_records=state.hooks,
            proxy=self.proxy,
            layers=layers,
            first_copies=FirstCopies(state.first_copy, backend.volumes) if config.executor == "docker" else None,
            unnamed=UnnamedVolumes(backend.containers, self.volumes.storage),
            port_refusal=port_refusal,
        )

    async def close(self) -> None:
        await self.volumes.close()
        await self.images.close()
        await self.executor.close()  # the agent does this too, but only if it has run


def _host_sockets(config: DaemonConfig) -> dict[Kind, Path]:
    scheme, _, place = config.engine.partition("://")
    engine = {Kind.ENGINE: Path(place)} if scheme == "unix" else {}
    return {**engine, Kind.API: config.socket.absolute(), Kind.DISCOVERY: config.discovery_socket.absolute()}
