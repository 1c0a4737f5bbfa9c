"""The rules for volumes: one home for all replicas, one writer, no task starts empty while its data exists, also in an
unnamed volume, no acknowledged row is lost, and a backup counts only if it can be read without the home.

A container writes and acknowledges a row when it starts, when it stops, and after each copy of its volume.
"""

from collections import Counter
from dataclasses import dataclass, field
from itertools import count

from core.clock import SECOND
from core.model import Availability, BackupTarget, Node, Task, TaskState, TransferStep, Volume, VolumeJob, VolumeJobKind
from core.settings.unnamed_volumes import is_unnamed
from core.settings.volumes import MOVE_ON_DRAIN, BackupState, Policy, settings_of
from manager.rules.bindings import claimants, policy_of
from manager.rules.tasks import is_live
from manager.state.store import Commit, EventKind, View
from manager.storage.volumes import problems
from manager.storage.volumes.homes import backup_state
from manager.storage.volumes.transfers import job_id
from tests.support.cluster_sim.volume_agent import VolumeAgent, names_of
from tests.support.cluster_sim.volume_jobs import location
from tests.support.memory.small_cluster import Writer
from worker.volumes.rules import Marker
lazy from tests.support.cluster_sim.world import World

SOMETIMES_BOUND = "cache"
"""The only volume whose users give it settings with which it is not bound. So its tasks may start without its rows."""
LONGEST_RUN = 40 * SECOND
"""Without failures, a backup or standby copy ends within this time."""


@dataclass(eq=False)
class _History:
    """The rows that a volume must have. Only a user's command, or the policy `prefer`, begins another history."""

    rows: set[int] = field(default_factory=set)


class VolumeRules:
    def __init__(self, world: World) -> None:
        self.outcomes: Counter[str] = Counter()
        """Counts what has happened to volumes."""
        self.arrivals: dict[str, dict[str, int]] = {}
        """For each run with partners: when the job of each volume was ready for the pause."""
        self._world = world
        self._store = world.cluster.follower
        self._serial = count()
        self._acknowledged: dict[int, str] = {}
        """Maps all rows to the names of their volumes."""
        self._latest: dict[str, _History] = {}
        self._histories: dict[Marker, _History] = {}
        self._restored: dict[str, frozenset[int]] = {}
        """The rows that each restore job has fetched."""
        self._away: dict[str, str] = {}
        """Maps tasks to their nodes if they run away from a volume with the policy `prefer` that other tasks use."""
        self._store.watch(self._read)

    def _read(self, commit: Commit) -> None:
        for event in commit.events:
            volume, old = event.object, event.old
            if isinstance(volume, Task) and volume.node_id and not (old and old.node_id):
                self._check_claims(volume)
            if not isinstance(volume, Volume):
                continue
            if isinstance(old, Volume):
                self._check_partners(volume, old)
            if volume.snapshots and not volume.backup_check.run_id and self._world.cluster.writer is not Writer.USERS:
                self._check_backup_state(volume)
            if event.kind is EventKind.DELETE:
                if volume.removed:
                    self.reset(volume.spec.name)
            elif not isinstance(old, Volume) or old.generation != volume.generation:
                self._begin_generation(volume, old if isinstance(old, Volume) else Volume())
            elif volume.backup.started_at > old.backup.started_at and self._world.cluster.writer is not Writer.USERS:
                self._check_backup_time(volume, old)

    def _check_partners(self, volume: Volume, old: Volume) -> None:
        """Check that partners start each run in one log entry, with one target or node."""
        for kind in ("backup", "standby"):
            runs = getattr(volume, kind)
            if runs.run_id in ("", getattr(old, kind).run_id):
                continue
            for name in runs.partners:
                other = getattr(self._store.named(Volume, name), kind)
                assert (other.run_id, other.place) == (runs.run_id, runs.place), f"{name} is not in its partner's run"
                self.outcomes["copied with a partner"] += 1

    def _check_backup_state(self, volume: Volume) -> None:
        """Check that a backup counts only if a node other than the home can read it, and always if all nodes can."""
        name, state = volume.spec.name, backup_state(volume)
        url = f"{self._store.named(BackupTarget, volume.backup.place).spec.url}/{name}"
        places = {location(node_id, url) for node_id in (*self._world.agents, "new") if node_id != volume.node_id}
        if state is BackupState.READABLE:
            is_readable = any(volume.snapshots[-1] in self._world.repositories.get(place, ()) for place in places)
            assert is_readable, f"the backup of {name} counts, although only its home can read it"
        assert state is not BackupState.UNREADABLE or places != {url}, f"the shared backup of {name} does not count"
        self.outcomes[f"backup {state}"] += 1

    def _check_backup_time(self, volume: Volume, old: Volume) -> None:
        """Check that a backup with a cron schedule has a time of its own, unless it repeats a backup."""
        plan, runs, before = settings_of(volume.labels).backup, volume.backup, old.backup
        if plan.schedule is None or before.failures or before.run_id or before.finished_at < before.started_at:
            return
        if runs.follows_restore:
            assert before.data_at <= volume.restored_at, f"a restore of {volume.spec.name} causes a second backup"
            return
        if runs.partners:
            return  # the time or the repetition may be a partner's
        time = plan.schedule.next_after(max(before.started_at, runs.enabled_at))
        assert time <= runs.started_at, f"a backup of {volume.spec.name} starts without a new scheduled time"
        self.outcomes["backed up by a cron schedule"] += 1

    def _check_claims(self, task: Task) -> None:
        for name in set(names_of(task)) - {SOMETIMES_BOUND, *(claim.name for claim in task.volumes)}:
            volume = self._store.named(Volume, name)
            if volume is None and is_unnamed(name):
                assert not self._has_known_data(task), f"{task.id} gets no home for {name}, whose data a node reports"
                self._away[task.id] = task.node_id
                continue
            is_shared = volume is not None and any(map(is_live, claimants(self._store, volume)))
            may_run_away = is_shared and policy_of(self._store, volume.labels) is Policy.PREFER
            assert may_run_away, f"{task.id} was assigned without a claim on {name}"
            warnings = problems.of_task(self._store, task, self._world.cluster.now)
            assert not volume.has_data or "runs away from its data" in str(list(warnings)), (
                f"no warning about {task.id}"
            )
            self._away[task.id] = task.node_id

    def _has_known_data(self, task: Task) -> bool:
        """Return whether a node reports data of the task's slot, and the slot has no other task that may have newer."""
        others = (other for other in self._store.tasks_of_slot(task.service_id, task.slot) if other.id != task.id)
        reported = (item for node in self._store.nodes() if node.volumes for item in node.volumes.unnamed)
        is_reported = any((item.service_id, item.slot) == (task.service_id, task.slot) for item in reported)
        return is_reported and not any(map(is_live, others))

    def _begin_generation(self, volume: Volume, old: Volume) -> None:
        name, transfer = volume.spec.name, volume.transfer
        has_arrived = transfer is not None and transfer.step is TransferStep.DONE and transfer != old.transfer
        has_arrived = has_arrived and transfer.to_node == volume.node_id  # `prefer` may leave it in the same entry
        if is_unnamed(name) and not old.id and self._world.cluster.writer is not Writer.USERS:
            self.outcomes["unnamed volume got a home"] += 1
            self._latest[name] = _History(set(self._rows_on(volume.node_id, name)))
        elif self._world.cluster.writer is Writer.USERS:
            self.reset(name)
        elif has_arrived and transfer.is_move:
            self.outcomes["moved by a drain" if transfer.attempt else "moved"] += 1
        elif has_arrived:
            self.outcomes["promoted" if transfer.snapshot == "standby" else "restored"] += 1
            self._latest[name] = _History(set(self._restored[job_id(transfer.id, volume, VolumeJobKind.RESTORE)]))
        elif volume.left is not None and self._may_leave(volume, old):
            self.outcomes["left behind"] += 1
            self.reset(name)
        self._histories[Marker(volume.id, volume.generation)] = self._latest.setdefault(name, _History())

    def _rows_on(self, node_id: str, name: str) -> set[int]:
        folder = self._world.agents[node_id].volumes.disk.volumes.get(name)
        return folder.rows if folder is not None else set()

    def _may_leave(self, volume: Volume, old: Volume) -> bool:
        """A rollback can change the policy in the same entry, before or after the volume has left its data."""
        policies = [policy_of(self._store, each.labels) for each in (volume, old) if each.id]
        return Policy.PREFER in policies or volume.node_id in self._away.values()

    def reset(self, name: str) -> None:
        """Allow the next generation of the volume to lack the present rows."""
        self._latest.pop(name, None)

    def restored(self, job: VolumeJob, rows: frozenset[int]) -> None:
        self._restored[job.id] = rows

    def write(self, node: VolumeAgent, task: Task) -> None:
        for name, mount in zip(names_of(task), task.spec.container.mounts, strict=True):
            if mount.read_only:
                continue
            row = next(self._serial)
            node.disk.volumes[name].rows.add(row)
            node.has_written(task, name, mount.target)
            self._acknowledged[row] = name
            if history := self._history_of(task, name):
                history.rows.add(row)

    def _history_of(self, task: Task, name: str) -> _History | None:
        claim = next((claim for claim in task.volumes if claim.name == name), None)
        return self._histories[Marker.of(claim)] if claim is not None and name != SOMETIMES_BOUND else None

    def check_start(self, node: VolumeAgent, task: Task) -> None:
        """Check a container that is about to start."""
        for claim in task.volumes:
            for other in node.users(claim.name) if not claim.is_shared else ():
                is_same_slot = (other.service_name, other.slot) == (task.service_name, task.slot)
                assert not is_same_slot, f"two writers: {task.id} starts while {other.id} runs on {claim.name}"
        for name in names_of(task):
            history, rows = self._history_of(task, name), node.disk.volumes[name].rows
            if history is None:
                assert name == SOMETIMES_BOUND or task.id in self._away, f"{task.id} starts without a claim on {name}"
                continue
            for agent in self._world.agents.values():
                for other in agent.volumes.users(name) if agent is not node.agent else ():
                    assert self._history_of(other, name) is not history, (
                        f"two writers: {task.id} starts while {other.id} uses {name} on {agent.id}"
                    )
            assert rows or not history.rows, f"{task.id} starts on an empty volume {name}, although it has a home"
            assert history.rows <= rows, f"{task.id} starts on {name} without the rows {history.rows - rows}"

    def check_markers(self, name: str) -> None:
        folders = [agent.volumes.disk.volumes.get(name) for agent in self._world.agents.values()]
        markers = [folder.marker for folder in folders if folder is not None and folder.marker.volume_id]
        assert len(markers) == len(set(markers)), f"two homes: two nodes have the same generation of {name}"

    def check_jobs_end(self) -> None:
        """Check that no job is stuck, some time after the failures have ended."""
        for volume in self._store.all(Volume):
            for runs in (volume.backup, volume.standby):
                is_stuck = runs.run_id and self._world.now > runs.started_at + LONGEST_RUN
                assert not is_stuck, f"a backup or standby copy of {volume.spec.name} has not ended: {runs}"

    def check_settled(self) -> None:
        disks = {agent.id: agent.volumes.disk for agent in self._world.agents.values()}
        for volume in self._store.all(Volume):
            name, marker = volume.spec.name, Marker(volume.id, volume.generation)
            assert volume.transfer is None or not volume.transfer.is_active, f"{name} has not ended {volume.transfer}"
            assert (volume.removed, volume.removals) == (False, ()), f"the removal of {name} has not ended"
            folders = {node.id: disks[node.id].volumes.get(name) for node in self._store.nodes()}
            marked = {key for key, folder in folders.items() if folder and folder.marker.volume_id == volume.id}
            assert not volume.backup_check.run_id, f"the check of the backup of {name} has not ended"
            if name == SOMETIMES_BOUND:
                continue
            if not volume.is_installed and self._store.node(volume.node_id) is None:
                marked.discard(volume.moved_from)  # the target was removed before it confirmed the move
            assert marked <= {volume.node_id}, f"two homes: {marked} have {name}, whose home is {volume.node_id}"
            if volume.node_id in marked:
                missing = self._histories[marker].rows - folders[volume.node_id].rows
                assert not missing, f"{name} lacks the rows {missing}"
        kept = set().union(*(disk.lasting_rows() | disk.deleted for disk in disks.values()), *self._in_transit())
        lost = {row: name for row, name in self._acknowledged.items() if row not in kept}
        assert not lost, f"rows were deleted without a command, or will expire: {lost}"

    def _in_transit(self) -> list[frozenset[int]]:
        """Return the rows of all copies on removed nodes, which get no more orders."""
        removed = [agent for agent in self._world.agents.values() if not self._world.in_cluster(agent)]
        return [rows for agent in removed for _, rows in agent.volumes.disk.copies.values()]


def policies_of(view: View, task: Task) -> list[Policy]:
    """Return the policies of the task's bound volumes."""
    volumes = (view.get(Volume, claim.volume_id) for claim in task.volumes)
    return [policy_of(view, volume.labels) for volume in volumes if volume is not None]


def waits_for_move(view: View, task: Task, node: Node) -> bool:
    """Return whether the task may run on a drained node, because the drain moves volumes of that node."""
    if node.spec.availability is not Availability.DRAIN or not task.volumes:
        return False
    policies = (policy_of(view, volume.labels) for volume in view.all(Volume) if volume.node_id == node.id)
    return MOVE_ON_DRAIN in node.spec.labels or Policy.MOVE in policies


def is_stopped_for_volume(view: View, task: Task) -> bool:
    """Return whether a move, restore, backup or new home of one of its volumes stops the task."""
    unclaimed = (view.named(Volume, name) for name in names_of(task) if not task.volumes)
    may_follow = task.status.state < TaskState.STARTING or any(mount.read_only for mount in task.spec.container.mounts)
    if (
        may_follow
        and task.node_id
        and any(volume is not None and volume.node_id != task.node_id for volume in unclaimed)
    ):
        return True  # it cannot have written anything, so it follows a volume that has got a home
    for claim in task.volumes:
        volume = view.get(Volume, claim.volume_id)
        if volume is None or volume.generation != claim.generation:
            return True
        is_transferred = volume.transfer is not None and volume.transfer.step is TransferStep.STOPPING
        if is_transferred or (volume.backup.run_id and volume.backup.has_stopped):
            return True
    return False
