"""Finds the data of volumes that are not stored yet, and changes the homes of stored volumes."""

from dataclasses import replace
from typing import NamedTuple

from core.model import (
    BackupCheck,
    DataLeft,
    LocalState,
    LocalVolume,
    Node,
    Service,
    Task,
    TaskState,
    TransferStep,
    Volume,
    VolumeRuns,
    VolumeSpec,
)
from core.settings.volumes import BackupState, Policy
from manager.rules.bindings import Binding, present, slots_using, tasks_using
from manager.rules.nodes import follows_orders, hostname_of, is_usable
from manager.rules.tasks import in_order, is_live, was_rejected_by_manager
from manager.state.store import View

OTHER_COPY = "has another volume of this name"


class Found(NamedTuple):
    """The result of the search for a volume's data. If all fields are empty, the volume is new."""

    home: Node | None = None
    others: tuple[Node, ...] = ()
    """Further nodes that may have the data. Without `home`, a user must choose."""
    silent: Node | None = None
    """A connected node that has not reported its volumes yet."""


def may_have_written(task: Task) -> bool:
    """Return whether the task's container may have been started."""
    match task.status.state:
        case TaskState.SHUTDOWN:
            return task.status.container is not None or bool(task.status.started_at)
        case TaskState.REJECTED:
            return was_rejected_by_manager(task)
    return task.status.state >= TaskState.STARTING


def search(view: View, service: Service, binding: Binding) -> Found:
    """Find the data: on the node of a running task, else on the only node that has a volume with the name."""
    name = binding.mounted.name
    tasks = [(task, mounted) for task, mounted in tasks_using(view, name) if view.node(task.node_id) is not None]
    started = [(task, mounted) for task, mounted in tasks if may_have_written(task)]
    running = [(task, mounted) for task, mounted in started if is_live(task)]
    if running:
        running.sort(key=lambda item: (item[0].service_id != service.id, item[1].is_read_only, item[0].id))
        writers = (task for task, mounted in running[1:] if not mounted.is_read_only)
        home, *others = _nodes(view, [running[0][0], *writers])
        return Found(home, tuple(others))
    for node in view.nodes():
        if node.volumes is None and follows_orders(node):
            return Found(silent=node)
    # If a node that is not ready has never reported its volumes, only the task history shows that it has one.
    recent = _nodes(view, list(reversed(in_order(task for task, _ in started))))
    copies = {node.id: node for node in recent if node.volumes is None}
    copies |= {node.id: node for node, _ in present(view, name)}
    nodes = sorted(copies.values(), key=lambda node: (node not in recent[:1], not is_usable(node), hostname_of(node)))
    if len(nodes) == 1 or (nodes and binding.policy is Policy.PREFER):
        return Found(nodes[0], tuple(nodes[1:]))
    return Found(others=tuple(nodes))


def _nodes(view: View, tasks: list[Task]) -> list[Node]:
    """Return the tasks' nodes, each once."""
    return [node for node_id in dict.fromkeys(task.node_id for task in tasks) if (node := view.node(node_id))]


def mount_labels(view: View, name: str) -> dict[str, str] | None:
    """Return the volume's labels in all mounts; None if no service mounts it."""
    found = [mounted.labels for _, _, mounted in slots_using(view, name)]
    return {key: value for labels in reversed(found) for key, value in labels.items()} if found else None


def new_volume(view: View, volume_id: str, name: str) -> Volume:
    """Return a volume without a home."""
    return Volume(volume_id, spec=VolumeSpec(name), mount_labels=frozendict(mount_labels(view, name) or {}))


def adopted(view: View, volume_id: str, service: Service, slot: int, name: str, found: Found, now: int) -> Volume:
    """Return a new volume for the data that `search` has found."""
    assert found.home is not None
    other = found.others[0] if found.others else None
    return replace(
        new_volume(view, volume_id, name),
        node_id=found.home.id,
        hostname=hostname_of(found.home),
        has_data=True,
        service_name=service.spec.name,
        slot=slot,
        left=DataLeft(other.id, hostname_of(other), now, OTHER_COPY, is_other_copy=True) if other is not None else None,
    )


def next_generation(volume: Volume, home: Node | None, *, has_data: bool, origin: str = "") -> Volume:
    """Return the volume with the same data on `home`. Running backups end without a result."""
    return replace(
        volume,
        node_id=home.id if home is not None else "",
        hostname=hostname_of(home) if home is not None else "",
        generation=volume.generation + 1,
        has_data=has_data,
        is_installed=False,
        origin=origin,
        moved_from="",
        awaits_restore=False,
        backup=replace(volume.backup, run_id=""),
        standby=replace(volume.standby, run_id=""),
    )


def with_other_data(volume: Volume, home: Node | None, now: int, *, has_data: bool, origin: str = "") -> Volume:
    """Return the volume with the data that `home` has, or without data.

    A move in progress fails. The earlier backups and standby copies do not count as copies of this data.
    """
    transfer = volume.transfer
    if transfer is not None and transfer.is_active and transfer.is_move:
        transfer = replace(transfer, step=TransferStep.FAILED, step_at=now, error="the volume got another home")
    changed = next_generation(volume, home, has_data=has_data, origin=origin)
    return replace(
        changed,
        first_generation=changed.generation,
        replaced_at=now if volume.has_data or has_data else volume.replaced_at,
        data_settings=frozendict(),
        transfer=transfer,
        backup=VolumeRuns(place=volume.backup.place),
        standby=VolumeRuns(place=volume.standby.place),
    )


def left_behind(volume: Volume, reason: str, now: int, was_missing: bool = False) -> DataLeft:
    """Return where the data stays if the volume gets another home.

    If earlier data was left behind already, that record is kept, because the user has not dealt with it yet.
    """
    if volume.left is not None and not volume.left.is_other_copy:
        return volume.left
    return DataLeft(volume.node_id, volume.hostname, now, reason, was_missing=was_missing)


def is_checked(volume: Volume, check: BackupCheck) -> bool:
    """Return whether a check has ended for the volume's newest backup and its present home."""
    return bool(check.finished_at) and (check.data_at, check.home_id) == (volume.newest_snapshot.at, volume.node_id)


def backup_state(volume: Volume) -> BackupState:
    """Return the state of the newest backup, which must exist. During a check, the last result still holds."""
    check = volume.backup_check
    if check.failures:
        return BackupState.UNREADABLE
    is_read = check.read_at and (check.run_id or is_checked(volume, check))
    return BackupState.READABLE if is_read else BackupState.UNCHECKED


def report_of(view: View, volume: Volume) -> LocalVolume | None:
    """Return what the home has reported about the present generation."""
    home = view.node(volume.node_id)
    local = home.volumes.named(volume.spec.name) if home is not None and home.volumes is not None else None
    is_current = local is not None and (local.volume_id, local.generation) == (volume.id, volume.generation)
    return local if is_current else None


def rejoined_home(view: View, volume: Volume) -> tuple[int, Node] | None:
    """Return the generation and the node, if the volume's data is on a node with another id than the home's.

    A node that joins again has a new id. After a restore of the cluster, it may also have a newer generation.
    """
    marked = (
        (item.generation, node)
        for node, item in present(view, volume.spec.name)
        if item.volume_id == volume.id and item.generation >= volume.generation and node.id != volume.node_id
    )
    return max(marked, key=lambda item: item[0], default=None)


def is_missing(view: View, volume: Volume) -> bool:
    local = report_of(view, volume)
    return local is not None and local.state is not LocalState.PRESENT
