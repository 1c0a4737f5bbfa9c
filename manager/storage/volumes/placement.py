"""Tells the scheduler where a task with bound volumes must run, and records the task's claims."""

from dataclasses import replace

from core.ids import IdSource
from core.model import Node, Service, StatusCode, Task, TransferStep, Volume, VolumeClaim
from core.settings.volumes import GROUP
from manager.allocator.hostnames import name_of
from manager.rules.bindings import Binding, bindings_of, claimants, must_be_replaced
from manager.rules.mounts import may_have_volumes
from manager.rules.nodes import hostname_of
from manager.rules.tasks import is_dead, is_live
from manager.rules.teams import team_of
from manager.rules.update_order import is_safe
from manager.scheduler.bound import Destination
from manager.state.store import Transaction, View
from manager.storage.volumes import advice, homes

WAITS = "waits for its data: "
"""The beginning of the reason that is stored on a waiting task."""


class VolumePlacement:
    def __init__(self, ids: IdSource) -> None:
        self._ids = ids

    def concerns(self, view: View, task: Task) -> bool:
        return may_have_volumes(view, task) and bool(_bindings(view, task))

    def destination(self, tx: Transaction, task: Task, now: int) -> Destination:
        service = tx.service(task.service_id)
        assert service is not None, "tasks without a service have no bindings"
        for binding in _bindings(tx, task):
            reason = store_found(tx, service, task.slot, binding, self._ids, now)
            if reason:
                return waiting_for_data(reason)
        bindings = _bindings(tx, task)
        for volume in (binding.volume for binding in bindings if binding.volume is not None):
            if reason := _why_locked(tx, volume):
                target = volume.transfer.to_node if volume.transfer and volume.transfer.is_active else ""
                return waiting_for_data(reason)._replace(next_node_id=target)
        settled = [(item.volume, item.policy) for item in bindings if item.volume and _is_settled(tx, item.volume)]
        pinned = [volume for volume, policy in settled if policy.waits]
        # The policy `prefer` must not abandon data that a user has just brought to another node than the task's others.
        usable = [volume for volume, _ in settled if not advice.obstacle_of(tx, volume)]
        brought = [volume for volume in usable if volume.origin]
        if pinned:  # their policy is to wait for the data
            return _to_home(tx, [*pinned, *brought])
        if brought and len({volume.node_id for volume in usable}) > 1:
            return _to_home(tx, usable)
        for volume, _ in settled:
            obstacle = advice.obstacle_of(tx, volume)
            if obstacle == advice.NOT_CONNECTED:  # the leader has not heard from the home yet, which is no failure
                return _to_home(tx, [volume])
            if obstacle in ("", advice.LOST):  # the home can run tasks, even if it has lost the data
                return Destination(volume.node_id, may_leave=True)
        usable_others = (volume for volume in _of_same_group(tx, bindings) if not advice.obstacle_of(tx, volume))
        return next((Destination(volume.node_id, may_leave=True) for volume in usable_others), Destination())

    def explain(self, view: View, task: Task, node: Node, objection: str) -> str:
        bindings = _bindings(view, task)
        volumes = [*(binding.volume for binding in bindings), *_of_same_group(view, bindings)]
        name = next(volume.spec.name for volume in volumes if volume is not None and volume.node_id == node.id)
        return (
            f"{WAITS}volume {name} is on {hostname_of(node)}, which cannot take the task ({objection}). "
            f"Change that, or move the volume with `pyswarm volume move {name}`"
        )

    def claim(self, tx: Transaction, task: Task, node: Node, now: int) -> tuple[VolumeClaim, ...]:
        claims = []
        for binding in _bindings(tx, task):
            volume = self._on_node(tx, binding, node, now)
            if volume is None:
                continue
            if binding.is_owner:
                volume = with_owner(tx, volume, task)
            if binding.volume is None:
                tx.create(volume)
            elif volume != binding.volume:
                tx.update(volume)
            claims.append(claim_on(volume, binding))
        return tuple(claims)

    def _on_node(self, view: View, binding: Binding, node: Node, now: int) -> Volume | None:
        """Return the volume with `node` as its home; None if other tasks keep it on its present home."""
        volume = binding.volume
        if volume is None:
            volume = homes.new_volume(view, self._ids(), binding.mounted.name)
        if not volume.node_id:
            return replace(volume, node_id=node.id, hostname=hostname_of(node))
        is_lost = volume.has_data and homes.is_missing(view, volume)
        if volume.node_id == node.id and not is_lost:
            return volume
        if not is_lost and any(is_live(task) and not must_be_replaced(view, task) for task in claimants(view, volume)):
            return None
        left = volume.left
        if _is_settled(view, volume):
            obstacle = advice.obstacle_of(view, volume)
            left = homes.left_behind(
                volume, obstacle or "could not take the task", now, was_missing=obstacle == advice.LOST
            )
        return replace(homes.with_other_data(volume, node, now, has_data=False), left=left)


def store_found(tx: Transaction, service: Service, slot: int, binding: Binding, ids: IdSource, now: int) -> str:
    """Store the volume if it is not stored yet and a node has it. Return why the home is unknown, if so."""
    name = binding.mounted.name
    if binding.volume is not None:
        return ""
    found = homes.search(tx, service, binding)
    if found.silent is not None:
        return f"{hostname_of(found.silent)} has not reported yet whether it has volume {name}"
    if found.home is not None:
        tx.create(homes.adopted(tx, ids(), service, slot, name, found, now))
    elif found.others:
        return advice.on_several_copies(name, found.others)
    return ""


def claim_on(volume: Volume, binding: Binding) -> VolumeClaim:
    return VolumeClaim(volume.id, volume.spec.name, volume.generation, binding.is_shared)


def with_owner(view: View, volume: Volume, task: Task) -> Volume:
    """Record the task's slot as the volume's owner, unless another service is the owner."""
    if volume.service_name != task.service_name and view.service_by_name(volume.service_name) is not None:
        return volume
    service = view.service(task.service_id)
    if service is not None and is_safe(view, service) and (hostname := name_of(task)):
        volume = replace(volume, task_hostname=hostname)
    return replace(volume, service_name=task.service_name, slot=task.slot)


def _bindings(view: View, task: Task) -> list[Binding]:
    service = view.service(task.service_id)
    return bindings_of(view, service, task.slot, task.spec) if service is not None else []


def _of_same_group(view: View, bindings: list[Binding]) -> list[Volume]:
    """Return the volumes with a home that share a group with one of these. Each team has its own groups."""
    groups = {binding.mounted.labels.get(GROUP) for binding in bindings} - {None, ""}
    found = (volume for volume in (view.all(Volume) if groups else ()) if volume.labels.get(GROUP) in groups)
    found = (one for one in found if team_of(view, one.spec.name) == team_of(view, bindings[0].mounted.name))
    return sorted((volume for volume in found if _is_settled(view, volume)), key=lambda volume: volume.spec.name)


def _is_settled(view: View, volume: Volume) -> bool:
    """Return whether the home has data, or a task that may write some."""
    return bool(volume.node_id) and (volume.has_data or not all(map(is_dead, claimants(view, volume))))


def _why_locked(view: View, volume: Volume) -> str:
    """Return why no task may use the volume now, on any node."""
    name, transfer = volume.spec.name, volume.transfer
    if volume.removed:
        return f"volume {name} is being removed"
    if transfer is not None and transfer.is_active:
        has_no_home = not volume.node_id or (not transfer.is_move and advice.obstacle_of(view, volume))
        if transfer.step is not TransferStep.COPYING or has_no_home:
            return advice.on_transfer(view, name, transfer)
    if volume.awaits_restore:
        return f"volume {name} is not restored yet: see `pyswarm explain`"
    if volume.has_data and not volume.node_id:
        return (
            f"the restore of volume {name} has failed. Restore it again, or start with an empty volume with "
            f"`pyswarm volume forget {name}`"
        )
    return ""


def waiting_for_data(reason: str) -> Destination:
    return Destination(reason=WAITS + reason, code=StatusCode.WAITS_FOR_DATA)


def _to_home(view: View, volumes: list[Volume]) -> Destination:
    first = volumes[0]
    for volume in volumes:
        if obstacle := advice.obstacle_of(view, volume):
            return waiting_for_data(advice.on_obstacle(view, volume, obstacle))
    for volume in volumes:
        if volume.node_id != first.node_id:
            return waiting_for_data(
                f"volume {first.spec.name} is on {first.hostname}, but volume {volume.spec.name} is on "
                f"{volume.hostname}. Run `pyswarm volume move {volume.spec.name} --to {first.hostname}`"
            )
    return Destination(first.node_id)
