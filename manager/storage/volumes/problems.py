"""Describes what needs attention about volumes, and what a change means for them. Each text has its remedy."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from core.clock import SECOND
from core.docker.project_files import CONTENT_LABEL
from core.errors import FailedPrecondition
from core.known_software import software_of
from core.model import (
    CopyKind,
    Node,
    Objection,
    Service,
    ServiceSpec,
    StatusCode,
    Task,
    TaskState,
    TransferStep,
    Volume,
    VolumeRuns,
    VolumeSpec,
    VolumeTransfer,
)
from core.settings.volumes import BACKUP, SHARING, BackupMode, Policy, Sharing, own_labels, settings_of
from core.units import format_size
from manager.rules.bindings import (
    Binding,
    bindings_of,
    can_bind,
    exclusive_volumes,
    has_order_start_first,
    has_slot_volumes,
    leaves_with_drain,
    needs_several_nodes,
    policy_of,
    present,
    size_of,
    users_of,
)
from manager.rules.databases import is_database
from manager.rules.mounts import Mounted, has_named_volumes, mounted_by, volumes_of_slot
from manager.rules.nodes import hostname_of, is_silent, name_of_node
from manager.rules.tasks import is_live
from manager.state.store import View
from manager.storage.volumes import advice, homes, partners, recovery, transfers
from manager.storage.volumes.placement import WAITS
from manager.storage.volumes.runs import Plan, default_backup, is_overdue, why_no_target
from manager.storage.volumes.transfers import FAILURE_SHOWN

_OTHER_CLUSTER_SHOWN = 48 * 3600 * SECOND
LONG_PAUSE = 5 * SECOND
"""A longer pause (ns) of a backup or standby copy is a problem, because clients begin to time out."""
_CONTAINER_ID = re.compile("[0-9a-f]{12}")
_MOST = 20
"""The maximum number of texts about one service."""


class Problem(NamedTuple):
    """A problem that a task has with a volume."""

    text: str
    waiting: str = ""
    """The task's name, if `text` is the reason why it waits for its data."""
    volume: Volume | None = None
    """Set if the problem is the volume's own, and the same for all its tasks."""

    def __str__(self) -> str:
        return f"{self.waiting} {WAITS}{self.text}" if self.waiting else self.text


def of_volume(view: View, volume: Volume, now: int) -> list[str]:
    found = []
    if volume.node_id and volume.has_data and not volume.removed and policy_of(view, volume.labels) is not Policy.ANY:
        obstacle = advice.obstacle_of(view, volume)
        is_needed = bool(users_of(view, volume.spec.name))
        if obstacle in (advice.REMOVED, advice.LOST) or (is_needed and obstacle in (advice.DOWN, advice.DRAINED)):
            found.append(advice.on_obstacle(view, volume, obstacle))
    if reason := recovery.why_waiting(view, volume):
        found.append(reason)
    return [*found, *_of_data(view, volume, now)]


def _of_data(view: View, volume: Volume, now: int) -> Iterator[str]:
    """Yield the problems that do not depend on the state of the home."""
    name, settings, transfer = volume.spec.name, settings_of(volume.labels), volume.transfer
    if volume.left is not None:
        yield _on_left(view, volume)
    if (local := homes.report_of(view, volume)) is not None and local.error:
        yield f"{volume.hostname} cannot prepare volume {name}: {local.error}"
    if transfer is not None and transfer.step is TransferStep.FAILED:
        if leaves_with_drain(view, volume):
            yield f"volume {name} cannot leave the drained node {volume.hostname}, and tries again: {transfer.error}"
        elif volume.awaits_restore:
            yield f"the restore of volume {name} has failed, and is tried again: {transfer.error}"
        elif not transfer.is_cancelled and not transfer.attempt and now < transfer.step_at + FAILURE_SHOWN:
            yield (
                f"the {'move' if transfer.is_move else 'restore'} of volume {name} has failed: {transfer.error}. "
                f"To end this warning, run `pyswarm volume move {name} --cancel`"
            )
    if settings.backup is not None:
        yield from of_runs(f"the backup of volume {name}", volume.backup, settings.backup, now)
        if volume.backup_check.failures:
            yield (
                f"the backup of volume {name} does not count: it {advice.where_backup_lies(view, volume)}. Use a "
                "target that other nodes can read, such as S3, SFTP or a network filesystem that they mount"
            )
        yield from _of_shared_repository(volume, now)
        yield from _on_missing_hostname(view, volume)
    if settings.standby is not None:
        yield from of_runs(f"the standby copy of volume {name}", volume.standby, settings.standby, now)
    yield from _on_long_pauses(volume)
    if volume.removal_error:
        yield f"data of volume {name} could not be deleted: {volume.removal_error}"


def _of_shared_repository(volume: Volume, now: int) -> Iterator[str]:
    """Report recent snapshots of another cluster. Those from before the volume's creation may be of a removed one."""
    since = max(volume.meta.created_at, now - _OTHER_CLUSTER_SHOWN)
    if any(item.owner and not volume.owns(item) and item.at > since for item in volume.snapshots):
        yield (
            f"another cluster also backs up a volume {volume.spec.name} to {volume.backup.place}, and can read this "
            "one's backups. Give each cluster its own URL; this warning ends two days later"
        )


def _on_missing_hostname(view: View, volume: Volume) -> Iterator[str]:
    """Report data that needs a host name from a container's id. Another cluster would choose another name."""
    service, hostname = view.service_by_name(volume.service_name), volume.task_hostname
    if service is None or service.spec.task.container.hostname or not _CONTAINER_ID.fullmatch(hostname):
        return
    software = software_of(service.spec.task.container.image)
    if software is not None and software.needs_hostname:
        yield (
            f"the backups of volume {volume.spec.name} lack the host name under which {software.name} files its data, "
            f"so it would start empty after a restore in another cluster. Give {service.spec.name} "
            f"`hostname: {hostname}`"
        )


def _on_long_pauses(volume: Volume) -> Iterator[str]:
    name, settings = volume.spec.name, settings_of(volume.labels)
    remedy = f"Reduce the load on {volume.hostname}, keep its volumes on XFS or btrfs"
    if settings.backup and settings.backup_mode is BackupMode.PAUSE and _has_paused_long(volume.backup):
        yield (
            f"the last backup of volume {name} paused its tasks for {volume.backup.pause / SECOND:.0f} s. {remedy}, or "
            f"back up a dump: `pyswarm volume update {name} --backup-mode live --backup-before COMMAND`"
        )
    if settings.standby and _has_paused_long(volume.standby):
        yield (
            f"the last standby copy of volume {name} paused its tasks for {volume.standby.pause / SECOND:.0f} s. "
            f"{remedy}, or use the database's own replication"
        )


def _has_paused_long(runs: VolumeRuns) -> bool:
    return runs.pause > LONG_PAUSE and not runs.error  # a failure has its own text


def _on_left(view: View, volume: Volume) -> str:
    name, left = volume.spec.name, volume.left
    assert left is not None
    keep = f"To keep the present data, run `pyswarm volume adopt {name} --node {volume.hostname}`"
    if left.is_other_copy:
        return (
            f"volume {name} is on {volume.hostname}, but {left.hostname} {left.reason}. To use that one, run "
            f"`pyswarm volume adopt {name} --node {left.hostname}`. {keep}"
        )
    start = f"volume {name} started on {volume.hostname} without its data of {advice.time_of(left.at)}"
    if left.was_missing:
        return f"{start}, because it was missing on {left.hostname}. Restore a backup if you have one. {keep}"
    command = f"pyswarm volume adopt {name} --node {left.hostname}"
    if left.node_id == volume.node_id:
        copies = [copy for node, copy in advice.copies_of(view, name) if node.id == left.node_id]
        aside = min((copy for copy in copies if copy.kind is CopyKind.SET_ASIDE), key=lambda c: c.at, default=None)
        command += f" --copy {aside.id if aside is not None else 'ID'}"
    why = left.reason.replace("is ", "was ", 1) if left.reason.startswith("is ") else left.reason
    ways = f"To return to it, run `{command}` when {left.hostname} is ready"
    if advice.standby_copies(view, name):
        ways += f", or promote its standby copy with `pyswarm volume restore {name} --from standby`"
    elif not all(map(volume.has_data_of, volume.own_snapshots)):
        ways += f", or restore one of `pyswarm volume backups {name}`"
    return f"{start}. The data is on {left.hostname}, which {why}. {ways}. {keep}"


def of_runs(subject: str, runs: VolumeRuns, plan: Plan, now: int) -> Iterator[str]:
    newest = (
        f"the last good one is of {advice.time_of(runs.data_at)}"
        if runs.data_at
        else "there is no good one of the present data"
    )
    if runs.error:
        yield f"{subject} has failed ({newest}): {runs.error}" + ". The next attempt is running" * bool(runs.run_id)
    elif is_overdue(runs, plan, now):
        reason = why_run_waits(runs)
        yield f"{subject} is overdue: {newest}" + (f". It waits: {reason}" if reason else "")


def of_service(view: View, service: Service, now: int) -> list[str]:
    return list(map(str, of_tasks(view, service, filter(is_live, view.tasks_of_service(service.id)), now)))


def of_tasks(view: View, service: Service, live: Iterable[Task], now: int) -> list[Problem]:
    if not (has_named_volumes(service.spec.task) or can_bind(view, service)):
        return []
    found: dict[str, Problem] = {}
    for task in sorted(live, key=lambda task: (task.slot, task.id)):
        found.update({str(problem): problem for problem in _of_task(view, task, now)})
        if len(found) >= _MOST:
            break
    return list(found.values())


def of_task(view: View, task: Task, now: int) -> Iterator[str]:
    return map(str, _of_task(view, task, now))


def _of_task(view: View, task: Task, now: int) -> Iterator[Problem]:
    service = view.service(task.service_id)
    if service is None:
        return
    label, node = f"{task.service_name}.{task.place}", view.node(task.node_id)
    is_assigned = task.status.state >= TaskState.ASSIGNED
    if not is_assigned and task.status.code == StatusCode.WAITS_FOR_DATA:
        yield Problem(task.status.err.removeprefix(WAITS), label)
    claimed = {claim.name for claim in task.volumes}
    for mounted in volumes_of_slot(view, service, task.slot or 1, task.spec):
        volume = view.named(Volume, mounted.name)
        if node is not None and is_assigned and _has_other_options(node, mounted):
            yield Problem(_on_options(mounted, [node]))
        if volume is None or not task.slot or policy_of(view, volume.labels) is Policy.ANY:
            continue
        if mounted.name in claimed:
            if (obstacle := advice.obstacle_of(view, volume)) in (advice.DOWN, advice.LOST):
                yield Problem(advice.on_obstacle(view, volume, obstacle), label)
            elif node is not None and _must_set_aside(node, volume):
                yield from (Problem(text, label) for text in transfers.other_users(view, volume, node))
        elif node is not None and is_assigned and _runs_away(view, service, volume, node):
            yield Problem(
                f"{label} runs away from its data: it uses a separate volume {mounted.name} on "
                f"{hostname_of(node)}, and the data is on {volume.hostname}"
            )
        yield from (Problem(text, volume=volume) for text in _of_data(view, volume, now))


def _runs_away(view: View, service: Service, volume: Volume, node: Node) -> bool:
    has_own_volume = size_of(view, service) > 1 and needs_several_nodes(view, service)
    return volume.has_data and node.id != volume.node_id and not has_own_volume


def _must_set_aside(home: Node, volume: Volume) -> bool:
    """Return whether the home has other data in the volume's place. It cannot move that while a container uses it."""
    local = home.volumes.named(volume.spec.name) if home.volumes is not None else None
    if local is None or volume.is_installed:
        return False
    return bool(volume.origin) or (local.volume_id == volume.id and not volume.has_data)


def progress_in(view: View, service: Service) -> list[str]:
    """Describe the moves, restores and waiting backups during which the service's tasks still run."""
    found = []
    for volume in _claimed_volumes(view, service):
        if volume.transfer is not None and volume.transfer.is_active:
            found.append(_on_progress(view, volume, volume.transfer))
        if reason := why_run_waits(volume.backup):
            found.append(f"the backup of volume {volume.spec.name} waits: {reason}")
    return found[:_MOST]


def _claimed_volumes(view: View, service: Service) -> Iterator[Volume]:
    """Yield each volume of the service's live tasks once."""
    live = filter(is_live, view.tasks_of_service(service.id))
    volume_ids = dict.fromkeys(claim.volume_id for task in live for claim in task.volumes)
    for volume_id in volume_ids:
        if volume := view.get(Volume, volume_id):
            yield volume


def _on_progress(view: View, volume: Volume, transfer: VolumeTransfer) -> str:
    text = advice.on_transfer(view, volume.spec.name, transfer)
    if reason := why_transfer_waits(view, volume):
        return f"{text}, and waits: {reason}"
    status = transfers.progress_of(view, volume)
    return f"{text}: {format_size(status.copied)} of {format_size(status.total)}" if status.total else text


def why_transfer_waits(view: View, volume: Volume) -> str:
    """Return why a move or restore that has copied its data does not stop the tasks yet; else an empty string."""
    transfer = volume.transfer
    if transfer is None or transfer.step is not TransferStep.COPYING or not transfers.progress_of(view, volume).is_done:
        return ""
    if is_silent(view.node(transfer.to_node)):
        return f"{name_of_node(view, transfer.to_node)} is down, and may return"
    wait = transfers.wait_of(view, transfer)
    return wait.text if wait else ""


def why_run_waits(runs: VolumeRuns) -> str:
    return runs.waits_for if runs.run_id else ""


def _has_other_options(node: Node, mounted: Mounted) -> bool:
    local = node.volumes.named(mounted.name) if node.volumes is not None else None
    # A mount without labels and options may be of an external volume, whose options the spec does not know.
    is_declared = bool(mounted.options or mounted.labels) and mounted.options is not None
    return is_declared and local is not None and not local.state and local.options != mounted.options


def _on_options(mounted: Mounted, nodes: list[Node]) -> str:
    hosts = ", ".join(sorted(map(hostname_of, nodes)))
    return (
        f"volume {mounted.name} exists on {hosts} with another driver or other driver_opts than the service asks "
        f"for, and tasks there use the old ones. Give the volume a new name, or remove the service and run "
        f"`docker volume rm {mounted.name}` there, which deletes the data that the volume keeps on that node"
    )


def _as_service(view: View, spec: ServiceSpec) -> Service:
    return replace(view.service_by_name(spec.name) or Service(), spec=spec)


def of_spec(view: View, spec: ServiceSpec) -> list[str]:
    """Return warnings about the volumes of a service that is created or updated."""
    service = _as_service(view, spec)
    if not (has_named_volumes(spec.task) or can_bind(view, service)):
        return []
    found = [text for mounted in mounted_by(service, 1) for text in _of_mount(view, service, mounted)]
    found += _on_separate_copies(view, service)
    if has_order_start_first(view, service) and (names := exclusive_after_update(view, service)):
        found.append(
            f"updates stop the old task first, because two tasks would write to volume {names[0]}. If that is safe, "
            f"give the volume the label {SHARING}=all (never for a database)"
        )
    return found


def check_backup_targets(view: View, spec: ServiceSpec, current: Service | None) -> None:
    """Raise FailedPrecondition if `spec` gives a volume a backup plan whose target is missing.

    The plans that `current` has already pass, so that it can still be scaled or repaired.
    """
    known = _backup_targets(view, current) if current is not None else set()
    for name, target in sorted(_backup_targets(view, Service(spec=spec)) - known):
        if reason := why_no_target(view, target):
            raise FailedPrecondition(f"volume {name} would get no backups, because {reason}")


def check_complete_backups(view: View, spec: ServiceSpec, current: Service | None) -> None:
    """Raise FailedPrecondition if a database's backups would leave out one of its volumes, unless `current` does so."""
    left_out = left_out_of_backups(view, Service(spec=spec))
    if left_out and (current is None or left_out != left_out_of_backups(view, current)):
        raise FailedPrecondition(
            f"the backups of {spec.name} would leave out {', '.join(left_out)}, so a restore could damage the "
            f"database: give each of its volumes the same {BACKUP} and mode, or `off` if it needs none"
        )


def left_out_of_backups(view: View, service: Service, slot: int = 1) -> list[str]:
    """Return the names of a database's volumes without a plan or `off`, if its backups pause it for another one.

    A backup in the mode `live` is that of a dump. Caches and copies of a project's files do not count.
    """
    if not is_database(service.spec.task.container):
        return []
    has_backups, left_out = False, []
    for mounted in volumes_of_slot(view, service, slot):
        stored = view.named(Volume, mounted.name) or Volume(spec=VolumeSpec(mounted.name))
        volume = replace(stored, mount_labels=frozendict(mounted.labels))
        labels = replace(volume, default_backup=default_backup(view, volume)).labels
        if mounted.is_read_only or mounted.options != "" or policy_of(view, labels) is Policy.ANY:
            continue
        has_backups |= partners.backup_terms(settings_of(labels)) is not None
        if BACKUP not in labels and CONTENT_LABEL not in labels:
            left_out.append(mounted.name)
    return sorted(left_out) if has_backups else []


def _backup_targets(view: View, service: Service) -> set[tuple[str, str]]:
    """Return the name and the target of each mounted volume that has a backup plan."""
    found = set()
    for mounted in mounted_by(service, 1):
        labels = _effective_labels(mounted, view.named(Volume, mounted.name))
        if plan := settings_of(labels).backup:
            found.add((mounted.name, plan.target))
    return found


def exclusive_after_update(view: View, service: Service) -> list[str]:
    """Return `exclusive_volumes` for a spec that is not stored yet, whose mounts may newly allow several writers."""
    shared = {
        mounted.name
        for mounted in mounted_by(service, 1)
        if settings_of(_effective_labels(mounted, view.named(Volume, mounted.name))).sharing is Sharing.ALL
    }
    return [name for name in exclusive_volumes(view, service) if name not in shared]


def _on_separate_copies(view: View, service: Service) -> Iterator[str]:
    """Yield a warning if settings keep the volumes that the service writes from being copied in one pause."""
    settings = {
        mounted.name: settings_of(_effective_labels(mounted, view.named(Volume, mounted.name)))
        for mounted in mounted_by(service, 1)
        if not mounted.is_read_only
    }
    kinds = (
        ("backups", partners.backup_terms, "backup target and mode"),
        ("standby copies", partners.standby_terms, "standby node"),
    )
    for copies, terms, wanted in kinds:
        names = sorted(name for name in settings if terms(settings[name]) is not None)
        if any(terms(settings[name]) != terms(settings[names[0]]) for name in names):
            yield (
                f"the {copies} of the volumes {', '.join(names)} are made at different moments, so they may not fit "
                f"together. If they belong to one database, give them the same {wanted}"
            )


def _of_mount(view: View, service: Service, mounted: Mounted) -> Iterator[str]:
    name = mounted.name
    volume = view.named(Volume, name)
    conflicting = [node for node, _ in present(view, name) if _has_other_options(node, mounted)]
    if conflicting:
        yield _on_options(mounted, conflicting)
    labels = _effective_labels(mounted, volume)
    for key, value in own_labels(mounted.labels).items():
        if labels[key] != value:
            yield f"the label {key} of volume {name} has no effect: `pyswarm volume update` set it to {labels[key]}"
    settings = settings_of(labels)
    if mounted.is_read_only or _is_bound(view, service, mounted):
        return
    if volume is None and (settings.backup or settings.standby):
        yield f"volume {name} gets no backups and no standby copy, because it is not bound to one node"
    if can_bind(view, service) and policy_of(view, labels) is not Policy.ANY:
        yield from _why_unbound(view, service, mounted)


def _effective_labels(mounted: Mounted, volume: Volume | None) -> Mapping[str, str]:
    """Return the mount's labels, with the cluster's plan, and overridden by those of `volume update`."""
    return mounted.labels if volume is None else replace(volume, mount_labels=frozendict(mounted.labels)).labels


def _is_bound(view: View, service: Service, mounted: Mounted) -> bool:
    if mounted.is_per_slot:
        slot = 1
    elif can_bind(view, service):
        slot = max(size_of(view, service), 1)  # the last slot
    else:
        return False
    return any(binding.mounted.name == mounted.name for binding in bindings_of(view, service, slot))


def _why_unbound(view: View, service: Service, mounted: Mounted) -> Iterator[str]:
    """Yield which setting of the service keeps a volume without driver options from being bound."""
    name = mounted.name
    is_plain = mounted.options == "" and not any(local.options for _, local in present(view, name))
    if not is_plain:
        return
    if has_order_start_first(view, service) and (mounted.is_per_slot or size_of(view, service) <= 1):
        yield (
            f"volume {name} does not stay with its task, because the service starts new tasks first and the placement "
            "is prefer. Set the placement pin, or use the update order stop-first"
        )


def plan_of(view: View, spec: ServiceSpec) -> list[str]:
    """Describe where the bound volumes of a service with this spec are."""
    service = _as_service(view, spec)
    by_name: dict[str, str] = {}
    if can_bind(view, service):
        last_slot = min(size_of(view, service), _MOST)
        for slot in range(1, last_slot + 1):
            for binding in bindings_of(view, service, slot):
                by_name[binding.mounted.name] = _plan_of_binding(view, service, binding)
    return list(by_name.values())


def _plan_of_binding(view: View, service: Service, binding: Binding) -> str:
    mounted = binding.mounted
    volume = binding.volume
    start = "with the project's files" if CONTENT_LABEL in mounted.labels else "empty"
    place = f"starts {start}, and stays on the node of its first task"
    if volume is None:
        search = homes.search(view, service, binding)
        if search.home is not None:
            place = f"exists on {hostname_of(search.home)}, and stays there"
        elif search.others:
            return advice.on_several_copies(mounted.name, search.others)
    elif volume.node_id:
        place = f"is on {volume.hostname}"
        if obstacle := advice.obstacle_of(view, volume):
            place += f", which {obstacle}"
    policy = policy_of(view, _effective_labels(mounted, volume))
    return f"volume {mounted.name} {place} (placement {policy})"


def homed_on(view: View, node_id: str) -> list[Volume]:
    """Return the bound volumes that have their data on the node."""
    volumes = (volume for volume in view.find(Volume, "node", node_id) if volume.node_id == node_id and volume.has_data)
    return [volume for volume in volumes if not volume.removed and policy_of(view, volume.labels) is not Policy.ANY]


def objections_to(view: View, service: Service, task: Task, node_id: str) -> tuple[Objection, ...]:
    """Return why its volumes keep a task from the node. A task without a slot stands for the service's next task."""
    size = size_of(view, service)
    slot = task.slot or (size + 1 if has_slot_volumes(view, service) else max(size, 1))
    bindings = bindings_of(view, service, slot, task.spec) if can_bind(view, service) else []
    volumes = (binding.volume for binding in bindings if binding.volume is not None and binding.policy.waits)
    elsewhere = [volume for volume in volumes if volume.has_data and volume.node_id not in ("", node_id)]
    reasons = tuple(f"volume {volume.spec.name} is on {volume.hostname}" for volume in elsewhere)
    return (Objection("volumes", reasons),) if reasons else ()
