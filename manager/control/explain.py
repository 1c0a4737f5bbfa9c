"""Explains why tasks wait for a node, and where the tasks of a new service would run.

The functions change the copy of the store that they get. They are slow for large clusters: call them in a thread.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from core.ids import IdSource
from core.model import (
    Explanation,
    NodeState,
    NodeVerdict,
    Service,
    ServiceSpec,
    Task,
    TaskState,
)
from core.records import dataclass
from core.words import agreeing
from manager.control import services
from manager.control.remedies import (
    describe,
    has_failed,
    missing_networks,
    not_restarted,
    reason_of,
    recent_failures,
    remedy,
    unserved_ports,
)
from manager.controllers import new_controllers
from manager.orchestrator.ordered import ORDERED, waits_for_slot
from manager.scheduler.verdicts import could_replace, verdicts
from manager.store import Transaction
from manager.tasks import example_task, is_dead, is_live, neighbours
from manager.turns import Turns
from manager.volumes import problems
from manager.volumes.placement import WAITS


@dataclass(frozen=True, slots=True)
class Scratch:
    """A copy of the cluster's state."""

    tx: Transaction
    suspects: Collection[str]
    """Ids of nodes with a broken connection."""
    now: int


def explain_service(scratch: Scratch, service: Service) -> Explanation:
    """Return why the service's tasks wait or fail, and whether each node can run one more task."""
    tasks = [task for task in scratch.tx.tasks_of_service(service.id) if is_live(task)]
    waiting = [task for task in tasks if _is_waiting(task)]
    stranded = [task for task in tasks if task.volumes and _node_is_down(scratch, task)]
    failed = recent_failures(scratch.tx, service, scratch.now)
    unserved = unserved_ports(scratch.tx, service)
    unconnected = missing_networks(scratch.tx, service)
    message = "; ".join(
        part
        for part in (
            _summary(service, waiting, len(tasks)) if waiting or not stranded else "",
            _stranded(service, len(stranded), len(tasks)),
            _failing_dependencies(scratch, service),
            _blocking_task(scratch, waiting),
            describe(failed, scratch.now) if failed else "",
            not_restarted(scratch.tx, service, scratch.now),
            _unserved(service, len(unserved)),
            *problems.progress_in(scratch.tx, service),
        )
        if part
    )
    return Explanation(
        service_id=service.id,
        service_name=service.spec.name,
        waiting=len(waiting),
        message=message,
        nodes=tuple(
            _with_failures(
                verdict,
                failed,
                (unserved.get(verdict.node_id, ""), unconnected.get(verdict.node_id, "")),
                scratch.now,
            )
            for verdict in _verdicts(scratch, waiting[0] if waiting else example_task(service))
        ),
        volumes=tuple(problems.of_service(scratch.tx, service, scratch.now)),
    )


def explain_task(scratch: Scratch, task: Task) -> Explanation:
    """Return why the task waits for a node, or the task's state if it has a node.

    For a waiting task, also return whether each node can run it. A task of a global service has only one possible node.
    """
    is_waiting = is_live(task) and _is_waiting(task)
    if is_waiting:
        message = task.status.err or task.status.message
        if blocking := _blocking_task(scratch, [task]):
            message += f"; {blocking}"
    elif task.node_id:
        message = f"the task has a node; the task's state is {task.status.state.name.lower()}"
        if _node_is_down(scratch, task) and not is_dead(task):
            message += f", but its node {_host_of(scratch, task)} is down"
        message += f": {reason}" if (reason := reason_of(task)) else ""
        if has_failed(task):
            message += f": {remedy(task, _host_of(scratch, task))}"
    else:
        message = "the task was stopped before it had a node"
    found = _verdicts(scratch, task) if is_waiting else ()
    return Explanation(
        service_id=task.service_id,
        service_name=task.service_name,
        task_id=task.id,
        node_id=task.node_id,
        waiting=int(is_waiting),
        message=message,
        nodes=tuple(verdict for verdict in found if task.node_id in ("", verdict.node_id)),
        volumes=tuple(problems.of_task(scratch.tx, task, scratch.now)) if is_live(task) else (),
    )


def dry_run(scratch: Scratch, service_id: str, spec: ServiceSpec, ids: IdSource) -> Explanation:
    """Run the leader's controllers on the copy, and return where the tasks of a new service would run.

    Raises the errors of `create_service`.
    """
    tx = scratch.tx
    begin = tx.mark
    # No task gets healthy in the copy, so an ordered service would place only its first slot.
    services.create_service(tx, service_id, replace(spec, labels={**spec.labels, ORDERED: "false"}), scratch.now)
    turns = Turns(new_controllers(ids, scratch.suspects.__contains__))
    wake_up = turns.take(tx, tx.events_since(begin), scratch.now)
    while wake_up is not None and wake_up <= scratch.now:
        wake_up = turns.take(tx, (), scratch.now)
    service = tx.service(service_id)
    assert service is not None, "the controllers do not remove services"
    tasks = list(tx.tasks_of_service(service_id))
    waiting = [task for task in tasks if _is_waiting(task)]
    planned = Counter(task.node_id for task in tasks if not _is_waiting(task))
    found = _verdicts(scratch, waiting[0] if waiting else example_task(service))
    return Explanation(
        service_name=spec.name,
        waiting=len(waiting),
        message=_summary(service, waiting, len(tasks), planned=True),
        nodes=tuple(
            # The new service has no real tasks yet, so `tasks` is 0.
            replace(verdict, tasks=0, planned=number, objections=verdict.objections if waiting or not number else ())
            for verdict in found
            for number in (planned[verdict.node_id],)
        ),
    )


def _blocking_task(scratch: Scratch, waiting: Iterable[Task]) -> str:
    """If a new task waits until the old task in its slot stops, return a message that says how to solve this.

    Otherwise, return an empty string.

    In a start-first update, a new task waits for the old task if no other node can run the new task.
    """
    pairs = (
        (task, old)
        for task in waiting
        if task.status.err
        for old in neighbours(scratch.tx, task)
        if is_live(old) and not _is_waiting(old)
    )
    task, old = next(pairs, (None, None))
    if task is None or old is None or not could_replace(scratch.tx, task, old, scratch.suspects):
        return ""
    return (
        f"the old task {old.name} has to stop before the new one can start on {_host_of(scratch, old)}: "
        f"to stop the old task first, run `pyswarm service update --update-order stop-first {task.service_name}`"
    )


def _host_of(scratch: Scratch, task: Task) -> str:
    """Return the hostname of the task's node, or the node's id if the hostname is unknown."""
    node = scratch.tx.node(task.node_id)
    return node.description.hostname if node is not None and node.description is not None else task.node_id


def _node_is_down(scratch: Scratch, task: Task) -> bool:
    node = scratch.tx.node(task.node_id)
    return node is not None and node.status.state is NodeState.DOWN


def _verdicts(scratch: Scratch, task: Task) -> tuple[NodeVerdict, ...]:
    found, service = verdicts(scratch.tx, task, scratch.suspects), scratch.tx.service(task.service_id)
    if service is None or not task.spec.container.mounts:
        return found
    return tuple(
        replace(item, objections=item.objections + problems.objections_to(scratch.tx, service, task, item.node_id))
        for item in found
    )


def _with_failures(verdict: NodeVerdict, failed: Sequence[Task], problems: Iterable[str], now: int) -> NodeVerdict:
    here = [task for task in failed if task.node_id == verdict.node_id]
    failures = f"{describe(here, now)}: {remedy(here[-1], verdict.hostname)}" if here else ""
    return replace(verdict, failures="; ".join(filter(None, (failures, *problems))))


def _failing_dependencies(scratch: Scratch, service: Service) -> str:
    """If the service waits for its dependencies, return their recent failures, such as `db: 2 tasks failed ...`."""
    names = [dependency.service for dependency in service.spec.depends_on] if service.wait_reason else []
    found = [(name, scratch.tx.service_by_name(name)) for name in names]
    failures = [(name, recent_failures(scratch.tx, other, scratch.now)) for name, other in found if other is not None]
    return "; ".join(f"{name}: {describe(failed, scratch.now)}" for name, failed in failures if failed)


def _stranded(service: Service, number: int, total: int) -> str:
    if not number:
        return ""
    tasks = f"{number} of {total} {agreeing(total, 'task')} of {service.spec.name}"
    return f"{tasks} cannot be replaced, because the node with the data is down"


def _unserved(service: Service, nodes: int) -> str:
    if not nodes:
        return ""
    return f"{nodes} {agreeing(nodes, 'node')} cannot serve a published port of {service.spec.name}"


def _is_waiting(task: Task) -> bool:
    return task.status.state < TaskState.ASSIGNED


def _summary(service: Service, waiting: Collection[Task], total: int, planned: bool = False) -> str:
    name = service.spec.name
    if service.error:
        return f"no task of {name} can be placed: {service.error}"
    if service.wait_reason:
        return f"no task of {name} starts yet: {name} {service.wait_reason}"
    if planned and not total:
        return f"{name} would have no tasks"
    if held := [task for task in waiting if waits_for_slot(task)]:
        first = min(held, key=lambda task: task.slot)
        others = [task for task in waiting if not waits_for_slot(task)]
        order = f"{name}.{first.slot} {first.status.err}, because {name} has the label {ORDERED}"
        return f"{_summary(service, others, total)}; {order}" if others else order
    if not waiting:
        return f"every task of {name} would get a node" if planned else f"no task of {name} waits for a node"
    reason = _main_reason(waiting).removeprefix(WAITS)
    wait = "would wait" if planned else "waits" if len(waiting) == 1 else "wait"
    return f"{len(waiting)} of {total} {agreeing(total, 'task')} of {name} {wait} for a node: {reason}"


def _main_reason(waiting: Iterable[Task]) -> str:
    return Counter(task.status.err or task.status.message for task in waiting).most_common(1)[0][0]
