"""Transactions for the commands that users give about volumes and backup targets."""

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import NamedTuple

from core.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound
from core.model import (
    BackupTarget,
    BackupTargetSpec,
    LocalState,
    Node,
    NodeState,
    TransferStep,
    Volume,
    VolumeAction,
    VolumeCommand,
    VolumeRemoval,
    VolumeTransfer,
)
from core.model.volumes import LATEST, STANDBY
from core.settings.unnamed_volumes import is_unnamed
from core.settings.volumes import (
    BACKUP,
    BACKUP_MODE,
    RESTIC,
    RSYNC,
    check_labels,
    check_name,
    is_name,
    parse_min_keep,
    settings_of,
)
from manager.rules import members
from manager.rules.bindings import claimants, policy_of, present, slots_using, tasks_using, users_of
from manager.rules.nodes import follows_orders, hostname_of, is_usable
from manager.rules.tasks import is_dead, is_live
from manager.rules.teams import team_of
from manager.state.store import Transaction, View, lookup
from manager.storage.target_secrets import check_credentials
from manager.storage.volumes import advice, homes, partners, problems, runs, transfers

_MAX_LABELS = 16_000
_SNAPSHOT_ID = re.compile(r"[0-9a-f]{4,64}")
_URL = re.compile(r"(/|(sftp|rest|s3|swift|b2|azure|gs|rclone):)[^\x00-\x1f]+")
_PASSWORD_IN_URL = re.compile(r"://[^/@]*:[^/@]*@")


class _Request(NamedTuple):
    command: VolumeCommand
    new_id: str
    now: int


def apply(tx: Transaction, command: VolumeCommand, new_id: str, now: int) -> None:
    """Carry out the command, or store it for the nodes. `new_id` is for the objects that the command creates.

    Raises NotFound, AlreadyExists, InvalidArgument and FailedPrecondition.
    """
    for name in filter(None, (command.name, command.new_name)):
        check_name(name)
    _ACTIONS[command.action](tx, _Request(command, new_id, now))


def _stored(view: View, name: str) -> Volume:
    volume = view.named(Volume, name) or view.get(Volume, name)
    if volume is not None:
        return volume
    if nodes := [hostname_of(node) for node, _ in present(view, name)]:
        raise NotFound(
            f"volume {name} has no home in the cluster; it exists on {', '.join(sorted(nodes))}. To give it a home, "
            f"run `pyswarm volume adopt {name} --node NODE`"
        )
    raise NotFound(f"volume {name} not found")


def _stored_or_new(tx: Transaction, name: str, new_id: str) -> Volume:
    if tx.named(Volume, name) is None and tx.get(Volume, name) is None:
        tx.create(homes.new_volume(tx, new_id, name))
    return _stored(tx, name)


def _check_home(view: View, volume: Volume, command: VolumeCommand) -> None:
    """Refuse to replace the data of a home that is down unless the operator says that it is off, and the reverse."""
    home = view.node(volume.node_id)
    if home is None:
        return
    is_down = home.status.state is NodeState.DOWN
    if is_down and not command.node_is_off:
        raise FailedPrecondition(
            f"volume {volume.spec.name} is on {volume.hostname}, which is down. If it has only lost its connection, "
            f"its tasks still run. Make sure that {volume.hostname} is off, then add --node-is-off"
        )
    if command.node_is_off and not is_down:
        raise FailedPrecondition(
            f"volume {volume.spec.name} is on {volume.hostname}, which is up. To replace its present data anyway, "
            "leave out --node-is-off"
        )


def _check_can_be_set_aside(view: View, volume: Volume, node: Node | None) -> None:
    """Refuse while a task that nothing stops uses the node's data. New tasks would wait for its end for ever."""
    if node is not None and (reason := next(transfers.other_users(view, volume, node), "")):
        raise FailedPrecondition(reason)


def _check_members_are_stopped(view: View, volume: Volume) -> None:
    """Refuse to give one member earlier data than the others have. It could stop replicating unnoticed."""
    service = members.service_of(view, volume)
    if service is None:
        return
    if any(is_live(task) and task.slot != volume.slot for task in view.tasks_of_service(service.id)):
        name = service.spec.name
        raise FailedPrecondition(
            f"volume {volume.spec.name} belongs to one member of {name}, and the others would keep their newer data. "
            f"To let this member copy theirs, run `pyswarm volume forget {volume.spec.name}`. To return the whole "
            f"service to earlier data, first run `pyswarm service scale {name}=0`"
        )


def _update(tx: Transaction, request: _Request) -> None:
    command = request.command
    volume = _stored(tx, command.name)
    check_labels(command.labels)
    kept = {key: value for key, value in volume.spec.labels.items() if key not in command.removed_labels}
    spec = replace(volume.spec, labels=frozendict({**kept, **command.labels}))
    if sum(len(key) + len(value) for key, value in spec.labels.items()) > _MAX_LABELS:
        raise InvalidArgument(f"the labels of a volume may have at most {_MAX_LABELS} characters in all")
    given = settings_of(command.labels)
    if given.backup is not None and (reason := runs.why_no_target(tx, given.backup.target)):
        raise FailedPrecondition(reason)
    if given.standby is not None and given.standby.node and lookup(tx, Node, given.standby.node).id == volume.node_id:
        raise InvalidArgument(f"{given.standby.node} is the volume's home: choose another node for the standby copy")
    tx.update(replace(volume, spec=spec))
    if given.backup is not None:
        _share_plan(tx, replace(volume, spec=spec))


def _share_plan(tx: Transaction, volume: Volume) -> None:
    """Give the volume's backup plan and mode to the volumes of the same database that would be left out."""
    plan = {key: value for key, value in volume.labels.items() if key in (BACKUP, BACKUP_MODE)}
    for service, slot, _ in list(slots_using(tx, volume.spec.name)):
        for name in problems.left_out_of_backups(tx, service, slot):
            if (other := tx.named(Volume, name)) is not None:
                tx.change(other, spec=replace(other.spec, labels=other.spec.labels | plan))


def _adopt(tx: Transaction, request: _Request) -> None:
    command = request.command
    if not command.node:
        raise InvalidArgument("name the node that has the data with --node")
    node = lookup(tx, Node, command.node)
    volume = transfers.idle(tx, _stored_or_new(tx, command.name, request.new_id))
    if node.id == volume.node_id and command.copy_id in ("", volume.origin) and not homes.is_missing(tx, volume):
        tx.update(replace(volume, left=None))  # the copy may have been adopted with a partner's
        return
    others = partners.of_adoption(tx, command)
    _adopt_on(tx, node, volume, command.copy_id, request)
    for other, copy in others:
        _adopt_on(tx, node, transfers.idle(tx, other), copy.id, request)


def _adopt_on(tx: Transaction, node: Node, volume: Volume, copy_id: str, request: _Request) -> None:
    origin = _take_unnamed(tx, node, volume, copy_id) if is_unnamed(copy_id) else _origin(tx, node, volume, copy_id)
    _check_members_are_stopped(tx, volume)
    if origin:
        _check_can_be_set_aside(tx, volume, node)
    if not is_usable(node) and not policy_of(tx, volume.labels).waits:
        host = hostname_of(node)
        raise FailedPrecondition(
            f"{host} takes no tasks, so they would start elsewhere without the data. First run "
            f"`pyswarm node update --availability active {host}`"
        )
    _check_home(tx, volume, request.command)
    tx.update(replace(homes.with_other_data(volume, node, request.now, has_data=True, origin=origin), left=None))


def _take_unnamed(tx: Transaction, node: Node, volume: Volume, name: str) -> str:
    """Delete the object of the unnamed volume `name`, whose data the node gives to `volume`. Return the name."""
    source = transfers.idle(tx, _stored(tx, name))
    if source.id == volume.id or team_of(tx, name) != team_of(tx, volume.spec.name):
        raise InvalidArgument(f"volume {volume.spec.name} cannot take over {name}: choose another name in its stack")
    if source.node_id != node.id or advice.obstacle_of(tx, source) not in ("", advice.DRAINED):
        raise FailedPrecondition(f"{hostname_of(node)} does not have volume {name} ready: see `pyswarm volume ls`")
    for task, _ in tasks_using(tx, name):
        if not is_dead(task):
            raise FailedPrecondition(
                f"volume {name} is in use: first run `pyswarm service scale {task.service_name}=0`"
            )
    tx.delete(Volume, source.id)
    return name


def _origin(view: View, node: Node, volume: Volume, copy_id: str) -> str:
    """Return the id of the copy to adopt, or an empty string for the engine's volume.

    A set-aside copy must be named, unless it is clearly the data that the volume has left behind.
    """
    name, host = volume.spec.name, hostname_of(node)
    if node.status.state is not NodeState.READY:
        raise FailedPrecondition(f"{host} is not ready: start it first")
    if node.volumes is None:
        raise FailedPrecondition(f"{host} has not reported its volumes yet: try again in a moment")
    copies = partners.set_aside_on(node, name)
    if copy_id:
        unnamed = (copy for copy in node.volumes.copies if copy.unnamed)
        copies += [copy for copy in unnamed if team_of(view, copy.name) == team_of(view, name)]
        if all(copy.id != copy_id for copy in copies):
            raise NotFound(f"{host} has no set-aside copy {copy_id} of {name}: see `pyswarm volume inspect --pretty`")
        return copy_id
    local = node.volumes.named(name)
    if local is not None and local.options:
        raise FailedPrecondition(f"volume {name} on {host} has a driver or driver options, so it cannot be bound")
    if local is not None and local.state is LocalState.MISSING:
        return ""  # the user may have created and filled the volume again; the node does not report that
    if local is not None and local.state is LocalState.PRESENT:
        is_kept = volume.moved_from == node.id and not volume.is_installed  # the move's target has not confirmed it
        if local.volume_id == volume.id and local.generation < volume.generation and not is_kept:
            raise FailedPrecondition(f"{host} is setting its copy of {name} aside: try again in a moment")
        return ""
    if not copies:
        raise NotFound(f"{host} has no data of volume {name}: see `pyswarm volume ls --all`")
    newest = copies[-1]
    if volume.left is None or volume.left.node_id != node.id or len(copies) > 1:
        raise FailedPrecondition(
            f"{host} has only earlier data of volume {name}. To return to the data that was set aside at "
            f"{advice.time_of(newest.at)}, add --copy {newest.id}. To take the present data there, run "
            f"`pyswarm volume move {name} --to {host}`"
        )
    return newest.id


def _forget(tx: Transaction, request: _Request) -> None:
    volume = transfers.idle(tx, _stored(tx, request.command.name))
    _check_home(tx, volume, request.command)
    is_repair = advice.obstacle_of(tx, volume) == advice.DOWN or any(
        map(members.fails_health_check, claimants(tx, volume))
    )
    if not is_repair and (reason := members.why_volume_is_needed(tx, volume)):
        raise FailedPrecondition(f"{reason}. Repair the other members first")
    if not homes.is_missing(tx, volume):
        _check_can_be_set_aside(tx, volume, tx.node(volume.node_id))
    name, standbys = volume.spec.name, advice.standby_copies(tx, volume.spec.name)
    if standbys and advice.obstacle_of(tx, volume) in (advice.DOWN, advice.REMOVED, advice.LOST):
        host = hostname_of(standbys[0][0])
        raise FailedPrecondition(
            f"the standby copy on {host} has the data of {name}, and the empty volume would replace it. Promote it "
            f"with `pyswarm volume restore {name} --from standby`, or delete it with "
            f"`pyswarm volume rm {name} --node {host} --copy {STANDBY}`"
        )
    tx.update(replace(homes.with_other_data(volume, None, request.now, has_data=False), left=None))


def _remove(tx: Transaction, request: _Request) -> None:
    command = request.command
    if bool(command.node) != bool(command.copy_id):
        raise InvalidArgument("to delete one copy, give both --node and --copy")
    if not tx.find(Node, "volume", command.name):
        _stored(tx, command.name)
    volume = _stored_or_new(tx, command.name, request.new_id)
    if not volume.removed:
        transfers.idle(tx, volume)
    if command.copy_id:
        removals = (*volume.removals, _copy_removal(tx, volume, request))
        # An object that only exists for this removal ends with it.
        tx.update(replace(volume, removals=removals, removal_error="", removed=volume.id == request.new_id))
        return
    name = volume.spec.name
    if users := users_of(tx, name):
        listed = ", ".join(service.spec.name for service in users)
        raise FailedPrecondition(f"volume {name} is in use by {listed}: remove it from the services first")
    nodes = {node.id: node for node in (*tx.find(Node, "volume", name), tx.node(volume.node_id)) if node is not None}
    able = [node for node in nodes.values() if follows_orders(node)]
    if len(able) < len(nodes) and not command.force:
        listed = ", ".join(sorted(hostname_of(node) for node in nodes.values() if node not in able))
        raise FailedPrecondition(
            f"volume {name} has data on {listed}, which is not ready or runs another version of pyswarm. "
            "Add --force to leave the data there"
        )
    if any(not is_dead(task) and tx.node(task.node_id) in able for task in claimants(tx, volume)):
        raise FailedPrecondition(f"a task that uses volume {name} is still stopping: try again in a moment")
    removals = tuple(VolumeRemoval(request.new_id, node.id) for node in able)
    tx.update(replace(volume, removals=removals, removal_error="", removed=True))


def _copy_removal(view: View, volume: Volume, request: _Request) -> VolumeRemoval:
    name, copy_id, node = volume.spec.name, request.command.copy_id, lookup(view, Node, request.command.node)
    host = hostname_of(node)
    if node.volumes is None or all(copy.id != copy_id for copy in node.volumes.copies_of(name)):
        raise NotFound(f"{host} has no copy {copy_id} of volume {name}: see `pyswarm volume inspect --pretty`")
    if node.status.state is not NodeState.READY:
        raise FailedPrecondition(f"{host} is not ready: start it first")
    if (node.id, copy_id) == (volume.node_id, volume.origin) and not volume.is_installed:
        raise FailedPrecondition(f"the copy {copy_id} is about to become volume {name}")
    return VolumeRemoval(request.new_id, node.id, copy_id)


def _move(tx: Transaction, request: _Request) -> None:
    command = request.command
    target = lookup(tx, Node, command.node) if command.node else None
    transfers.start_move(tx, _stored(tx, command.name), target, request.new_id, request.now, is_forced=command.force)


def _cancel(tx: Transaction, request: _Request) -> None:
    volume = _stored(tx, request.command.name)
    if volume.transfer is None or volume.transfer.step is TransferStep.DONE:
        raise FailedPrecondition(f"volume {volume.spec.name} is not being moved or restored")
    # Without its transfer, a volume has no warning about a failure.
    tx.update(replace(volume, awaits_restore=False, transfer=volume.transfer if volume.transfer.is_active else None))
    if volume.transfer.is_active:
        transfers.fail(tx, volume.transfer, transfers.CANCELLED, request.now)


def _backup(tx: Transaction, request: _Request) -> None:
    start_backup(tx, request.command.name, request.new_id, request.now)


def start_backup(tx: Transaction, ref: str, run_id: str, now: int, planned: partners.Groups = ()) -> None:
    """Start a manual backup of the volume with this name or id, and of its partners. Raises like `apply`."""
    volume = transfers.idle(tx, _stored(tx, ref))
    name, plan = volume.spec.name, settings_of(volume.labels).backup
    if plan is None:
        raise FailedPrecondition(
            f"volume {name} has no backups yet: run `pyswarm volume update {name} --backup TARGET`, with a target "
            "from `pyswarm volume target ls`"
        )
    if reason := runs.why_no_backup(tx, volume, plan.target):
        raise FailedPrecondition(reason)
    if not volume.has_data or not volume.node_id:
        raise FailedPrecondition(f"volume {name} has no data yet")
    if reason := runs.why_backup_waits(tx, volume):
        raise FailedPrecondition(f"{reason}. Try again later, or use the backup mode `live`, which pauses nothing")
    others = partners.of_copies(tx, volume, partners.backup_terms, planned)
    for each in (volume, *others):
        if not runs.can_run(tx, transfers.idle(tx, each)):
            obstacle = advice.obstacle_of(tx, each) or "has not prepared it yet"
            raise FailedPrecondition(advice.on_obstacle(tx, each, obstacle))
    # A backup that is running may lack the latest changes, so this one takes its place.
    run = runs.started(volume.backup, run_id, now, is_manual=True)
    runs.store(tx, volume, replace(volume, backup=replace(run, partners=partners.names_of(others))), now)


def _restore(tx: Transaction, request: _Request) -> None:
    command = request.command
    source = tx.named(Volume, command.name)
    is_trial = command.new_name not in ("", command.name)
    if is_trial:
        _check_new_name(tx, source, command)
    wanted = lookup(tx, Node, command.node) if command.node else None
    if command.snapshot.lower() == STANDBY:
        wanted = _standby_node(tx, command.name, wanted, is_trial)
        snapshot = STANDBY
        target = ""
    else:
        snapshot, target = _snapshot(tx, source, command)
    volume = transfers.idle(tx, _stored_or_new(tx, command.new_name or command.name, request.new_id))
    others = [transfers.idle(tx, other) for other in partners.of_restore(tx, command)]
    for each in (volume, *others):
        _check_members_are_stopped(tx, each)
        _check_home(tx, each, command)
    if wanted is None and volume.node_id and advice.obstacle_of(tx, volume) in ("", advice.LOST):
        wanted = tx.node(volume.node_id)
    feature = RSYNC if snapshot == STANDBY else RESTIC
    node = transfers.choose_node(tx, [volume, *others], feature, wanted, prefer=_backup_reader(source))
    transfer = VolumeTransfer(
        id=request.new_id,
        to_node=node.id,
        started_at=request.now,
        step_at=request.now,
        snapshot=snapshot,
        target=target,
        of_volume=command.name,
        node_is_off=command.node_is_off,
    )
    adds_partners = snapshot != STANDBY and not (is_trial or command.alone)
    transfers.start_restore(tx, volume, replace(transfer, adds_partners=adds_partners))
    for other in others:
        matching = partners.matching_copy(tx, command, volume, other)
        if matching:
            transfers.start_restore(tx, other, replace(transfer, snapshot=matching, of_volume=other.spec.name))


def _check_new_name(view: View, source: Volume | None, command: VolumeCommand) -> None:
    """Refuse a name that leads to the source itself, or to other data that the user has not asked to replace."""
    name = command.new_name
    known = view.named(Volume, name) or view.get(Volume, name)
    if known is not None and source is not None and known.id == source.id:
        raise InvalidArgument(f"{name} is volume {source.spec.name} itself: choose another name")
    if not command.replaces and (present(view, name) or (known is not None and known.node_id)):
        raise AlreadyExists(f"volume {name} exists already: choose another name, or add --replace to replace its data")


def _backup_reader(volume: Volume | None) -> str:
    """Return the id of the node that last checked the volume's backup; empty if there is none, or if it failed."""
    if volume is None or volume.backup_check.failures:
        return ""
    return volume.backup_check.node_id


def _standby_node(view: View, name: str, wanted: Node | None, is_trial: bool) -> Node:
    """Return the node with the newest standby copy. A trial may also use an older copy on the node `wanted`."""
    copies = advice.standby_copies(view, name)
    if not copies:
        raise NotFound(f"volume {name} has no standby copy")
    node, newest = copies[0]
    if wanted is None or wanted is node or (is_trial and any(other is wanted for other, _ in copies)):
        return wanted or node
    raise FailedPrecondition(
        f"the newest standby copy of {name}, of {advice.time_of(newest.at)}, is on {hostname_of(node)}: leave "
        "out --to, and move the volume afterwards"
    )


def _snapshot(view: View, source: Volume | None, command: VolumeCommand) -> tuple[str, str]:
    """Return the snapshot to restore, and the name of its backup target."""
    name, snapshot = command.name, command.snapshot.lower() or LATEST
    target = command.target or (source.backup.place if source is not None else "")
    if not target and advice.standby_copies(view, name):
        raise FailedPrecondition(f"volume {name} has no backups, but a standby copy: add `--from standby`")
    if not target:
        raise FailedPrecondition(
            f"no backups of volume {name} are known: name their backup target with --target. For a removed volume, "
            f"`pyswarm volume backups {name}` searches all targets"
        )
    if reason := runs.why_no_target(view, target):
        raise FailedPrecondition(reason)
    if snapshot != LATEST and not _SNAPSHOT_ID.fullmatch(snapshot):
        raise InvalidArgument(f"invalid snapshot {command.snapshot!r}: see `pyswarm volume backups {name}` for the ids")
    if not command.snapshot and source is not None and source.left is not None and _has_backups_of_other_data(source):
        raise FailedPrecondition(
            f"volume {name} has started without its data, and the newest backups lack that data too. Choose one from "
            f"`pyswarm volume backups {name}`, and add --from ID"
        )
    return snapshot, target


def _has_backups_of_other_data(volume: Volume) -> bool:
    """Return whether an empty start or an adoption lies between the volume's own snapshots."""
    return len({item.first_generation for item in volume.own_snapshots}) > 1


_ACTIONS: Mapping[VolumeAction, Callable[[Transaction, _Request], None]] = {
    VolumeAction.UPDATE: _update,
    VolumeAction.ADOPT: _adopt,
    VolumeAction.FORGET: _forget,
    VolumeAction.REMOVE: _remove,
    VolumeAction.MOVE: _move,
    VolumeAction.CANCEL: _cancel,
    VolumeAction.BACKUP: _backup,
    VolumeAction.RESTORE: _restore,
}


def check_target(view: View, spec: BackupTargetSpec) -> None:
    """Raise InvalidArgument for an invalid backup target, and NotFound if its secret does not exist."""
    if not is_name(spec.name) or spec.name.lower() in ("off", "false"):
        raise InvalidArgument(f"{spec.name!r} is not a valid name for a backup target: write it like offsite")
    check_url(spec.url)
    parse_min_keep(spec.min_keep)
    secret = view.secret_by_name(spec.secret)
    if secret is None:
        raise NotFound(f"secret {spec.secret} not found: create it with a line like RESTIC_PASSWORD=...")
    check_credentials(secret.spec.data)


def check_url(url: str) -> None:
    """Raise InvalidArgument unless a backup target can have this URL."""
    if _PASSWORD_IN_URL.search(url):
        raise InvalidArgument("the URL contains a password, which users could read: put it into the target's secret")
    if not _URL.fullmatch(url):
        raise InvalidArgument(
            f"invalid URL {url!r}: write it like s3:https://host/bucket, sftp:user@host:/folder or /mnt/backups"
        )


def check_target_unused(view: View, target: BackupTarget) -> None:
    """Raise FailedPrecondition if a volume is backed up to the target, or is being restored from it."""
    for volume in view.all(Volume):
        plan, transfer = settings_of(volume.labels).backup, volume.transfer
        names = (plan.target if plan else "", transfer.target if transfer and transfer.is_active else "")
        if target.spec.name.lower() in map(str.lower, names):
            raise FailedPrecondition(
                f"volume {volume.spec.name} uses the backup target {target.spec.name}: run "
                f"`pyswarm volume update {volume.spec.name} --backup off` first"
            )
