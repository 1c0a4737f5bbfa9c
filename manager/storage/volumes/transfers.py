"""Starts moves, and takes moves and restores through their steps (see core.model.TransferStep)."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import (
    Availability,
    Node,
    NodeState,
    Service,
    Task,
    TransferStep,
    Volume,
    VolumeJobKind,
    VolumeJobStatus,
    VolumeTransfer,
)
from core.model.volumes import INCOMING
from core.settings.stops import StopReason
from core.settings.volumes import RSYNC
from manager.rules import members
from manager.rules.bindings import claimants, leaves_with_drain, moving_together, tasks_using, users_of
from manager.rules.mounts import mounted_by
from manager.rules.nodes import (
    OTHER_VERSION,
    has_feature,
    hostname_of,
    is_lost,
    is_outdated,
    is_usable,
    may_return_soon,
    name_of_node,
)
from manager.rules.tasks import example_task, is_dead, is_live
from manager.rules.teams import is_open_to
from manager.scheduler.fits import objections_on
from manager.state.store import Transaction, View
from manager.stops.gate import why_users_must_stay
from manager.stops.guards import Awaited, Wait
from manager.storage.volumes import advice
from manager.storage.volumes.homes import is_missing, next_generation

CANCELLED = "it was cancelled"
FAILURE_SHOWN = 3600 * SECOND
"""How long (ns) a failed move or restore counts as a problem."""
RECHECK = 5 * SECOND
"""The time (ns) between two checks of a copy that may not interrupt its tasks yet."""
FIRST_RETRY = 10 * SECOND
LONGEST_RETRY = 600 * SECOND
"""After a failure, a drain or a recovery tries again. The pause doubles from FIRST_RETRY up to this time (ns)."""


def job_id(run_id: str, volume: Volume, kind: VolumeJobKind) -> str:
    return f"{run_id}-{volume.id}-{kind.name.lower()}"


def status_of(view: View, node_id: str, run_id: str, volume: Volume, kind: VolumeJobKind) -> VolumeJobStatus:
    node = view.node(node_id)
    if node is None or node.volumes is None:
        return VolumeJobStatus()
    return node.volumes.job(job_id(run_id, volume, kind))


def progress_of(view: View, volume: Volume) -> VolumeJobStatus:
    """Return the status of the job that copies the data in the present step of the volume's transfer."""
    transfer = volume.transfer
    if transfer is None or not transfer.is_active:
        return VolumeJobStatus()
    if not transfer.is_move:
        return status_of(view, transfer.to_node, transfer.id, volume, VolumeJobKind.RESTORE)
    return status_of(view, volume.node_id, transfer.id, volume, sender_kind(transfer))


def sender_kind(transfer: VolumeTransfer) -> VolumeJobKind:
    return VolumeJobKind.FINAL_COPY if transfer.step is TransferStep.FINISHING else VolumeJobKind.PRECOPY


def is_busy(volume: Volume) -> bool:
    return volume.transfer is not None and volume.transfer.is_active


def idle(view: View, volume: Volume) -> Volume:
    """Return the volume. Raises FailedPrecondition while it is being moved, restored or removed."""
    name = volume.spec.name
    if volume.transfer is not None and volume.transfer.is_active:
        busy = advice.on_transfer(view, name, volume.transfer)
        raise FailedPrecondition(f"{busy}: wait, or run `pyswarm volume move {name} --cancel`")
    if volume.removed:
        raise FailedPrecondition(f"volume {name} is being removed")
    return volume


def is_installing(volume: Volume) -> bool:
    """Return whether a transfer has brought the data to the home, which has not put it in place yet."""
    transfer = volume.transfer
    is_done = transfer is not None and transfer.step is TransferStep.DONE and transfer.to_node == volume.node_id
    return is_done and not volume.is_installed


def install_error(view: View, volume: Volume) -> str:
    """Return why the home cannot put a transfer's data in place; empty if nothing is known."""
    home = view.node(volume.node_id)
    if home is None or home.status.state is NodeState.DOWN or is_missing(view, volume):
        return advice.on_obstacle(view, volume, advice.obstacle_of(view, volume))
    local = home.volumes.named(volume.spec.name) if home.volumes is not None else None
    return local.error if local is not None else ""


def placeholder_expiry(view: View, volume: Volume) -> int | None:
    """Return when (ns) to delete a volume that exists only because of a failed restore; None for other volumes.

    It stays while its failure is shown, and while a service mounts it, whose tasks would else start without data.
    """
    name, transfer = volume.spec.name, volume.transfer
    is_placeholder = volume.has_data and not volume.node_id and volume.generation == 1
    if not is_placeholder or volume.removals or is_busy(volume) or users_of(view, name):
        return None
    return 0 if transfer is None or transfer.is_cancelled else transfer.step_at + FAILURE_SHOWN


def stops_tasks(volume: Volume) -> bool:
    return volume.transfer is not None and volume.transfer.step in (TransferStep.STOPPING, TransferStep.FINISHING)


# Starting


def start_move(
    tx: Transaction, volume: Volume, to: Node | None, move_id: str, now: int, attempt: int = 0, is_forced: bool = False
) -> None:
    """Move the volume and those that must stay with it to `to`, or to a suitable node. Raises FailedPrecondition."""
    volumes = moving_together(tx, volume)
    for each in volumes:
        if reason := _why_immovable(tx, each):
            raise FailedPrecondition(reason)
    if not is_forced and (reason := _why_needed(tx, volumes)):
        raise FailedPrecondition(reason)
    if to is not None and to.id == volume.node_id:
        raise FailedPrecondition(f"volume {volume.spec.name} is on {volume.hostname} already")
    failed_on = volume.transfer.to_node if volume.transfer is not None and volume.transfer.error else ""
    target = choose_node(tx, volumes, RSYNC, to, exclude=volume.node_id, avoid=failed_on)
    transfer = VolumeTransfer(move_id, target.id, started_at=now, step_at=now, attempt=attempt, is_forced=is_forced)
    for each in volumes:
        tx.update(replace(each, transfer=transfer))


def start_restore(tx: Transaction, volume: Volume, transfer: VolumeTransfer) -> None:
    # `has_data` keeps tasks from starting with an empty volume if the restore fails.
    has_data = volume.has_data or not volume.node_id
    tx.update(replace(volume, transfer=transfer, has_data=has_data, awaits_restore=False))


def _why_needed(view: View, volumes: Sequence[Volume]) -> str:
    for volume in volumes:
        if reason := members.why_volume_is_needed(view, volume):
            return f"{reason}. Wait for the others, or run `pyswarm volume move --force {volume.spec.name}`"
    return ""


def _why_immovable(view: View, volume: Volume) -> str:
    name, home = volume.spec.name, view.node(volume.node_id)
    if volume.transfer is not None and volume.transfer.is_active:
        return f"{advice.on_transfer(view, name, volume.transfer)}: wait, or run `pyswarm volume move {name} --cancel`"
    if not volume.node_id or volume.removed:
        return f"volume {name} has no data that could move"
    if home is None or home.status.state is NodeState.DOWN or is_missing(view, volume):
        return advice.on_obstacle(view, volume, advice.obstacle_of(view, volume))
    if is_outdated(home):
        return f"{volume.hostname} cannot send volume {name}, because {OTHER_VERSION}: run `pyswarm node upgrade`"
    if lacks := missing_feature(home, RSYNC):
        return f"{volume.hostname} cannot send volume {name}: {lacks}"
    if not volume.is_installed:
        return f"{volume.hostname} has not prepared volume {name} yet: try again in a moment"
    return next(other_users(view, volume, home), "")


def other_users(view: View, volume: Volume, node: Node) -> Iterator[str]:
    """Yield a message for each task that uses the node's volume of this name, but does not follow the volume."""
    for task, _ in tasks_using(view, volume.spec.name):
        if task.node_id == node.id and is_live(task) and all(claim.volume_id != volume.id for claim in task.volumes):
            yield (
                f"task {task.service_name}.{task.place} uses the volume {volume.spec.name} of {hostname_of(node)}, "
                "but is not bound to it: stop that task first"
            )


def missing_feature(node: Node, feature: str) -> str:
    """Return what to do if the node lacks the feature; else an empty string."""
    return "" if has_feature(node, feature) else f"install {feature} on that node, such as with `apt install {feature}`"


def choose_node(
    view: View,
    volumes: Sequence[Volume],
    feature: str,
    wanted: Node | None,
    exclude: str = "",
    avoid: str = "",
    prefer: str = "",
) -> Node:
    """Return `wanted`, or the least loaded node that can take the volumes and their tasks.

    The node `prefer` is chosen first, and `avoid` last. Raises FailedPrecondition with the reasons if none is suitable.
    """
    nodes = [wanted] if wanted is not None else [node for node in view.nodes() if node.id != exclude]
    nodes.sort(key=lambda node: (node.id != prefer, node.id == avoid, *_load(view, node)))
    reasons = []
    for node in nodes:
        reason = why_unsuitable(view, volumes, node, feature)
        if not reason:
            return node
        reasons.append(f"{hostname_of(node)}: {reason}")
    listed = "; ".join(reasons[:3]) or "the cluster has no other node"
    start = "this node cannot" if wanted is not None else "no node can"
    raise FailedPrecondition(f"{start} take volume {volumes[0].spec.name} ({listed})")


def _load(view: View, node: Node) -> tuple[int, str]:
    return sum(map(is_live, view.tasks_of_node(node.id))), hostname_of(node)


def why_unsuitable(view: View, volumes: Sequence[Volume], node: Node, feature: str) -> str:
    """Return the first reason why the node cannot receive these volumes; empty if it can."""
    if node.status.state is not NodeState.READY:
        return "it is not ready"
    if is_outdated(node):
        return OTHER_VERSION
    if not is_usable(node):
        return f"its availability is {node.spec.availability.name.lower()}"
    if lacks := missing_feature(node, feature):
        return lacks
    for volume in volumes:
        if reason := _why_unsuitable_for(view, volume, node):
            return reason
    return ""


def _why_unsuitable_for(view: View, volume: Volume, node: Node) -> str:
    if not is_open_to(view, volume.spec.name, node):
        return "it is outside the team's constraints"
    if reason := next(other_users(view, volume, node), ""):
        return reason
    if node.id == volume.node_id:
        return ""
    owner = members.service_of(view, volume)
    if owner is not None and node.id in members.nodes_of_others(view, owner, volume.slot):
        return f"it has another member of {owner.spec.name}"
    for service in users_of(view, volume.spec.name):
        objections = objections_on(view, replace(example_task(service), slot=volume.slot), node)
        if objections:
            return f"it cannot run {service.spec.name}: {objections[0].reasons[0]}"
    return ""


def follow_drain(tx: Transaction, volume: Volume, move_id: str, now: int) -> int | None:
    """Start the move that the drain of the volume's home requires. After a failure, return when to try again (ns)."""
    last = volume.transfer
    has_failed = last is not None and last.step is TransferStep.FAILED and last.attempt > 0
    attempt = last.attempt + 1 if last is not None and has_failed else 1
    if last is not None and has_failed and now < (retry := retry_time(last)):
        return retry
    try:
        start_move(tx, volume, None, move_id, now, attempt)
    except FailedPrecondition as error:
        failed = VolumeTransfer(move_id, "", TransferStep.FAILED, now, now, error.message, attempt=attempt)
        tx.update(replace(volume, transfer=failed))
        return retry_time(failed)
    return None


def retry_time(failed: VolumeTransfer) -> int:
    return failed.step_at + min(FIRST_RETRY << min(max(failed.attempt - 1, 0), 10), LONGEST_RETRY)


# Continuing


def members_of(view: View, transfer: VolumeTransfer) -> list[Volume]:
    """Return the volumes of an active transfer."""
    volumes = view.find(Volume, "node", transfer.to_node)
    return [item for item in volumes if item.transfer and item.transfer.id == transfer.id and item.transfer.is_active]


def advance(tx: Transaction, transfer: VolumeTransfer, now: int) -> None:
    """Take the next step of an active transfer, if the present step has ended for all its volumes."""
    volumes = members_of(tx, transfer)
    if error := next(filter(None, (_failure(tx, volume, transfer) for volume in volumes)), ""):
        fail(tx, transfer, error, now)
        return
    if transfer.step is TransferStep.STOPPING:
        if not all(_has_stopped(tx, volume, transfer) for volume in volumes):
            return
    elif not all(progress_of(tx, volume).is_done for volume in volumes):
        return
    elif not transfer.is_move and len({progress_of(tx, volume).data_at for volume in volumes}) > 1:
        fail(tx, transfer, "the volumes' copies are of different times: try again, or choose a backup with --from", now)
        return
    step = TransferStep(transfer.step + 1)
    if step is TransferStep.STOPPING and not _may_stop_tasks(tx, transfer, volumes, now):
        return
    if step is TransferStep.FINISHING and not transfer.is_move:
        step = TransferStep.DONE
    for volume in volumes:
        arrived = _arrived(tx, volume, transfer, now) if step is TransferStep.DONE else volume
        own = volume.transfer or transfer
        if own.step is TransferStep.COPYING and not own.is_move:
            own = _with_result(own, progress_of(tx, volume))
        tx.update(replace(arrived, transfer=replace(own, step=step, step_at=now)))
    if transfer.step is TransferStep.COPYING:
        for volume in members_of(tx, transfer):
            _count_as_check(tx, volume.transfer or transfer, now)


def _count_as_check(tx: Transaction, restore: VolumeTransfer, now: int) -> None:
    """Let a backup count that has failed its check, if another node than its home has now restored it."""
    source = backed_up_volume(tx, restore)
    if source is None or not source.backup_check.failures or restore.to_node == source.backup_check.home_id:
        return
    newest = source.newest_snapshot
    if restore.restored_id == newest.id:
        check = replace(source.backup_check, finished_at=now, failures=0, error="", read_at=newest.at)
        tx.update(replace(source, backup_check=check))


def _may_stop_tasks(tx: Transaction, transfer: VolumeTransfer, volumes: Sequence[Volume], now: int) -> bool:
    """Return whether the gate lets the tasks stop. Fail the transfer if the wait may never end."""
    target = tx.node(transfer.to_node)
    if target is not None and may_return_soon(target):
        return False
    wait = wait_of(tx, transfer)
    if wait is not None and wait.awaited is Awaited.QUORUM:  # another member has failed during the copy
        fail(tx, transfer, _why_needed(tx, volumes), now)
    elif wait is not None and wait.awaited is Awaited.NODE:
        fail(tx, transfer, wait.text, now)
    return wait is None


def reason_to_stop(transfer: VolumeTransfer) -> StopReason:
    return StopReason.VOLUME_MOVE if transfer.is_move else StopReason.VOLUME_RESTORE


def wait_of(view: View, transfer: VolumeTransfer) -> Wait | None:
    """Return what an active transfer has to wait for before it stops the tasks of its volumes."""
    return why_users_must_stay(view, members_of(view, transfer), reason_to_stop(transfer))


def _with_result(restore: VolumeTransfer, result: VolumeJobStatus) -> VolumeTransfer:
    restored_id = result.snapshots[0].id if result.snapshots else ""
    return replace(restore, data_at=result.data_at, restored_id=restored_id, partner_snapshots=result.partner_snapshots)


def fail(tx: Transaction, transfer: VolumeTransfer, error: str, now: int) -> None:
    for volume in members_of(tx, transfer):
        own = volume.transfer or transfer
        failed = replace(own, step=TransferStep.FAILED, step_at=now, error=error, is_cancelled=error == CANCELLED)
        tx.update(replace(volume, transfer=failed))


def protect_writes_of(tx: Transaction, service: Service, task: Task, now: int) -> list[str]:
    """Keep a move from losing what a task without a claim writes on the move's source. Return the changed volumes' ids.

    A move in progress fails. After a completed move, the source's data no longer expires.
    """
    changed, claimed = [], {claim.name for claim in task.volumes}
    for mounted in mounted_by(service, task.slot or 1, task.spec):
        volume = tx.named(Volume, mounted.name)
        if volume is None or mounted.is_read_only or mounted.name in claimed:
            continue
        transfer = volume.transfer
        if volume.moved_from == task.node_id:
            tx.update(replace(volume, moved_from=""))
            changed.append(volume.id)
        elif volume.node_id == task.node_id and transfer is not None and transfer.is_active and transfer.is_move:
            changed += [member.id for member in members_of(tx, transfer)]
            user = f"{task.service_name}.{task.place}"
            fail(tx, transfer, f"task {user} has started on {volume.hostname}, but is not bound to the volume", now)
    return changed


def _failure(view: View, volume: Volume, transfer: VolumeTransfer) -> str:
    target, home = view.node(transfer.to_node), view.node(volume.node_id)
    if is_lost(target) or (target is not None and target.spec.availability is Availability.DRAIN):
        return f"{name_of_node(view, transfer.to_node)} is down, drained or removed"
    if target is not None and target.spec.availability is Availability.PAUSE:
        return f"{hostname_of(target)} is paused, so the volume's tasks could not start there"
    is_down = home is not None and is_lost(home)
    if (home is None and transfer.is_move) or (is_down and not transfer.node_is_off):
        return f"{volume.hostname} {advice.obstacle_of(view, volume)}"
    is_for_drain = transfer.attempt and transfer.is_move
    if is_for_drain and transfer.step is TransferStep.COPYING and not leaves_with_drain(view, volume):
        return CANCELLED
    received = status_of(view, transfer.to_node, transfer.id, volume, VolumeJobKind.RECEIVE)
    error, source = received.error or progress_of(view, volume).error, backed_up_volume(view, transfer)
    if error and source is not None and source.backup_check.failures:
        return f"{error}. The backup {advice.where_backup_lies(view, source)}"
    return error


def backed_up_volume(view: View, transfer: VolumeTransfer) -> Volume | None:
    """Return the volume whose backups the transfer restores, if it has known backups on that target."""
    source = view.named(Volume, transfer.of_volume) if transfer.target else None
    return source if source is not None and source.snapshots and source.backup.place == transfer.target else None


def _has_stopped(view: View, volume: Volume, transfer: VolumeTransfer) -> bool:
    """Return whether the tasks on the home have ended, or the home is off."""
    home = view.node(volume.node_id)
    if home is None or (home.status.state is NodeState.DOWN and transfer.node_is_off):
        return True
    return all(is_dead(task) for task in claimants(view, volume) if task.node_id == home.id)


def _arrived(view: View, volume: Volume, transfer: VolumeTransfer, now: int) -> Volume:
    arrived = next_generation(volume, view.node(transfer.to_node), has_data=True, origin=INCOMING)
    if transfer.is_move:
        return replace(arrived, moved_from=volume.node_id)
    if not volume.awaits_restore:  # a recovery restores the newest backup
        backup = replace(arrived.backup, follows_restore=True, failures=0)
        arrived = replace(arrived, restored_at=now, backup=backup)
    return replace(arrived, left=None)
