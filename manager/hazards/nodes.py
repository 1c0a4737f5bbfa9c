"""Rules for nodes that are drained, relabelled or removed."""

from collections.abc import Iterator

from core.docker.images import engine_name, reference_of
from core.model import Availability, Node, Service, Task
from core.settings.hazards import HazardCode
from core.settings.routes import is_router
from core.words import shortened
from manager.hazards.proposal import Hazard, Proposal
from manager.hazards.services import unmet_constraints
from manager.images.usage import last_copies_on
from manager.queries import members
from manager.queries.bindings import moves_on_drain, policy_of, users_of
from manager.queries.data import unbound_data
from manager.queries.nodes import hostname_of, is_silent
from manager.queries.paths import is_only_place
from manager.queries.tasks import example_task, holds_slot, is_live
from manager.scheduler.verdicts import objections_on
from manager.state.store import View
from manager.storage.paths import advice
from manager.storage.volumes.problems import homed_on

_LONGEST_LIST = 300
"""In bytes."""


def update(view: View, proposal: Proposal) -> Iterator[Hazard]:
    node = proposal.updated_node
    if node is None:
        return
    if node.spec.availability is Availability.DRAIN:
        yield from of_drain(view, node)
        return
    for service, task in _tasks_on(view, node):
        yield from unmet_constraints(view, service, task, node)


def of_drain(view: View, node: Node) -> Iterator[Hazard]:
    """Yield what a drain means for the node's volumes and paths."""
    for volume in sorted(homed_on(view, node.id), key=lambda volume: volume.spec.name):
        name = volume.spec.name
        users = ", ".join(service.spec.name for service in users_of(view, name))
        stays = f"volume {name} stays on {volume.hostname}"
        move = f"To move it, run `pyswarm volume move {name}`"
        if moves_on_drain(view, volume, node):
            tasks = f", with the tasks of {users}" if users else ""
            yield Hazard(HazardCode.MOVED, f"volume {name} moves to another node{tasks}")
        elif not users:
            yield Hazard(HazardCode.LEFT_OVER, f"{stays}; no service uses it. {move}")
        elif members.service_of(view, volume):
            yield Hazard(HazardCode.STOPPED, f"{stays}, so {volume.service_name} has one member less. {move}")
        elif policy_of(view, volume.labels).waits:
            yield Hazard(HazardCode.STOPPED, f"{stays}, so the tasks of {users} stop. {move}")
        else:
            yield Hazard(HazardCode.SPLIT, f"{stays}, and tasks of {users} start elsewhere WITHOUT it")
    yield from (Hazard(HazardCode.STOPPED, text) for text in advice.of_drain(view, node))
    yield from _unbound_volumes(view, node)
    yield from _without_other_node(view, node)
    yield from _running_twice(view, node)


def _without_other_node(view: View, node: Node) -> Iterator[Hazard]:
    """Yield a hazard about the services that no other node has room for. Those with data have their own."""
    services = {service.spec.name: service for service, task in _tasks_on(view, node) if _only_moves(view, task)}
    names = [name for name, service in services.items() if not _fits_elsewhere(view, service, node)]
    if names:
        yield Hazard(HazardCode.STOPPED, f"no other node can take the tasks of {_listed(names)}, so they stop")


def _fits_elsewhere(view: View, service: Service, node: Node) -> bool:
    task = example_task(service)
    return any(not objections_on(view, task, other) for other in view.nodes() if other.id != node.id)


def _running_twice(view: View, node: Node) -> Iterator[Hazard]:
    """Yield a hazard about the tasks that wait for a silent node, because a drain ends this wait."""
    tasks = _tasks_on(view, node) if is_silent(node) else ()
    if names := {service.spec.name for service, task in tasks if holds_slot(task) and _only_moves(view, task)}:
        message = f"{hostname_of(node)} is down, and cannot stop its tasks: unless it is off, these then run twice"
        yield Hazard(HazardCode.SECOND_WRITER, f"{message}: {_listed(list(names))}")


def _only_moves(view: View, task: Task) -> bool:
    is_server = bool(task.slot) and task.main is None and task.job_iteration is None and not is_router(task)
    return is_server and not task.volumes and not is_only_place(view, task)


def removal(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield the warnings about a forced removal."""
    if node := proposal.removed_node:
        yield from (hazard._replace(refusal="") for hazard in refusals_of_removal(view, node, hostname_of(node)))
        yield from _unbound_volumes(view, node)


def refusals_of_removal(view: View, node: Node, name: str) -> Iterator[Hazard]:
    """Yield the data that only this node has. The leader refuses its removal for all clients, unless it is forced."""
    if volumes := [volume.spec.name for volume in homed_on(view, node.id)]:
        yield Hazard(
            HazardCode.HIDDEN,
            f"node {name} has the data of these volumes: {_listed(volumes)}",
            "Move, restore or forget them first, or add --force. If the node joins again, or has done so, the volumes "
            "then continue with their data",
        )
    if folders := advice.folders_on(view, node.id):
        yield Hazard(
            HazardCode.HIDDEN,
            f"node {name} has the data of these folders: {_listed(folders)}",
            "Run `pyswarm path adopt` or `pyswarm path forget` first, or add --force",
        )
    if images := [engine_name(reference_of(image.spec)) for image in last_copies_on(view, node.id)]:
        yield Hazard(
            HazardCode.HIDDEN,
            f"node {name} has the last copy of these images: {_listed(images)}",
            "Start it until `pyswarm image ls --all` shows another copy, push or deploy them again, or add --force",
        )


def _unbound_volumes(view: View, node: Node) -> Iterator[Hazard]:
    moving = {service.spec.name: service for service, task in _tasks_on(view, node) if task.slot}
    for name, service in sorted(moving.items()):
        for mount in unbound_data(view, service):
            if mount.is_volume:
                message = f"{mount} stays on {hostname_of(node)}, and tasks of {name} start elsewhere WITHOUT it"
                yield Hazard(HazardCode.SPLIT, message)


def _tasks_on(view: View, node: Node) -> Iterator[tuple[Service, Task]]:
    for task in filter(is_live, view.tasks_of_node(node.id)):
        if service := view.service(task.service_id):
            yield service, task


def _listed(names: list[str]) -> str:
    return shortened(", ".join(sorted(names)), _LONGEST_LIST)
