"""Reports about volumes for a cluster in memory, in place of the agents."""

from dataclasses import replace

from core.clock import SECOND
from core.ids import new_id
from core.model import (
    BackupSnapshot,
    BackupTarget,
    BackupTargetSpec,
    ContainerSpec,
    LocalVolume,
    Mount,
    Node,
    NodeState,
    NodeVolumes,
    Placement,
    Secret,
    SecretSpec,
    ServiceSpec,
    TaskSpec,
    VolumeAction,
    VolumeCommand,
    VolumeJob,
    VolumeJobKind,
    VolumeJobStatus,
)
from core.settings.volumes import RESTIC, RSYNC
from manager.storage.volumes.orders import orders_for
from tests.support.memory.memory_cluster import MemoryCluster

MIB = 1 << 20


class VolumeAgents:
    """The agents of the workers that `add` has created. Nodes are named by their hostnames."""

    def __init__(self, cluster: MemoryCluster) -> None:
        self.cluster = cluster
        self.check_error = ""
        """Why the nodes cannot read the backups of other nodes."""

    def __getitem__(self, hostname: str) -> Node:
        return next(node for node in self.cluster.store.nodes() if node.description.hostname == hostname)

    async def change(self, hostname: str, **fields) -> None:
        await self.cluster.write(lambda tx: tx.update(replace(self[hostname], **fields)))

    async def add(self, hostname: str) -> None:
        node = await self.cluster.add_node(hostname)
        description = replace(node.description, volume_features=(RSYNC, RESTIC), version="0.3.0")
        await self.change(hostname, description=description, volumes=NodeVolumes())

    async def set_state(self, hostname: str, state: NodeState) -> None:
        await self.change(hostname, status=replace(self[hostname].status, state=state))

    async def report(self, hostname: str, **fields) -> None:
        """Report only changes, like an agent. A report gives the node a new version, so an update can conflict."""
        volumes = replace(self[hostname].volumes, **fields)
        if volumes != self[hostname].volumes:
            await self.change(hostname, volumes=volumes)

    async def follow_orders(self, times: int = 1, **result) -> None:
        """Install the volumes on their homes, and end all jobs. `result` has fields for each job's status."""
        for _ in range(times):
            self.cluster.clock.advance(SECOND)
            for node in list(self.cluster.store.nodes()):
                if node.volumes is not None and node.status.state is NodeState.READY:
                    await self._follow(node, result)

    async def _follow(self, node: Node, result: dict) -> None:
        orders = orders_for(self.cluster.store, node.id)
        homes = (home for home in orders.homes if home.is_home)
        volumes = tuple(LocalVolume(home.name, home.volume_id, home.generation, size=10 * MIB) for home in homes)
        jobs = tuple(self._status(job, result) for job in orders.jobs)
        await self.report(node.description.hostname, volumes=volumes, jobs=jobs)

    def _status(self, job: VolumeJob, result: dict) -> VolumeJobStatus:
        if job.kind is VolumeJobKind.RECEIVE:
            return VolumeJobStatus(job.id, is_ready=True)
        if job.kind is VolumeJobKind.CHECK_BACKUP:
            return VolumeJobStatus(job.id, is_done=True, error=self.check_error)
        now = 0 if result.get("error") else self.cluster.clock.now()
        snapshots = (
            (BackupSnapshot("4f2a9c1e", now, 10 * MIB, job.tag, job.partners, release=job.release),) if now else ()
        )
        return replace(VolumeJobStatus(job.id, is_done=True, data_at=now, snapshots=snapshots), **result)

    async def command(self, action: VolumeAction, **fields) -> None:
        await self.cluster.control.command_volume(VolumeCommand(action, "data", **fields))


async def run_database(cluster: MemoryCluster, mount: Mount, name: str = "db", **spec) -> VolumeAgents:
    """Add the workers w1 and w2, the backup target `nas`, and the service `name`, whose task runs on w1."""
    agents = VolumeAgents(cluster)
    secret = Secret(new_id(), spec=SecretSpec("keys", data=b"RESTIC_PASSWORD=x"))
    await cluster.write(lambda tx: tx.create(secret))
    await cluster.write(lambda tx: tx.create(BackupTarget(new_id(), spec=BackupTargetSpec("nas", {}, "/nas", "keys"))))
    await agents.add("w1")
    on_workers = Placement(constraints=("node.role==worker",))
    task = TaskSpec(container=ContainerSpec(image="postgres", mounts=(mount,)), placement=on_workers)
    await cluster.control.create_service(ServiceSpec(name, task=task, replicas=1, **spec), b"db")
    await agents.add("w2")
    await agents.follow_orders()
    return agents
