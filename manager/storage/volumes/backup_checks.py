"""Lets other nodes read each new backup. A backup that only the volume's home can read is lost together with it."""

from dataclasses import replace

from core.clock import SECOND
from core.ids import IdSource
from core.model import BackupCheck, BackupTarget, Node, NodeState, Role, Volume, VolumeJobKind
from core.settings.volumes import RESTIC, settings_of
from manager.rules.nodes import follows_orders, has_feature, hostname_of
from manager.state.store import View
from manager.storage.volumes.homes import is_checked
from manager.storage.volumes.runs import FIRST_RETRY, why_no_target
from manager.storage.volumes.transfers import status_of, why_unsuitable

MOST_READERS = 3
"""A check fails when so many nodes could not read the backup."""
_LONGEST_RETRY = 3600 * SECOND


def with_check(view: View, volume: Volume, ids: IdSource, now: int) -> tuple[Volume, int | None]:
    """Return the volume after the next step of the check of its newest backup, and when (ns) the next one is due."""
    if not volume.snapshots or volume.removed:
        return replace(volume, backup_check=BackupCheck()), None
    check, newest = volume.backup_check, volume.newest_snapshot.at
    if check.run_id:
        check = _continued(view, volume, ids, now)
    due = None if check.run_id else _due_time(volume, check)
    if due is not None and due <= now:
        # The home is asked only if no other node can be, to find out whether the repository is on another machine.
        reader = _next_reader(view, volume, ()) or view.node(volume.node_id)
        if reader is None or not _can_check(reader) or why_no_target(view, volume.backup.place):
            due = now + FIRST_RETRY
        else:
            writer = check.writer if check.data_at == newest else volume.hostname
            check = replace(check, data_at=newest, writer=writer, home_id=volume.node_id)
            check, due = replace(check, run_id=ids(), node_id=reader.id, tried=()), None
    return replace(volume, backup_check=check), due


def _due_time(volume: Volume, check: BackupCheck) -> int | None:
    if not is_checked(volume, check):
        return 0
    if check.failures and settings_of(volume.labels).backup is not None:
        return check.finished_at + min(FIRST_RETRY << min(check.failures - 1, 20), _LONGEST_RETRY)
    return None


def _continued(view: View, volume: Volume, ids: IdSource, now: int) -> BackupCheck:
    check = volume.backup_check
    node = view.node(check.node_id)
    if node is None or node.status.state is NodeState.DOWN:
        return replace(check, run_id="", finished_at=0)  # this says nothing about the backup, so a check is due again
    status = status_of(view, node.id, check.run_id, volume, VolumeJobKind.CHECK_BACKUP)
    if not status.is_done:
        return check
    if not status.error and (node.id != check.home_id or status.is_remote):
        return replace(check, run_id="", tried=(), finished_at=now, failures=0, error="", read_at=check.data_at)
    tried = (*check.tried, node.id)
    if check.home_id not in tried:
        reader = _next_reader(view, volume, tried)
    elif check.tried or not status.error:
        reader = _next_witness(view, volume, tried)
    else:
        reader = None
    if len(tried) < MOST_READERS and reader is not None:
        return replace(check, run_id=ids(), node_id=reader.id, tried=tried)
    error = status.error and f"{hostname_of(node)}: {status.error}"
    return replace(check, run_id="", tried=(), finished_at=now, failures=check.failures + 1, error=error)


def _next_reader(view: View, volume: Volume, tried: tuple[str, ...]) -> Node | None:
    """Return a node other than the home, if possible one that has read the last backup.

    The reader gets the repository's password. So it is a node on which a restore could run, or else a manager.
    """
    others = [node for node in view.nodes() if node.id not in (volume.node_id, *tried) and _can_check(node)]
    others.sort(key=lambda node: (node.id != volume.backup_check.node_id, not _is_manager(node), hostname_of(node)))
    suitable = (node for node in others if not why_unsuitable(view, [volume], node, RESTIC))
    return next(suitable, None) or next(filter(_is_manager, others), None)


def _next_witness(view: View, volume: Volume, tried: tuple[str, ...]) -> Node | None:
    """Return a node that looks for the snapshot's file in a folder, after only the home was allowed to read it.

    This needs no password, so the node may be one that the service's constraints exclude.
    """
    target = view.named(BackupTarget, volume.backup.place)
    if target is None or not target.spec.url.startswith("/"):
        return None
    others = (node for node in view.nodes() if node.id not in tried and follows_orders(node))
    return min(others, key=hostname_of, default=None)


def _is_manager(node: Node) -> bool:
    return node.role is Role.MANAGER


def _can_check(node: Node) -> bool:
    return follows_orders(node) and has_feature(node, RESTIC)
