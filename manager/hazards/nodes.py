"""Rules for nodes that are drained, relabelled, promoted, demoted or removed."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.docker.images import engine_name, reference_of
from core.model import Availability, Node, Service, Task
from core.settings.hazards import HazardCode
from core.settings.routes import is_router
from manager.hazards.departures import WITHOUT_NODE, Departure, Fate, departures
from manager.hazards.proposal import Hazard, Proposal, for_services, listed
from manager.hazards.services import unmet_constraints
from manager.images.usage import last_copies_on
from manager.rules import members
from manager.rules.bindings import moves_on_drain, policy_of, users_of
from manager.rules.data import unbound_data
from manager.rules.nodes import hostname_of, is_silent
from manager.rules.paths import is_only_place
from manager.rules.tasks import awaits_stop_of, holds_slot, is_live, neighbours
from manager.rules.waits import may_still_run
from manager.state.store import View
from manager.storage.paths import advice
from manager.storage.volumes.problems import homed_on

_STAYS = (
    "{host} no longer meets the constraints of {names}, but the tasks keep running there until another node can "
    "take them"
)
_WARNINGS = {
    Fate.LACKS_NODE: (HazardCode.STOPPED, "no other node can take the tasks of {names}, so they stop"),
    Fate.COMPETES: (HazardCode.STOPPED, "the other nodes lack room for all tasks, so those of {names} may stop"),
    Fate.ENDS: (HazardCode.STOPPED, "the tasks of {names} on {host} stop, and are not replaced"),
    Fate.INTERRUPTED: (HazardCode.RESTARTED, "down for a moment, while the tasks on {host} move: {names}"),
    Fate.STAYS: (HazardCode.LEFT_OVER, _STAYS),
    Fate.INTERRUPTED_LATER: (HazardCode.LEFT_OVER, f"{_STAYS}, and are down for a moment when they move"),
    Fate.FINISHES: (HazardCode.LEFT_OVER, "the running tasks of {names} finish on {host} first"),
    Fate.MOVES: (HazardCode.MOVED, "the tasks of {names} on {host} move to other nodes"),
}


def update(view: View, proposal: Proposal) -> Iterator[Hazard]:
    node = proposal.updated_node
    if node is None:
        return
    leaving = departures(view, node)
    if node.spec.availability is Availability.DRAIN:
        of_data = list(_data_of_drain(view, node))
    else:
        stopping = (item for item in leaving if item.fate not in (Fate.STAYS, Fate.INTERRUPTED_LATER, Fate.FINISHES))
        of_data = [hazard for item in stopping for hazard in unmet_constraints(view, item.service, item.task, node)]
    yield from _with_departures(of_data, leaving, node)


def of_drain(view: View, node: Node) -> Iterator[Hazard]:
    """Yield what a drain would leave behind: the node's volumes and paths, and the tasks without another node."""
    node = replace(node, spec=replace(node.spec, availability=Availability.DRAIN))
    stranded = [item for item in departures(view, node) if item.fate in WITHOUT_NODE]
    return _with_departures(list(_data_of_drain(view, node)), stranded, node)


def _with_departures(of_data: Sequence[Hazard], leaving: Sequence[Departure], node: Node) -> Iterator[Hazard]:
    """Yield the hazards about data, and then those about the tasks whose stop these do not name."""
    yield from of_data
    stopped = {hazard.service for hazard in of_data if hazard.code is HazardCode.STOPPED}
    for fate, (code, text) in _WARNINGS.items():
        names = {item.service.spec.name for item in leaving if item.fate is fate}
        if code is HazardCode.STOPPED:
            names -= stopped
        if fate in (Fate.COMPETES, Fate.MOVES):  # the warning that tasks of the service stop would contradict this
            names -= {item.service.spec.name for item in leaving if item.fate is Fate.LACKS_NODE}
        yield from for_services(code, text.format(names=listed(names), host=hostname_of(node)), names)


def _data_of_drain(view: View, node: Node) -> Iterator[Hazard]:
    for volume in sorted(homed_on(view, node.id), key=lambda volume: volume.spec.name):
        name = volume.spec.name
        names = [service.spec.name for service in users_of(view, name)]
        users = ", ".join(names)
        stays = f"volume {name} stays on {volume.hostname}"
        move = f"To move it, run `pyswarm volume move {name}`"
        if moves_on_drain(view, volume, node):
            tasks = f", with the tasks of {users}" if users else ""
            yield Hazard(HazardCode.MOVED, f"volume {name} moves to another node{tasks}")
        elif not users:
            yield Hazard(HazardCode.LEFT_OVER, f"{stays}; no service uses it. {move}")
        elif members.service_of(view, volume):
            message = f"{stays}, so {volume.service_name} has one member less. {move}"
            yield from for_services(HazardCode.STOPPED, message, names)
        elif policy_of(view, volume.labels).waits:
            yield from for_services(HazardCode.STOPPED, f"{stays}, so the tasks of {users} stop. {move}", names)
        else:
            yield Hazard(HazardCode.SPLIT, f"{stays}, and tasks of {users} start elsewhere WITHOUT it")
    yield from (Hazard(HazardCode.STOPPED, text) for text in advice.of_drain(view, node))
    yield from _unbound_volumes(view, node)
    yield from _running_twice(view, node)


def _running_twice(view: View, node: Node) -> Iterator[Hazard]:
    """Yield a hazard about the tasks that wait for a silent node, because a drain ends this wait."""
    tasks = view.tasks_of_node(node.id) if is_silent(node) else ()
    if names := {task.service_name for task in tasks if _is_awaited(view, task) and _only_moves(view, task)}:
        message = f"{hostname_of(node)} is down, and cannot stop its tasks: unless it is off, these then run twice"
        yield Hazard(HazardCode.SECOND_WRITER, f"{message}: {listed(names)}")


def _is_awaited(view: View, task: Task) -> bool:
    """Return whether the task has its slot, or is being stopped for a successor that waits for its end."""
    if holds_slot(task):
        return True
    return may_still_run(view, task) and any(awaits_stop_of(other, task) for other in neighbours(view, task))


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
            f"node {name} has the data of these volumes: {listed(volumes)}",
            "Move, restore or forget them first, or add --force. If the node joins again, or has done so, the volumes "
            "then continue with their data",
        )
    if folders := advice.folders_on(view, node.id):
        yield Hazard(
            HazardCode.HIDDEN,
            f"node {name} has the data of these folders: {listed(folders)}",
            "Run `pyswarm path adopt` or `pyswarm path forget` first, or add --force",
        )
    if images := [engine_name(reference_of(image.spec)) for image in last_copies_on(view, node.id)]:
        yield Hazard(
            HazardCode.HIDDEN,
            f"node {name} has the last copy of these images: {listed(images)}",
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
