"""Finds tasks that wait for a node, and services that lack a node."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence

from core.model import Node, NodeState, Service, ServiceMode, Task, TaskState
from core.settings.labels import STACK
from core.settings.releases import ORDER_KEY
from core.words import pluralize, shortened
from manager.finding import Code, Finding, Severity, severity_of_wait
from manager.orchestrator.ordered import waits_for_slot
from manager.rules.clients import is_switching
from manager.rules.constraints import unmet_by_all
from manager.rules.nodes import hostname_of, is_silent
from manager.rules.paths import is_only_place
from manager.rules.platforms import platform_of, platform_text
from manager.rules.tasks import (
    example_task,
    host_of,
    is_eligible,
    is_live,
    is_wanted,
    may_have,
    neighbours,
    newest,
    replicas_of,
    suits_group,
    suits_images,
    was_placed,
)
from manager.rules.update_order import ORDERED
from manager.rules.waits import may_still_run
from manager.scheduler.fits import could_replace
from manager.state.store import View
from manager.storage.paths.advice import access_of
from manager.storage.volumes.placement import WAITS

_LONGEST_LIST = 200
"""The maximum length of a list of nodes, in bytes."""


def is_waiting(task: Task) -> bool:
    return task.status.state < TaskState.ASSIGNED


def is_on_down_node(view: View, task: Task) -> bool:
    node = view.node(task.node_id)
    return node is not None and node.status.state is NodeState.DOWN


def is_prepared_beside(view: View, task: Task) -> bool:
    """Return whether the task is a successor whose predecessor has not been stopped yet."""
    old = view.task(task.replaces) if task.replaces else None
    return old is not None and is_live(old)


def _is_on_lost_node(view: View, task: Task) -> bool:
    return is_on_down_node(view, task) and not is_silent(view.node(task.node_id))


def unplaced(view: View, service: Service, live: Sequence[Task], now: int) -> Iterator[Finding]:
    """Yield why tasks have no node. `live` are the service's live tasks."""
    waiting = [task for task in live if is_waiting(task)]
    if not (waiting or service.error or service.wait_reason):
        return
    is_refused = any(task.status.err and not waits_for_slot(task) for task in waiting)
    if service.error or (service.is_blocked if service.wait_reason else is_refused):
        severity = Severity.ERROR
    else:
        since = min((task.meta.created_at for task in waiting), default=service.meta.updated_at)
        severity = severity_of_wait(now - since)
    code = Code.DEPENDENCY if service.wait_reason and not service.error else Code.PLACEMENT
    total = sum(not is_prepared_beside(view, task) for task in live)
    if is_switching(service):
        total = max(len(waiting), replicas_of(service))
    message = summary(service, waiting, total)
    yield Finding(code, severity, message, _unmet_constraint(view, waiting) or blocking_task(view, waiting))


def _unmet_constraint(view: View, waiting: Sequence[Task]) -> str:
    """Name a constraint that no node meets. The scheduler gives only its first objection, such as a lack of room."""
    if not waiting or not waiting[0].is_safe:
        return ""
    unmet = unmet_by_all(waiting[0].spec.placement, list(view.nodes()))
    return f"no node meets {unmet[0]}, so more room would not help" if unmet else ""


def lost_nodes(view: View, service: Service, live: Sequence[Task]) -> Iterator[Finding]:
    """Yield findings about nodes that are down, and about a global service for which no node is eligible."""
    yield from _lost_volumes(view, service.spec.name, live)
    if service.spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB):
        yield from _missing_global_tasks(view, service, live)
    else:
        yield from _lost_paths(view, service.spec.name, live)
        yield from _lost_room(view, live)


def _lost_room(view: View, live: Sequence[Task]) -> Iterator[Finding]:
    """Yield a finding if no node can take the replacement of a task whose node is down."""
    for task in (task for task in live if is_waiting(task) and task.status.err):
        former = newest(filter(was_placed, neighbours(view, task)))
        if former is not None and is_on_down_node(view, former):
            message = f"{task.service_name}.{task.place} has had no node since {host_of(view, former)} went down"
            yield Finding(Code.NODE, Severity.WARNING, message)
            return


def _lost_volumes(view: View, name: str, live: Sequence[Task]) -> Iterator[Finding]:
    stranded = [task for task in live if task.volumes and _is_on_lost_node(view, task)]
    if stranded:
        tasks = f"{len(stranded)} of {len(live)} {pluralize(len(live), 'task')} of {name}"
        yield Finding(Code.NODE, Severity.ERROR, f"{tasks} cannot be replaced, because the node with the data is down")


def _lost_paths(view: View, name: str, live: Sequence[Task]) -> Iterator[Finding]:
    kept = next((task for task in live if _is_on_lost_node(view, task) and is_only_place(view, task)), None)
    if kept is None:
        return
    paths = access_of(view, kept)
    if paths is not None:
        yield Finding(Code.NODE, Severity.ERROR, f"the tasks of {name} cannot be replaced: {paths.reason}")


def _missing_global_tasks(view: View, service: Service, live: Sequence[Task]) -> Iterator[Finding]:
    yield from of_platforms(view, service)
    has_run = service.spec.mode.is_job and any(view.tasks_of_service(service.id))
    if has_run:
        return
    nodes = list(view.nodes())
    if not live and not any(may_have(view, node, service) for node in nodes) and not _lacks_platform(view, service):
        yield _no_eligible_node(view, service)
    down = [node for node in nodes if node.status.state is NodeState.DOWN and is_eligible(view, node, service)]
    if down:
        names = sorted(map(_hostname_with_message, down))
        listed = shortened(", ".join(names), _LONGEST_LIST)
        yield Finding(Code.NODE, Severity.NOTE, f"{service.spec.name} has no task on nodes that are down: {listed}")


def of_platforms(view: View, service: Service) -> Iterator[Finding]:
    """Yield a finding if a global service's image does not suit all nodes that meet its constraints."""
    if service.spec.mode not in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB):
        return
    if not (skipped := _of_other_platforms(view, service)):
        return
    name = service.spec.name
    platforms = " or ".join(sorted({platform_text(platform_of(node)) for node in skipped}))
    if _lacks_platform(view, service):
        message = f"no node can run {name}, because its image is not for {platforms}"
        remedy = "use an image for this platform, correct the service's `platform`, or add a node that suits it"
        yield Finding(Code.PLACEMENT, Severity.ERROR, message, remedy)
    else:
        names = shortened(", ".join(sorted(map(hostname_of, skipped))), _LONGEST_LIST)
        yield Finding(Code.PLACEMENT, Severity.NOTE, f"{name} skips {names}, because its image is not for {platforms}")


def _of_other_platforms(view: View, service: Service) -> list[Node]:
    """Return the nodes that meet the service's constraints, but do not suit its images."""
    known = (node for node in view.nodes() if node.description is not None)
    return [node for node in known if not suits_images(view, node, service) and suits_group(view, node, service)]


def _lacks_platform(view: View, service: Service) -> bool:
    """Return whether the service's images suit none of the nodes that meet its constraints."""
    has_node = any(is_eligible(view, node, service) for node in view.nodes())
    return not has_node and bool(_of_other_platforms(view, service))


def _no_eligible_node(view: View, service: Service) -> Finding:
    name = service.spec.name
    paths = access_of(view, example_task(service))
    if paths is not None and paths.reason:
        severity = Severity.PROGRESS if paths.is_pending else Severity.ERROR
        return Finding(Code.PLACEMENT, severity, f"{name} has no task: {paths.reason}")
    message = f"{name} has no task, because no node is ready, active and meets its constraints"
    if paths:
        message += " and has its paths"
    return Finding(Code.PLACEMENT, Severity.ERROR, message)


def _hostname_with_message(node: Node) -> str:
    if node.status.message:
        return f"{hostname_of(node)} ({node.status.message})"
    return hostname_of(node)


def blocking_task(view: View, waiting: Iterable[Task]) -> str:
    """If a new task waits until the old task in its slot stops, return a message that says how to solve this.

    Otherwise, return an empty string.

    In a start-first update, a new task waits for the old task if no other node can run the new task.
    """
    pairs = (
        (task, old)
        for task in waiting
        if task.status.err and not task.replaces
        for old in neighbours(view, task)
        if is_live(old) and not is_waiting(old)
    )
    task, old = next(pairs, (None, None))
    if task is None or old is None or not could_replace(view, task, old):
        return ""
    if any(not is_wanted(other) and may_still_run(view, other) for other in view.tasks_of_service(task.service_id)):
        return ""  # a task that is stopping may make room
    remedy = f"run `pyswarm service update --update-order stop-first {task.service_name}`"
    if (service := view.service(task.service_id)) and STACK in service.spec.labels:
        remedy = f"deploy it with `{ORDER_KEY}: stop-first`"
    return (
        f"the old task {old.name} has to stop before the new one can start on {host_of(view, old)}: "
        f"to stop the old task first, {remedy}"
    )


def summary(service: Service, waiting: Collection[Task], total: int, planned: bool = False) -> str:
    """Return how many of `total` tasks wait for a node, and why. `planned` selects the words for a dry run."""
    name = service.spec.name
    if service.error:
        return f"no task of {name} can be placed: {service.error}"
    if service.wait_reason:
        return f"no task of {name} starts yet: {name} {service.wait_reason}"
    if planned and not total:
        return f"{name} would have no tasks"
    held = [task for task in waiting if waits_for_slot(task)]
    if held:
        first = min(held, key=lambda task: task.slot)
        others = [task for task in waiting if not waits_for_slot(task)]
        order = f"{name}.{first.slot} {first.status.err}, because {name} has the label {ORDERED}"
        return f"{summary(service, others, total)}; {order}" if others else order
    if not waiting:
        return f"every task of {name} would get a node" if planned else f"no task of {name} waits for a node"
    if planned:
        wait = "would wait"
    elif len(waiting) == 1:
        wait = "waits"
    else:
        wait = "wait"
    return f"{len(waiting)} of {total} {pluralize(total, 'task')} of {name} {wait} for a node: {main_reason(waiting)}"


def main_reason(waiting: Iterable[Task]) -> str:
    """Return the most common reason for which the tasks have no node; empty if there is no task."""
    reasons = Counter(task.status.err or task.status.message for task in waiting)
    return reasons.most_common(1)[0][0].removeprefix(WAITS) if reasons else ""
