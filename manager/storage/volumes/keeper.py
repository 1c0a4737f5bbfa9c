"""The controller of volumes. It follows the nodes' reports, and keeps the tasks' claims and the volumes consistent."""

from collections.abc import Sequence
from dataclasses import replace

from core.ids import IdSource
from core.model import (
    Cluster,
    LocalState,
    Node,
    Release,
    Service,
    Task,
    TaskState,
    Team,
    Volume,
    VolumeClaim,
    VolumeJobKind,
)
from core.settings.socket_mounts import normal_path
from core.settings.stops import StopReason
from manager.orchestrator.moves import move_if_needed
from manager.rules.bindings import (
    Binding,
    bindings_of,
    can_bind,
    claimants,
    leaves_with_drain,
    moving_together,
    must_be_replaced,
    size_of,
    tasks_using,
    users_of,
)
from manager.rules.data import reported_unnamed
from manager.rules.data_settings import data_settings
from manager.rules.mounts import volumes_of_slot
from manager.rules.nodes import hostname_of, node_changed
from manager.rules.releases import pending_backups, services_of
from manager.rules.sidecars import main_task_of, members_of
from manager.rules.tasks import holds_slot, is_live, neighbours, spec_changed, successor
from manager.rules.update_order import is_safe
from manager.state.store import Event, EventKind, Transaction, View
from manager.state.worklist import Timers, Worklist
from manager.stops.gate import stop
from manager.storage.volumes import (
    backup_checks,
    homes,
    recovery,
    reported_partners,
    runs,
    standby_copies,
    transfers,
    unnamed,
)
from manager.storage.volumes.orders import volumes_of_node
from manager.storage.volumes.placement import claim_on, store_found, with_owner

MAX_CHECKS = 200
"""The maximum number of services, tasks and volumes that one step checks."""


class VolumeKeeper:
    """Implements `manager.state.controller_runner.Controller`.

    It runs before the orchestrators, so that they see the volumes' present labels and the tasks' present claims.
    """

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._services: Worklist[str] = Worklist()
        self._tasks: Worklist[str] = Worklist()
        """Tasks whose claims may be outdated."""
        self._volumes: Worklist[str] = Worklist()
        self._timers: Timers[str] = Timers()

    def start(self, tx: Transaction, now: int) -> int | None:
        self._check_all(tx)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            if not isinstance(event.object, Task) or _has_mounts(tx, event.object):
                self._observe(tx, event, now)
        self._volumes.extend(self._timers.take_due(now))
        for _ in range(MAX_CHECKS):
            mark = tx.mark
            if self._services:
                self._check_service(tx, self._services.pop())
            elif self._tasks:
                self._check_task(tx, self._tasks.pop(), now)
            elif self._volumes:
                self._check_volume(tx, self._volumes.pop(), now)
            else:
                return self._timers.next
            for event in tx.events_since(mark):  # a controller does not receive its own writes
                self._observe(tx, event, now)
        return now

    def _check_all(self, view: View) -> None:
        self._services.extend(service.id for service in view.services() if _has_volumes(view, service))
        self._volumes.extend(volume.id for volume in view.all(Volume))

    def _observe(self, tx: Transaction, event: Event, now: int) -> None:
        item, old = event.object, event.old
        if isinstance(item, Task):
            self._task_changed(tx, item, old if isinstance(old, Task) else None, now)
        elif isinstance(item, Volume):
            self._volumes.add(item.id)
            if item.backup.place or item.standby.place:  # the runs of its partners may wait for it
                self._volumes.extend(other.id for other in moving_together(tx, item))
            if event.kind is not EventKind.UPDATE or not isinstance(old, Volume) or _binds_otherwise(old, item):
                self._tasks.extend(task.id for task, _ in tasks_using(tx, item.spec.name) if is_live(task))
                self._tasks.extend(task.id for task in claimants(tx, item) if is_live(task))
        elif isinstance(item, Service):
            if spec_changed(event) and _has_volumes(tx, item):
                self._services.add(item.id)
        elif isinstance(item, Release):
            self._release_changed(tx, item)
        elif isinstance(item, Node):
            if node_changed(event) or (isinstance(old, Node) and old.volumes is not item.volumes):
                self._volumes.extend(volume.id for volume in volumes_of_node(tx, item.id))
                self._services.extend(unnamed.services_without_home(tx, item))
        elif isinstance(item, Cluster) and isinstance(old, Cluster) and _defaults(old) != _defaults(item):
            self._check_all(tx)
        elif isinstance(item, Team):  # it may now use the cluster's backup target
            self._volumes.extend(volume.id for volume in tx.all(Volume))

    def _release_changed(self, view: View, release: Release) -> None:
        """Check the labels of the volumes, because a release may have given them its own backup settings."""
        if not release.backups:
            return
        services = list(services_of(view, release.stack).values())
        for backup in release.backups:
            services += users_of(view, backup.volume)
        self._services.extend(service.id for service in services if can_bind(view, service))

    def _task_changed(self, tx: Transaction, task: Task, old: Task | None, now: int) -> None:
        for claim in task.volumes:
            self._volumes.add(claim.volume_id)
            # Record this at once, because an ended task may be deleted before its volume is checked.
            _note_data(tx, task, claim)
        service = tx.service(task.service_id)
        if service is not None and task.status.state is TaskState.ASSIGNED:
            self._volumes.extend(transfers.protect_writes_of(tx, service, task, now))
        if old is None or service is None or not _has_volumes(tx, service):
            return
        if task.desired_state is TaskState.REMOVE is not old.desired_state and size_of(tx, service) == 1:
            self._services.extend(member.id for member in members_of(tx, service))  # the last replica keeps its data
        elif is_live(old) and not is_live(task) and not task.volumes and reported_unnamed(tx, service.id):
            self._services.add(service.id)  # it has left no data, so earlier data may get a home
        elif not task.volumes and homes.may_have_written(task) and not homes.may_have_written(old):
            self._tasks.add(task.id)

    def _check_service(self, tx: Transaction, service_id: str) -> None:
        """Store the service's unnamed volumes, copy its mounts' labels to the volumes, and check its tasks' claims."""
        service = tx.service(service_id)
        if service is None:
            return
        unnamed.give_homes(tx, service, self._ids)
        has_slots = any(mounted.is_per_slot for mounted in volumes_of_slot(tx, service, 1))
        for slot in range(1, size_of(tx, service) + 1) if has_slots else (1,):
            for mounted in volumes_of_slot(tx, service, slot):
                volume = tx.named(Volume, mounted.name)
                labels = homes.mount_labels(tx, mounted.name) if volume is not None else None
                if volume is None or labels is None or labels == volume.mount_labels:
                    continue
                if not _release_waits_for(tx, volume):
                    tx.update(replace(volume, mount_labels=frozendict(labels)))
        self._tasks.extend(task.id for task in tx.tasks_of_service(service_id) if is_live(task))

    def _check_task(self, tx: Transaction, task_id: str, now: int) -> None:
        """Give an assigned task the claims that it would get now. Replace it if it must run on another node."""
        task = tx.task(task_id)
        service = tx.service(task.service_id) if task is not None else None
        if task is None or service is None or not is_live(task) or task.status.state < TaskState.ASSIGNED:
            return
        if not all(_is_current(tx, task, claim) for claim in task.volumes):
            self._replace(tx, task, StopReason.VOLUME_CHANGED, now)
            return
        if homes.may_have_written(task):
            for binding in bindings_of(tx, service, task.slot, task.spec):
                store_found(tx, service, task.slot, binding, self._ids, now)
        claims = []
        for binding in bindings_of(tx, service, task.slot, task.spec):
            volume = binding.volume and _with_task(tx, binding.volume, binding, task, now)
            if volume is None:
                continue
            if volume.node_id == task.node_id:
                claims.append(claim_on(volume, binding))
            elif binding.policy.waits and _follows_home(volume, binding, task):
                self._replace(tx, task, StopReason.VOLUME_CHANGED, now)
                return
        if tuple(claims) != task.volumes:
            task = tx.change(task, volumes=tuple(claims))
        move_if_needed(tx, task, self._ids, now)

    def _check_volume(self, tx: Transaction, volume_id: str, now: int) -> None:
        self._timers.clear(volume_id)
        volume = tx.get(Volume, volume_id)
        if volume is None:
            return
        for task in claimants(tx, volume):
            for claim in task.volumes:
                _note_data(tx, task, claim)
        volume = tx.get(Volume, volume_id) or volume
        changed = _after_reports(tx, volume)
        kept_until = transfers.placeholder_expiry(tx, volume)
        if changed is None or (kept_until is not None and kept_until <= now):
            tx.delete(Volume, volume.id)
            return
        changed, backup_time = runs.with_backups(tx, changed, self._ids, now)
        changed, check_time = backup_checks.with_check(tx, changed, self._ids, now)
        changed, standby_time = runs.with_standby(tx, changed, self._ids, now)
        changed = standby_copies.without_outdated(tx, changed, self._ids)
        if changed.backup.run_id:
            changed = self._stop_for_backup(tx, changed, now)
            backup_time = now + transfers.RECHECK if changed.backup.waits_for else backup_time
        if changed != volume:
            runs.store(tx, volume, changed, now)
            return  # the event of this write brings the volume back
        due = (backup_time, check_time, standby_time, kept_until, self._check_transfer(tx, volume, now))
        if times := [time for time in due if time]:
            self._timers.set(volume.id, min(times))

    def _stop_for_backup(self, tx: Transaction, volume: Volume, now: int) -> Volume:
        """Stop the volume's tasks if its running backup asks for it. Return the volume with the result."""
        backup = volume.backup
        # A job that is repeated after a restart of its node asks for the stop again.
        must_stop = runs.backup_status(tx, volume).is_ready
        is_due = must_stop and not backup.has_stopped
        if (is_due or backup.waits_for) and (wait := runs.wait_before_stop(tx, volume)):
            return replace(volume, backup=replace(backup, waits_for=wait.text))
        if is_due:
            self._replace_all(tx, volume, StopReason.BACKUP, now)
        return replace(volume, backup=replace(backup, has_stopped=must_stop, waits_for=""))

    def _check_transfer(self, tx: Transaction, volume: Volume, now: int) -> int | None:
        """Continue the volume's transfer, or start one for a drain or a recovery. Return when (ns) to check again."""
        if volume.transfer is not None and volume.transfer.is_active:
            if transfers.stops_tasks(volume):
                self._replace_all(tx, volume, transfers.reason_to_stop(volume.transfer), now)
            reported_partners.add_to_restore(tx, volume.transfer, self._ids, now)
            transfers.advance(tx, volume.transfer, now)
            return now + transfers.RECHECK if transfers.wait_of(tx, volume.transfer) else None
        self._tasks.extend(task.id for task in claimants(tx, volume) if is_live(task) and must_be_replaced(tx, task))
        if volume.awaits_restore and not volume.removed:
            return recovery.restore(tx, volume, self._ids(), now)
        if leaves_with_drain(tx, volume):
            return transfers.follow_drain(tx, volume, self._ids(), now)
        return None

    def _replace_all(self, tx: Transaction, volume: Volume, reason: StopReason, now: int) -> None:
        for task in filter(is_live, claimants(tx, volume)):
            self._replace(tx, task, reason, now)

    def _replace(self, tx: Transaction, task: Task, reason: StopReason, now: int) -> None:
        """Replace the task whatever its restart policy says, because the task has not ended by itself.

        For a sidecar, replace its group.
        """
        task = main_task_of(tx, task)
        wait = stop(tx, task, reason, now)
        service = tx.service(task.service_id)
        if wait is not None or service is None or task.main is not None or not is_live(task):
            return
        if not any(map(holds_slot, neighbours(tx, task))):
            new = successor(service, task, self._ids, now)
            tx.create(replace(new, replaces=new.replaces or task.id) if is_safe(tx, service) else new)


def _has_mounts(view: View, task: Task) -> bool:
    return bool(task.spec.container.mounts or task.volumes or view.find(Node, "unnamed", task.service_id))


def _has_volumes(view: View, service: Service) -> bool:
    return can_bind(view, service) or bool(view.find(Node, "unnamed", service.id))


def _release_waits_for(view: View, volume: Volume) -> bool:
    """Return whether a release waits for the volume's backup, which other labels could cancel."""
    return any(volume.spec.name in pending_backups(release) for release in view.all(Release))


def _binds_otherwise(old: Volume, new: Volume) -> bool:
    return (old.node_id, old.generation, old.labels) != (new.node_id, new.generation, new.labels)


def _is_current(view: View, task: Task, claim: VolumeClaim) -> bool:
    volume = view.get(Volume, claim.volume_id)
    return volume is not None and (volume.node_id, volume.generation) == (task.node_id, claim.generation)


def _note_data(tx: Transaction, task: Task, claim: VolumeClaim) -> None:
    volume = tx.get(Volume, claim.volume_id)
    if volume is None or not homes.may_have_written(task):
        return
    settings = _data_settings(tx, task, volume)
    if (not volume.has_data or settings != volume.data_settings) and _is_current(tx, task, claim):
        tx.update(replace(volume, has_data=True, data_settings=settings))


def _data_settings(view: View, task: Task, volume: Volume) -> frozendict[str, str]:
    """Return the volume's `data_settings` after a report of the task. An ended task may have a successor."""
    if view.service(task.service_id) is not None and not users_of(view, volume.spec.name):
        return frozendict()  # the service has dropped the mount, so it need not have one after its removal
    if task.service_name != volume.service_name or (volume.data_settings and not is_live(task)):
        return volume.data_settings
    for mount in task.spec.container.mounts:
        if mount.source == volume.spec.name and not mount.read_only:
            subpath = mount.volume.subpath if mount.volume else ""
            return frozendict(data_settings(task.spec.container, normal_path(mount.target), subpath))
    return volume.data_settings


def _follows_home(volume: Volume, binding: Binding, task: Task) -> bool:
    """Return whether a task on another node has written nothing there, or a user has just chosen other data."""
    is_chosen = volume.generation > 1 and volume.has_data and not volume.is_installed and volume.left is None
    return binding.mounted.is_read_only or not homes.may_have_written(task) or (binding.is_owner and is_chosen)


def _with_task(tx: Transaction, volume: Volume, binding: Binding, task: Task, now: int) -> Volume:
    """Store and return the volume with the task as its owner, if the task is one.

    If the volume's only service has started elsewhere while it was not bound, that node has the newest data.
    """
    if not binding.is_owner or volume.removed:
        return volume
    changed = volume
    if volume.node_id != task.node_id:
        is_only_user = [service.id for service in users_of(tx, volume.spec.name)] == [task.service_id]
        is_free = not transfers.is_busy(volume) and not any(map(is_live, claimants(tx, volume)))
        if not (is_only_user and is_free) or _follows_home(volume, binding, task):
            return volume
        left = homes.left_behind(volume, "was not used while the volume was not bound", now)
        changed = homes.with_other_data(volume, tx.node(task.node_id), now, has_data=True)
        changed = replace(changed, left=left if volume.has_data and volume.node_id else volume.left)
    if binding.mounted.is_per_slot or not binding.is_shared:
        changed = with_owner(tx, changed, task)
    if changed != volume:
        tx.update(changed)
    return changed


def _after_reports(view: View, volume: Volume) -> Volume | None:
    """Return the volume with the results that its nodes have reported; None if it must be deleted."""
    volume = _after_removals(view, volume)
    if volume.removed:
        return volume if volume.removals else None
    local = homes.report_of(view, volume)
    if local is not None and local.state is LocalState.REMOVED and not transfers.is_busy(volume):
        return None
    if local is not None and local.state is LocalState.PRESENT and not local.error:
        volume = replace(volume, is_installed=True)
    home = view.node(volume.node_id)
    if home is not None:
        return replace(volume, hostname=hostname_of(home))
    rejoined = homes.rejoined_home(view, volume)
    if rejoined is None or not volume.node_id or transfers.is_busy(volume):
        return volume
    generation, node = rejoined
    return replace(volume, node_id=node.id, generation=generation, is_installed=True, origin="")


def _after_removals(view: View, volume: Volume) -> Volume:
    for removal in volume.removals:
        status = transfers.status_of(view, removal.node_id, removal.id, volume, VolumeJobKind.REMOVE)
        if status.error:
            return replace(volume, removals=(), removed=False, removal_error=status.error)
        if status.is_done or view.node(removal.node_id) is None:
            volume = replace(volume, removals=tuple(other for other in volume.removals if other is not removal))
    return volume


def _defaults(cluster: Cluster) -> tuple[str, str]:
    return cluster.spec.volume_placement, cluster.spec.backup
