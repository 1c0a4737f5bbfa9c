"""A SmallCluster whose nodes report volumes. Tests decide when jobs end."""

from dataclasses import replace

from core.model import (
    Availability,
    BackupSnapshot,
    BackupTarget,
    BackupTargetSpec,
    ContainerSpec,
    CopyKind,
    LocalVolume,
    Mount,
    NodeState,
    Secret,
    SecretSpec,
    Service,
    ServiceSpec,
    Task,
    Volume,
    VolumeAction,
    VolumeCommand,
    VolumeCopy,
    VolumeJob,
    VolumeJobKind,
    VolumeJobStatus,
    VolumeOptions,
)
from core.model import VolumeJobKind as Job
from core.settings.volumes import PREFIX, RESTIC, RSYNC
from manager.storage.volumes import commands, problems
from manager.storage.volumes.orders import orders_for
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node


def mount(name="data", *, read_only=False, options=None, **settings) -> Mount:
    labels = {PREFIX + key.replace("_", "-"): value for key, value in settings.items()}
    volume = VolumeOptions(labels=labels, driver_options=options or {})
    return Mount(source=name, target=f"/{name}", read_only=read_only, volume=volume)


def using(*mounts: Mount, replicas=1, name="db", **rest) -> ServiceSpec:
    """Return a spec with these mounts, by default with the volume `data`."""
    return spec(replicas, name=name, container=ContainerSpec(image="busybox", mounts=mounts or (mount(),)), **rest)


class VolumeCluster(SmallCluster):
    """The nodes' ids and hostnames are a, b and c."""

    def __init__(self, placement="pin") -> None:
        super().__init__()
        self.set_default(placement)
        for name in "abc":
            node = make_node(name)
            description = replace(node.description, hostname=name, volume_features=(RSYNC, RESTIC))
            self.put_node(replace(node, description=description))

    def set_default(self, placement: str) -> None:
        self.set_cluster(spec=replace(self.store.cluster.spec, volume_placement=placement))

    def set_cluster(self, **fields) -> None:
        self.write(lambda tx: tx.update(replace(tx.cluster, **fields)))
        self.settle()

    def deploy(self, service_spec: ServiceSpec) -> Service:
        service = self.create(service_spec)
        self.follow()
        return service

    def follow(self) -> None:
        """Let the nodes that are not down prepare their volumes and run their tasks."""
        down = [node.id for node in self.store.nodes() if node.status.state is NodeState.DOWN]
        for _ in range(3):
            for node in [node for node in self.store.nodes() if node.id not in down]:
                volumes = {local.name: local for local in node.volumes.volumes}
                for home in orders_for(self.store, node.id).homes:
                    if not home.is_home:
                        volumes.pop(home.name, None)
                    elif not home.is_installed:
                        volumes[home.name] = LocalVolume(home.name, home.volume_id, home.generation)
                self.report_volumes(node.id, volumes=tuple(volumes.values()))
            self.run_agents(without=down)

    def report_volumes(self, node_id: str, **fields) -> None:
        self.change_node(node_id, volumes=replace(self.node(node_id).volumes, **fields))

    def set_availability(self, node_id: str, availability: Availability, **labels) -> None:
        self.change_node(node_id, spec=replace(self.node(node_id).spec, availability=availability, **labels))

    def force_update(self, service: Service) -> None:
        current = self.service(service.id).spec
        self.update(service.id, replace(current, task=replace(current.task, force_update=self.store.index)))

    def volume(self, name="data") -> Volume:
        volume = self.store.named(Volume, name)
        assert volume is not None
        return volume

    def only_task(self, service: Service) -> Task:
        (task,) = self.live(service.id)
        return task

    def other_node(self, name="data") -> str:
        return next(node_id for node_id in "abc" if node_id != self.volume(name).node_id)

    def command(self, action: VolumeAction, name="data", **fields) -> None:
        self.write(lambda tx: commands.apply(tx, VolumeCommand(action, name, **fields), self.new_id(), self.now))
        self.settle()

    def add_target(self) -> None:
        secret = Secret("secret", spec=SecretSpec("keys", data=b"RESTIC_PASSWORD=x"))
        self.write(lambda tx: tx.create(secret))
        self.write(lambda tx: tx.create(BackupTarget("t", spec=BackupTargetSpec("offsite", {}, "/backups", "keys"))))

    def jobs(self, kind: VolumeJobKind | None = None) -> list[tuple[str, VolumeJob]]:
        found = [(node.id, job) for node in self.store.nodes() for job in orders_for(self.store, node.id).jobs]
        return [(node_id, job) for node_id, job in found if kind in (None, job.kind)]

    def respond(self, kind: VolumeJobKind, name="", **status) -> None:
        """Report a status for each job of this kind, by default that it is done."""
        jobs = [(node_id, job) for node_id, job in self.jobs(kind) if name in ("", job.name)]
        assert jobs, f"no node has a job {kind.name}"
        for node_id, job in jobs:
            others = [other for other in self.node(node_id).volumes.jobs if other.id != job.id]
            self.report_volumes(node_id, jobs=(*others, VolumeJobStatus(job.id, **(status or {"is_done": True}))))

    def finish_move(self) -> None:
        self.respond(VolumeJobKind.RECEIVE, is_ready=True)
        self.respond(VolumeJobKind.PRECOPY)
        self.follow()
        self.respond(VolumeJobKind.FINAL_COPY)
        self.follow()

    def problems(self, service: Service) -> str:
        return "\n".join(problems.of_service(self.store, self.service(service.id), self.now))


def back_up(cluster, snapshot_id="aaaa"):
    snapshots = (*cluster.volume().snapshots, BackupSnapshot(snapshot_id, cluster.now, tag=cluster.volume().data_tag))
    cluster.respond(Job.BACKUP, is_done=True, data_at=cluster.now, snapshots=snapshots)


def copy_to_standby(cluster):
    place = cluster.volume().standby.place
    cluster.wait(1)
    cluster.respond(Job.RECEIVE, is_ready=True)
    cluster.report_volumes(place, copies=(VolumeCopy("data", "standby", CopyKind.STANDBY, at=cluster.now),))
    cluster.respond(Job.SEND_STANDBY, is_done=True, data_at=cluster.now)
    return place
