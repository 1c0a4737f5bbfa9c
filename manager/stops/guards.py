"""The guards of the gate. Each returns what the stop of a live task has to wait for, or None."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from itertools import islice
from typing import NamedTuple

from core.clock import SECOND
from core.model import (
    Release,
    RestartCondition,
    Service,
    Task,
    TaskState,
    UpdateConfig,
    UpdateState,
    Volume,
    VolumeTransfer,
)
from core.settings.releases import ACTIVE
from core.settings.stops import StopReason
from manager.rules import members
from manager.rules.bindings import must_be_replaced, stays_with_data
from manager.rules.clients import is_switching
from manager.rules.conditions import MAY_SERVE, RUNS, Condition, condition_of, group_serves, serves
from manager.rules.nodes import hostname_of, may_return_soon, must_leave
from manager.rules.outdated_nodes import OutdatedNodes
from manager.rules.releases import is_being_released, pending_backups, safe_release_of, services_of
from manager.rules.sidecars import tasks_beside
from manager.rules.tasks import (
    awaits_stop_of,
    example_task,
    holds_slot,
    in_order,
    is_dead,
    is_dirty,
    is_live,
    is_unplaceable,
    is_wanted,
    label_of,
    later_than,
    neighbours,
    replicas_of,
    satisfies,
    service_for,
)
from manager.rules.update_order import (
    goes_on_without,
    has_local_data,
    is_safe,
    may_run_twice,
    moves_start_first,
    starts_first,
)
from manager.rules.waits import may_still_run, restart_condition, runs_to_its_end
from manager.scheduler.fits import could_replace, fits_any_node, objections_on
from manager.scheduler.memory import is_added_before_stops
from manager.state.store import Slot, View

ROOM_WAIT = 5 * SECOND
"""How long (ns) a new task may lack a node before old tasks have to make room."""
_REJECTIONS = (StopReason.RESOURCES, StopReason.ENCRYPTION)
_MOVES = (StopReason.DRAIN, StopReason.CONSTRAINT)


class Awaited(Enum):
    SUCCESSOR = auto()
    ROOM = auto()
    """The successor has no node, but may soon get one."""
    OTHER_TASKS = auto()
    QUORUM = auto()
    JOB = auto()
    RELEASE = auto()
    NODE = auto()


@dataclass(frozen=True, slots=True)
class Wait:
    awaited: Awaited
    text: str
    """Why the task stays, such as `its successor is not ready yet`."""
    check_at: int | None = None
    """The time (ns) at which the wait may end without a change of the store."""


class Stop(NamedTuple):
    """A request to stop a task."""

    view: View
    service: Service
    task: Task
    reason: StopReason
    now: int


Guard = Callable[[Stop], Wait | None]


def running_job(stop: Stop) -> Wait | None:
    """Let a job or a migration finish. Outside the policy `safe`, a rejection does not wait, as in Swarm."""
    is_rejection = stop.reason in _REJECTIONS or (stop.reason is StopReason.CONSTRAINT and not stop.task.slot)
    if is_rejection and not is_safe(stop.view, stop.service):
        return None
    if may_still_run(stop.view, stop.task) and runs_to_its_end(stop.view, stop.task):
        return _until_end_of(stop.view, stop.task)
    return None


def running_release(stop: Stop) -> Wait | None:
    """Keep a task during a release of its stack, whose migration would fail, and whose watch would count the errors.

    Also keep one that would restart with an unproved spec.
    """
    view, service, task = stop.view, stop.service, stop.task
    release = safe_release_of(view, service)
    if release is None:
        return None
    services = list(services_of(view, release.stack).values()) if release.state in ACTIVE else []
    one_shots = (other for other in services if other.release is not None and other.release.is_one_shot)
    for run in (run for other in one_shots for run in view.tasks_of_service(other.id)):
        if condition_of(view, run) in RUNS:
            return _until_end_of(view, run)
    if members.quorum_of(service):
        return None  # the other members serve, and their update waits for this one
    if services and not _cannot_await_release(stop, release, services):
        return Wait(Awaited.RELEASE, f"release {release.number} of {release.stack} has to end first")
    # A successor without a node may wait for the move of its volume.
    if is_dirty(view, task, service_for(service, task)) and not any(map(is_unplaceable, _successors(stop))):
        return Wait(Awaited.RELEASE, f"the update of task {label_of(view, task)} has not ended")
    return None


def outdated_node(stop: Stop) -> Wait | None:
    """Keep a task that a node of another version runs or uses. That node would not learn of the successor."""
    outdated = OutdatedNodes.of(stop.view)
    return Wait(Awaited.NODE, outdated.awaited_upgrade) if outdated.hold_up(stop.service) else None


def node_for_restart(stop: Stop) -> Wait | None:
    """Keep a task that could not start again: on the node to which its volume moves, or else on its own."""
    view, task = stop.view, stop.task
    if not is_safe(view, stop.service):
        return None
    example = replace(example_task(service_for(stop.service, task)), slot=task.slot)
    transfer = _active_transfer(stop)
    if transfer is not None and _has_new_image_since(stop, transfer.started_at):
        return Wait(Awaited.NODE, f"the image of {task.service_name} has changed since the target pulled it: try again")
    target = view.node(transfer.to_node) if transfer else None
    fits = could_replace(view, example, task) if target is None else not objections_on(view, example, target)
    if fits:
        return None
    place = "its node" if target is None else hostname_of(target)
    return Wait(Awaited.NODE, f"task {label_of(view, task)} could not start again on {place}")


def quorum(stop: Stop) -> Wait | None:
    """Keep a member that the quorum needs, unless the user has forced the transfer of its volume."""
    reason = members.why_needed(stop.view, stop.task)
    if not reason:
        return None
    transfer = _active_transfer(stop)
    if transfer is not None and transfer.is_forced:
        return None
    return Wait(Awaited.QUORUM, reason)


def quorum_unless_repair(stop: Stop) -> Wait | None:
    """Like `quorum`, but give up a member that has failed its check for so long that the update may be its repair."""
    wait = quorum(stop)
    if wait is None or not members.fails_health_check(stop.task):
        return wait
    deadline = members.end_of_recovery(stop.task)
    return replace(wait, check_at=deadline) if stop.now < deadline else None


def own_spec(stop: Stop) -> Wait | None:
    """Judge an old task by its own constraints, as long as an update with new ones has to prove itself."""
    view, service, task = stop.view, stop.service, stop.task
    if not is_dirty(view, task, service_for(service, task)):
        return None
    if members.quorum_of(service):
        return Wait(Awaited.RELEASE, "the update replaces the members in turn")
    node = view.node(task.node_id)
    if node is None or not satisfies(node, task.spec) or not is_being_released(view, service):
        return None
    # A global task has no successor on its node, so any task that serves with the new spec is the proof.
    current = (other for other in view.tasks_of_service(service.id) if not is_dirty(view, other, service))
    if not task.slot and any(serves(view, other) for other in current):
        return None
    return Wait(Awaited.RELEASE, "no task has taken over with the release's new constraints")


def other_version(stop: Stop) -> Wait | None:
    """Keep a task of a switch if faults have taken all of the other version. One on a silent node still counts."""
    view = stop.view
    if not is_switching(stop.service) or not serves(view, stop.task):
        return None
    others = (task for task in view.tasks_of_service(stop.service.id) if task.is_on_trial != stop.task.is_on_trial)
    if any(condition_of(view, task) in MAY_SERVE and may_still_run(view, task) for task in others):
        return None
    return Wait(Awaited.OTHER_TASKS, "no task of the other version serves")


def grace_period(stop: Stop) -> Wait | None:
    """Keep a task while its silent node may return, unless an outdated one has a replacement anyway."""
    view, task = stop.view, stop.task
    if not may_still_run(view, task):
        return None
    is_awaited = any(other.replaces == task.id for other in _successors(stop))  # it could not start any sooner
    if _overlaps(stop) and not is_awaited and is_dirty(view, task, service_for(stop.service, task)):
        return None
    return Wait(Awaited.NODE, "its node may return")


def local_data(stop: Stop) -> Wait | None:
    """Keep a task with data that no other node has: while its node is down, or until a drain has moved the data."""
    if stop.task.slot and stays_with_data(stop.view, stop.task):
        return Wait(Awaited.NODE, "its data is on this node")
    return None


def successor(stop: Stop) -> Wait | None:
    """Keep a task until its successor has come as far as it can: it serves, or is prepared and awaits this stop."""
    if not _needs_successor(stop):
        return None
    successors = _successors(stop)
    if any(group_serves(stop.view, other) for other in (*successors, *_leaving_successors(stop))):
        return None
    waiting = [other for other in successors if awaits_stop_of(other, stop.task)]
    if any(_is_prepared(stop, other) for other in waiting):
        return None
    if unplaceable := next(filter(is_unplaceable, successors), None):
        return _without_node(stop, unplaceable)
    if waiting:
        return Wait(Awaited.SUCCESSOR, "its successor is being prepared, which includes the pull of its image")
    return Wait(Awaited.SUCCESSOR, "its successor is not ready yet")


def parallelism(stop: Stop) -> Wait | None:
    """Let no more replicas be down than an update would."""
    limit = _limit_of_down_slots(stop) if stop.task.slot else 0  # a global task that leaves gets no successor
    if limit and len(list(islice(_restarting_slots(stop), limit))) == limit:
        return Wait(Awaited.OTHER_TASKS, f"other replicas are still starting, and the parallelism is {limit}")
    return None


def last_task(stop: Stop) -> Wait | None:
    """Keep the last task that serves while another replica starts, unless the update takes all replicas at once."""
    replicas = replicas_of(stop.service) if stop.task.slot else len(stop.view.slots(stop.service.id))
    if not 0 < _limit_of_down_slots(stop) < replicas:
        return None
    others = (task for task in stop.view.tasks_of_service(stop.service.id) if task.id != stop.task.id)
    if any(serves(stop.view, task) for task in others) or not any(_restarting_slots(stop)):
        return None
    return Wait(Awaited.OTHER_TASKS, "it is the last task that serves, and another replica is still starting")


def _cannot_await_release(stop: Stop, release: Release, services: Sequence[Service]) -> bool:
    """Return whether the release may need this move or backup, or has a canary update, which can last for days."""
    view = stop.view
    if pending_backups(release) or must_leave(view.node(stop.task.node_id)):
        return True
    if any(service.trial is not None and not is_switching(service) for service in services):
        return True
    tasks = (task for service in services for task in view.tasks_of_service(service.id))
    return any(is_live(task) and is_unplaceable(task) for task in tasks)


def _active_transfer(stop: Stop) -> VolumeTransfer | None:
    group = (stop.task, *tasks_beside(stop.view, stop.task))
    volumes = (stop.view.get(Volume, claim.volume_id) for member in group for claim in member.volumes)
    transfers = (volume.transfer for volume in volumes if volume and volume.transfer)
    return next((transfer for transfer in transfers if transfer.is_active), None)


def _has_new_image_since(stop: Stop, time: int) -> bool:
    """Return whether a release or its revert may have changed the image after this time."""
    service, task = stop.service, stop.task
    if service.release is None or service.release.at <= time:
        return False
    image = service.spec.task.container.image
    previous = service.previous_spec
    return previous is None or {task.spec.container.image, previous.task.container.image} != {image}


def _until_end_of(view: View, task: Task) -> Wait:
    return Wait(Awaited.JOB, f"task {label_of(view, task)} has to finish first")


def _successors(stop: Stop) -> list[Task]:
    return [other for other in neighbours(stop.view, stop.task) if other.id != stop.task.id and holds_slot(other)]


def _leaving_successors(stop: Stop) -> list[Task]:
    """Return the replacements of a leaving task that are leaving too. Their own replacement may need its room."""
    if not stop.task.is_leaving:
        return []
    later = later_than(stop.task, in_order(neighbours(stop.view, stop.task)))
    return [other for other in later if other.is_leaving and is_live(other)]


def _overlaps(stop: Stop) -> bool:
    return stop.task.is_leaving and may_run_twice(stop.view, stop.service, stop.task)


def _needs_successor(stop: Stop) -> bool:
    """Return whether the task has to stay until its successor is prepared or runs."""
    view, service, task = stop.view, stop.service, stop.task
    if task.status.state < TaskState.STARTING:  # it serves nobody, so it matters only if it would end an outage
        return _is_about_to_start(stop)
    if stop.reason is StopReason.REBALANCE:  # nothing is wrong with the task, so the move can wait
        return True
    if _overlaps(stop):  # its replacement starts beside it
        return True
    if not may_still_run(view, task) and not _update_awaits_node(stop):  # it is gone, so waiting prolongs the outage
        return False
    if stop.reason in _MOVES:
        return _needs_successor_to_move(stop)
    # Only `safe` prepares a successor first. Under `swarm`, a leaving task still follows its service's update order.
    is_outdated = task.is_leaving and stop.reason is StopReason.UPDATE
    return is_safe(view, service) or (is_outdated and starts_first(view, service))


def _needs_successor_to_move(stop: Stop) -> bool:
    view, service, task = stop.view, stop.service, stop.task
    if not task.slot or restart_condition(service) is RestartCondition.NONE:  # no other node gets a successor
        return False
    if condition_of(view, task) not in RUNS:  # it has no clients to keep
        return False
    if stop.reason is StopReason.DRAIN and has_local_data(view, task):  # the guard `local_data` decides
        return False
    return is_safe(view, service) or moves_start_first(view, service, task)


def _is_about_to_start(stop: Stop) -> bool:
    """Return whether an update has found the slot down, and this task would end the outage.

    This does not apply in a rollback, where the task has the version that has just failed.
    """
    if stop.reason is not StopReason.UPDATE or _is_rollback(stop.service) or not may_still_run(stop.view, stop.task):
        return False
    return any(other.replaces == stop.task.id for other in _successors(stop))


def _update_awaits_node(stop: Stop) -> bool:
    """Return whether the update has to wait for the task's node anyway, which is down and has its data."""
    is_skipped = goes_on_without(stop.view, stop.service, stop.task.slot, _is_rollback(stop.service))
    return stays_with_data(stop.view, stop.task) and not is_skipped


def _is_rollback(service: Service) -> bool:
    return service.update_status is not None and service.update_status.state is UpdateState.ROLLBACK_STARTED


def _is_prepared(stop: Stop, task: Task) -> bool:
    """Return whether nothing more can be done for a successor before the stop."""
    view = stop.view
    if task.status.state is TaskState.NEW and task.status.err and stop.task.addresses and not stop.service.error:
        # In a full subnet, it needs the old task's address before it gets a node. So only the nodes can be checked.
        return could_replace(view, task, stop.task) or fits_any_node(view, task)
    group = (task, *filter(is_wanted, tasks_beside(view, task)))
    are_ready = all(member.status.state is TaskState.READY for member in group)
    return are_ready and condition_of(view, task) is Condition.STARTING and not must_be_replaced(view, task)


def _without_node(stop: Stop, unplaceable: Task) -> Wait | None:
    """Return the wait for a successor that no node can take. A drain has announced that it does not wait for long."""
    view = stop.view
    wait = Wait(Awaited.SUCCESSOR, f"no node can take its successor: {unplaceable.status.err}")
    if not stops_without_successor(view, stop.service, stop.reason):
        return wait
    if _may_get_node(stop, unplaceable):
        return replace(wait, awaited=Awaited.ROOM)
    deadline = (unplaceable.meta.created_at or stop.now) + ROOM_WAIT
    return replace(wait, check_at=deadline) if stop.now < deadline else None


def _may_get_node(stop: Stop, task: Task) -> bool:
    """Return whether a release or a returning node may soon make room, or the scheduler has yet to see some."""
    view = stop.view
    if is_being_released(view, stop.service) or any(map(may_return_soon, view.nodes())):
        return True
    return _awaits_scheduler(view, task)


def _awaits_scheduler(view: View, task: Task) -> bool:
    return task.status.state is TaskState.PENDING and fits_any_node(view, task)


def stops_without_successor(view: View, service: Service, reason: StopReason) -> bool:
    """Return whether a task is stopped for this reason even if no node can take its successor."""
    return reason is StopReason.DRAIN or (reason is StopReason.CONSTRAINT and not is_safe(view, service))


def _limit_of_down_slots(stop: Stop) -> int:
    """Return how many slots may be down at a time; 0 if there is no limit, or if this stop takes no slot down."""
    view = stop.view
    if not is_safe(view, stop.service) or not serves(view, stop.task):
        return 0
    if members.quorum_of(stop.service) or any(serves(view, other) for other in _successors(stop)):
        return 0
    return (stop.service.spec.update or UpdateConfig()).parallelism


def _restarting_slots(stop: Stop) -> Iterator[Slot]:
    for slot, tasks in stop.view.slots(stop.service.id).items():
        if _is_restarting(stop.view, [task for task in tasks if task.is_on_trial == stop.task.is_on_trial]):
            yield slot


def _is_restarting(view: View, tasks: Sequence[Task]) -> bool:
    """Return whether no task of a slot serves, but one is on its way. One without room or memory is not."""
    if any(serves(view, task) or is_added_before_stops(view, task) for task in tasks):
        return False
    wanted = (task for task in tasks if is_wanted(task) and not _lacks_room(view, task))
    return any(
        is_dead(task) or condition_of(view, task) in (Condition.STARTING, Condition.UNHEALTHY) for task in wanted
    )


def _lacks_room(view: View, task: Task) -> bool:
    """Return whether the task has no node, and will not get the room of a task of its slot that is stopping."""
    if not is_unplaceable(task) or _awaits_scheduler(view, task):
        return False
    stopping = (other for other in neighbours(view, task) if not is_wanted(other) and not is_dead(other))
    return not any(could_replace(view, task, other) for other in stopping)
