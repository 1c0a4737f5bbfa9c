"""Explains why tasks wait for a node, and where the tasks of a new service would run.

The functions change the copy of the store that they get. They are slow for large clusters: call them in a thread.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from core.ids import IdSource
from core.model import (
    Explanation,
    NodeFit,
    Service,
    ServiceSpec,
    Task,
)
from manager.controllers import new_controllers
from manager.diagnosis import Code, Finding, Severity, of_service
from manager.diagnosis.placement import blocking_task, is_on_down_node, is_waiting, summary
from manager.diagnosis.remedies import (
    describe,
    has_failed,
    missing_networks,
    reason_of,
    recent_failures,
    remedy,
    unserved_ports,
)
from manager.rules.impairments import impairment_text
from manager.rules.mounts import may_have_volumes
from manager.rules.pressure import pressure_text, shortages_of
from manager.rules.tasks import example_task, host_of, is_dead, is_live
from manager.rules.update_order import ORDERED
from manager.scheduler.fits import node_fits
from manager.state.controller_runner import ControllerRunner
from manager.state.store import Transaction, View
from manager.storage.paths import advice
from manager.storage.volumes import problems
from manager.storage.volumes.problems import check_backup_targets, check_complete_backups
from manager.transactions import services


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
    waiting = [task for task in tasks if is_waiting(task)]
    found = of_service(scratch.tx, service, scratch.now)
    failed = recent_failures(scratch.tx, service, scratch.now)
    is_partial = sum(task.failures.count for task in tasks if task.failures) > len(failed)
    unserved = unserved_ports(scratch.tx, service)
    unconnected = missing_networks(scratch.tx, service)
    return Explanation(
        service_id=service.id,
        service_name=service.spec.name,
        waiting=len(waiting),
        message=_message(service, waiting, len(tasks), found),
        nodes=tuple(
            _with_failures(
                scratch.tx,
                fit,
                failed,
                is_partial,
                (unserved.get(fit.node_id, ""), unconnected.get(fit.node_id, "")),
                scratch.now,
            )
            for fit in _node_fits(scratch, waiting[0] if waiting else example_task(service))
        ),
        volumes=tuple(problems.of_service(scratch.tx, service, scratch.now)),
    )


def explain_task(scratch: Scratch, task: Task) -> Explanation:
    """Return why the task waits for a node, or the task's state if it has a node.

    For a waiting task, also return whether each node can run it. A task of a global service has only one possible node.
    """
    waits = is_live(task) and is_waiting(task)
    if waits:
        message = _why_task_waits(scratch.tx, task)
    elif task.node_id:
        message = _state_on_node(scratch.tx, task)
    else:
        message = "the task was stopped before it had a node"
    found = _node_fits(scratch, task) if waits else ()
    return Explanation(
        service_id=task.service_id,
        service_name=task.service_name,
        task_id=task.id,
        node_id=task.node_id,
        waiting=int(waits),
        message=message,
        nodes=tuple(fit for fit in found if task.node_id in ("", fit.node_id)),
        volumes=tuple(problems.of_task(scratch.tx, task, scratch.now)) if is_live(task) else (),
    )


def dry_run(scratch: Scratch, service_id: str, spec: ServiceSpec, ids: IdSource) -> Explanation:
    """Run the leader's controllers on the copy, and return where the tasks of a new service would run.

    Raises the errors of `create_service`.
    """
    tx = scratch.tx
    begin = tx.mark
    # No task gets healthy in the copy, so an ordered service would place only its first slot.
    services.create_service(tx, service_id, replace(spec, labels=spec.labels | {ORDERED: "false"}), scratch.now)
    check_backup_targets(tx, spec, None)
    check_complete_backups(tx, spec, None)
    runner = ControllerRunner(new_controllers(ids, scratch.suspects.__contains__))
    wake_up = runner.run_turn(tx, tx.events_since(begin), scratch.now)
    while wake_up is not None and wake_up <= scratch.now:
        wake_up = runner.run_turn(tx, (), scratch.now)
    service = tx.service(service_id)
    assert service is not None, "the controllers do not remove services"
    tasks = list(tx.tasks_of_service(service_id))
    waiting = [task for task in tasks if is_waiting(task)]
    planned = Counter(task.node_id for task in tasks if not is_waiting(task))
    found = _node_fits(scratch, waiting[0] if waiting else example_task(service))
    return Explanation(
        service_name=spec.name,
        waiting=len(waiting),
        message=summary(service, waiting, len(tasks), planned=True),
        nodes=tuple(
            # The new service has no real tasks yet, so `tasks` is 0.
            replace(fit, tasks=0, planned=number, objections=fit.objections if waiting or not number else ())
            for fit in found
            for number in (planned[fit.node_id],)
        ),
    )


def _why_task_waits(view: View, task: Task) -> str:
    message = task.status.err or task.status.message
    if blocking := blocking_task(view, [task]):
        message += f"; {blocking}"
    return message


def _state_on_node(view: View, task: Task) -> str:
    message = f"the task has a node; the task's state is {task.status.state.name.lower()}"
    if is_on_down_node(view, task) and not is_dead(task):
        message += f", but its node {host_of(view, task)} is down"
    if reason := reason_of(task):
        message += f": {reason}"
    if has_failed(task):
        message += f": {remedy(view, task)}"
    return message


def _node_fits(scratch: Scratch, task: Task) -> tuple[NodeFit, ...]:
    found, service = node_fits(scratch.tx, task, scratch.suspects), scratch.tx.service(task.service_id)
    container = task.spec.container
    if service is None or not (container.mounts or container.run_options or may_have_volumes(scratch.tx, task)):
        return found
    return tuple(
        replace(item, objections=item.objections + volumes + paths)
        for item in found
        for volumes in (problems.objections_to(scratch.tx, service, task, item.node_id),)
        for paths in (advice.objections_to(scratch.tx, service, task, item.node_id),)
    )


def _with_failures(
    view: View, fit: NodeFit, failed: Sequence[Task], is_partial: bool, problems: Iterable[str], now: int
) -> NodeFit:
    """`is_partial` is true if more tasks have failed than `failed`."""
    here = [task for task in failed if task.node_id == fit.node_id]
    prefix = "at least " if is_partial else ""
    failures = f"{prefix}{describe(here, now)}: {remedy(view, here[-1])}" if here else ""
    shortages = shortages_of(view.node(fit.node_id))
    pressure = pressure_text(shortages) if shortages else ""
    impairment = impairment_text(view.node(fit.node_id))
    return replace(fit, failures="; ".join(filter(None, (impairment, pressure, failures, *problems))))


def _message(service: Service, waiting: Collection[Task], total: int, found: Iterable[Finding]) -> str:
    """Return one text that says whether tasks wait for a node, and what is wrong."""
    first = summary(service, waiting, total)
    parts = [first]
    for item in found:
        if item.message == first:
            parts.append(item.advice)
        elif item.severity is not Severity.PROGRESS and item.code not in (Code.RUNNING, Code.VOLUME):
            parts.append(f"{item.message}; {item.advice}" if item.code is Code.NOT_RESTARTED else item.message)
        if item.code is Code.NODE and item.severity is Severity.ERROR and not waiting:
            parts.remove(first)
    return "; ".join(filter(None, parts))
