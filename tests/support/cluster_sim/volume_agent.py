"""The part of a simulated node that follows the leader's orders about volumes. It decides with worker.volumes.rules."""

from collections import Counter
from dataclasses import dataclass, replace

from core.clock import MILLISECOND
from core.model import (
    BackupSnapshot,
    LocalState,
    LocalVolume,
    MountType,
    NodeVolumes,
    Task,
    UnnamedVolume,
    VolumeClaim,
    VolumeHome,
    VolumeJob,
    VolumeJobKind,
    VolumeJobStatus,
    VolumeOrders,
)
from core.settings.unnamed_volumes import is_unnamed, unnamed_name
from tests.support.cluster_sim import volume_jobs
from tests.support.cluster_sim.disk import Disk, Folder
from worker.volumes import rules
from worker.volumes.interfaces import VolumeError
from worker.volumes.rules import Marker, Step
lazy from tests.support.cluster_sim.agent import SimAgent
lazy from tests.support.cluster_sim.world import World

CHECK_TIME = 300 * MILLISECOND
"""The longest time until the node follows new orders, or notices a change."""
_FILLING = (VolumeJobKind.RECEIVE, VolumeJobKind.RESTORE)


@dataclass
class _Job:
    job: VolumeJob
    status: VolumeJobStatus
    run: volume_jobs.Run


def names_of(task: Task) -> list[str]:
    """Return the names of the task's volumes."""
    mounts = (mount for mount in task.spec.container.mounts if mount.type is MountType.VOLUME)
    return [
        mount.source.replace("{{.Task.Slot}}", str(task.slot))
        or unnamed_name(task.service_name, task.slot, mount.target)
        for mount in mounts
    ]


class VolumeAgent:
    def __init__(self, world: World, agent: SimAgent) -> None:
        self.world = world
        self.agent = agent
        self.disk = Disk()
        self.holds: Counter[str] = Counter()
        self.orders: VolumeOrders | None = None
        """None after a power cut, until the leader has sent orders."""
        self._unnamed: dict[str, UnnamedVolume] = {}
        """The unnamed volumes that tasks have written here."""
        self._jobs: dict[str, _Job] = {}
        self._problems: dict[str, LocalVolume] = {}
        self._reported: NodeVolumes | None = None
        self._is_due = False
        self._session = 0
        """The session in which the orders came."""

    def follow(self, orders: VolumeOrders, session: int) -> None:
        if session != self._session:
            self._session, self._reported = session, None
        self.orders = orders
        self._keep_only({job.id for job in orders.jobs})
        self.check_soon()

    def lose_power(self) -> None:
        self.orders = None
        self._keep_only(set())

    def home(self, name: str) -> VolumeHome | None:
        return next((home for home in (self.orders or VolumeOrders()).homes if home.name == name), None)

    def users(self, name: str) -> list[Task]:
        """Return the tasks whose containers run on the volume."""
        return [task for task in self.agent.running.values() if name in names_of(task)]

    def known(self, task: Task) -> Task | None:
        """Return the newest version of the task; None if the leader no longer assigns it to this node."""
        held = self.agent.held.get(task.id)
        return held and held.task

    def accepts(self, ticket: str) -> bool:
        return any(item.job.ticket == ticket and item.status.is_ready for item in self._jobs.values())

    # Tasks

    def admits(self, task: Task, starts: bool) -> bool:
        """Return whether the task's container may be created or started now. Raises VolumeError if it never may."""
        if not all(self._is_in_place(claim) and (not starts or self._is_free(task, claim)) for claim in task.volumes):
            return False
        for name in names_of(task):
            if name not in self.disk.volumes:
                self.disk.volumes[name] = Folder()  # the engine creates a missing volume
                self.check_soon()
        return True

    def has_written(self, task: Task, name: str, target: str) -> None:
        if is_unnamed(name):
            self._unnamed[name] = UnnamedVolume(task.service_id, task.service_name, task.slot, target, is_written=True)
            self.check_soon()

    def _is_in_place(self, claim: VolumeClaim) -> bool:
        home, marker = self.home(claim.name), Marker.of(claim)
        if self.orders is not None and not (home and home.is_home and Marker.of(home) == marker):
            raise VolumeError(f"volume {claim.name} was moved, replaced or removed after this task was assigned")
        problem = self._problems.get(claim.name)
        if problem is not None and (problem.volume_id, problem.generation) == marker:
            raise VolumeError(f"volume {claim.name} is missing on this node")
        return self.disk.has(claim.name, marker)

    def _is_free(self, task: Task, claim: VolumeClaim) -> bool:
        others = (self.known(other) for other in self.users(claim.name))
        return not self.holds[claim.name] and not any(rules.must_wait(task, claim, other) for other in others)

    # Orders

    def check_soon(self) -> None:
        if self.orders is not None and not self._is_due:
            self._is_due = True
            self.world.after(self.agent.engine_outage + self.world.rng.randrange(CHECK_TIME), self._check)

    def _check(self) -> None:
        self._is_due = False
        if self.orders is None or self.agent.engine_outage:
            self.check_soon()
            return
        self._problems = {}
        marked = {home.name: Marker.of(home) for home in self.orders.homes}
        self.disk.removed = {name: marker for name, marker in self.disk.removed.items() if marked.get(name) == marker}
        deleted = {job.name for job in self.orders.jobs if job.kind is VolumeJobKind.REMOVE and not job.copy_id}
        installing = {home.name for home in self.orders.homes if home.name not in deleted and self._apply(home)}
        for job in self.orders.jobs:
            if job.id not in self._jobs and not (job.name in installing and job.kind in _FILLING):
                self._start(job)
        listed = self.disk.listed_volumes()
        homeless = {name for name, local in listed.items() if is_unnamed(name) and not local.volume_id}
        unnamed = tuple(self._unnamed[name] for name in sorted(homeless) if self.disk.volumes[name].rows)
        volumes = {name: local for name, local in listed.items() if name not in homeless} | self._problems
        statuses = tuple(item.status for item in self._jobs.values())
        report = NodeVolumes(tuple(volumes[name] for name in sorted(volumes)), self.disk.listed_copies(), statuses)
        report = replace(report, unnamed=unnamed)
        if report != self._reported:
            self._reported = report
            self.agent.report_volumes(report, self._session)

    def _apply(self, home: VolumeHome) -> bool:
        """Take the volume's next step. Return whether a copy still waits to be installed."""
        jobs = (item.job for item in self._jobs.values())
        step = self.disk.next_step(
            home, {job.copy_id for job in jobs if job.name == home.name and job.kind in _FILLING}
        )
        if home.name in self.disk.removed or step is Step.MISSING:
            state = LocalState.REMOVED if home.name in self.disk.removed else LocalState.MISSING
            self._problems[home.name] = LocalVolume(home.name, home.volume_id, home.generation, state)
        elif step not in (Step.NONE, Step.ADOPT, Step.CREATE) and self.users(home.name):
            self.check_soon()
            return step is Step.INSTALL
        elif step is not Step.NONE:
            self.disk.take(step, home, self.agent.system_time())
            self.world.volume_rules.check_markers(home.name)
        return False

    # Jobs

    def store_backup(self, job: VolumeJob, at: int, rows: frozenset[int]) -> tuple[BackupSnapshot, ...]:
        """Add a snapshot to the job's repository, and return all its snapshots."""
        repository = self.repository_of(job)
        number = max((int(snapshot.id, 16) + 1 for snapshot in repository), default=0)
        repository[BackupSnapshot(f"{number:08x}", at, tag=job.tag, partners=job.partners)] = rows
        return tuple(repository)

    def repository_of(self, job: VolumeJob) -> dict[BackupSnapshot, frozenset[int]]:
        return self.world.repositories.setdefault(volume_jobs.location(self.agent.id, job.repository), {})

    def _start(self, job: VolumeJob) -> None:
        def ready() -> None:
            self._set_status(item, VolumeJobStatus(is_ready=True))

        item = self._jobs[job.id] = _Job(job, VolumeJobStatus(job.id), volume_jobs.run(self, job, ready))
        self._continue(item)

    def _continue(self, item: _Job) -> None:
        if self._jobs.get(item.job.id) is not item:
            return
        try:
            self.world.after(next(item.run), lambda: self._continue(item))
        except StopIteration as end:
            self._set_status(item, replace(end.value, is_done=True))
        except VolumeError as error:
            self._set_status(item, VolumeJobStatus(is_done=True, error=str(error)))

    def _set_status(self, item: _Job, status: VolumeJobStatus) -> None:
        item.status = replace(status, id=item.job.id)
        self.check_soon()

    def _keep_only(self, job_ids: set[str]) -> None:
        for job_id in self._jobs.keys() - job_ids:
            self._jobs.pop(job_id).run.close()
