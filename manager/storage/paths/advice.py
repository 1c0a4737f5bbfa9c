"""Explains why a task waits for a path, and what the user can do."""

from collections.abc import Iterable, Iterator, Sequence
from shlex import quote
from typing import NamedTuple

from core.model import HostPath, Node, NodeState, Objection, PathKind, PathState, Service, Task
from core.settings.paths import SHARED, may_be_created
from core.words import shortened
from manager.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.rules.nodes import hostname_of, is_usable
from manager.rules.paths import Use, admits, admits_all, is_checked, state_on, users_of, uses_of
from manager.rules.tasks import example_task, suits_group
from manager.state.store import View

_LONGEST_LIST = 120
"""In bytes."""


class PathAccess(NamedTuple):
    """The nodes on which a task may use the sources of its bind mounts."""

    node_ids: frozenset[str]
    reason: str = ""
    """Why the task waits; empty if one of the nodes takes tasks."""
    is_pending: bool = False
    """Whether the wait is a normal step of a start."""


def access_of(view: View, task: Task) -> PathAccess | None:
    """Return the nodes that have the task's paths; None if it needs no path."""
    uses = uses_of(view, view.service(task.service_id), task.spec)
    if not uses:
        return None
    if not is_checked(uses):
        names = _listed(use.name for use in uses if not is_checked([use]))
        return PathAccess(frozenset(), f"the nodes have not checked {names} yet", is_pending=True)
    nodes = [node for node in view.nodes() if admits_all(uses, node)]
    if any(map(is_usable, nodes)):
        return PathAccess(frozenset(node.id for node in nodes))
    is_pending = any(_is_being_created(view, use.stored) for use in uses if use.stored is not None)
    return PathAccess(frozenset(node.id for node in nodes), _reason(view, uses), is_pending)


def problem_of(view: View, path: HostPath) -> PathAccess | None:
    """Return the access of a service that waits because of this path; None if there is no such service."""
    usable = list(filter(is_usable, view.nodes()))
    for use in users_of(view, path.spec.name):
        access = access_of(view, example_task(use.service))
        if access is not None and access.reason:
            lacking = (item for item in uses_of(view, use.service) if not any(admits(item, node) for node in usable))
            if next(lacking, use).name == use.name:
                return access
    return None


def _problem_of_global(view: View, path: HostPath) -> PathAccess | None:
    """Return the error of a node that a global service skips because it cannot check the path."""
    services = [use.service for use in users_of(view, path.spec.name) if use.is_global]
    for node in filter(is_usable, view.nodes()) if services else ():
        state = state_on(node, path)
        if state is not None and state.error and any(suits_group(view, node, service) for service in services):
            return PathAccess(frozenset(), f"{hostname_of(node)} {state.error}")
    return None


def objections_to(view: View, service: Service, task: Task, node_id: str) -> tuple[Objection, ...]:
    """Return why a task may not use its paths on this node."""
    node = view.node(node_id)
    reasons = tuple(_objections(uses_of(view, service, task.spec), node)) if node is not None else ()
    return (Objection("paths", reasons),) if reasons else ()


def _objections(uses: Iterable[Use], node: Node) -> Iterator[str]:
    for use in uses:
        path = use.stored
        if admits(use, node):
            continue
        state = state_on(node, path) if path is not None else None
        if path is not None and use.follows_home and path.node_id != node.id:
            hint = f" If the nodes share it, set the service's label {SHARED}={use.target}"
            yield f"the data of {use.name} is on {path.hostname}" + (f".{hint}" if state and state.exists else "")
        elif state is None or path is None or not path.is_checked:
            yield f"has not checked {use.name} yet"
        elif state.error:
            yield state.error
        else:
            yield f"its {use.name} is empty" if state.exists else f"does not have {use.name}"


def of_drain(view: View, node: Node) -> Iterator[str]:
    """Yield a text for each path whose tasks cannot run elsewhere."""
    for path in sorted(view.all(HostPath), key=lambda path: path.spec.name):
        uses = [use for use in users_of(view, path.spec.name) if not use.is_global and admits(use, node)]
        others = [other for other in view.nodes() if other.id != node.id and is_usable(other)] if uses else []
        if stopped := [use for use in uses if not any(admits(use, other) for other in others)]:
            names = _listed(use.service.spec.name for use in stopped)
            remedy = _how_to_move(path) if path.is_home else "To keep them running, copy it to another node"
            yield f"{path.spec.name} stays on {hostname_of(node)}, so the tasks of {names} stop. {remedy}"


def folders_on(view: View, node_id: str) -> list[str]:
    """Return the paths whose data is on the node's own disk."""
    paths = (path for path in view.all(HostPath) if path.is_home and path.node_id == node_id)
    return sorted(path.spec.name for path in paths if not path.state.is_network)


def _is_being_created(view: View, path: HostPath) -> bool:
    node = view.node(path.node_id)
    return path.is_creating and is_usable(node) and not (state_on(node, path) or PathState()).error


def _reason(view: View, uses: Sequence[Use]) -> str:
    places = []
    for use in uses:
        assert use.stored is not None
        nodes = [node for node in view.nodes() if admits(use, node)]
        if not any(map(is_usable, nodes)):
            return _on_path(view, use, use.stored, nodes)
        places.append(f"{use.name} is on {_listed(map(hostname_of, nodes))}")
    return f"no node has all paths: {'; '.join(places)}. Bring them to one node; `pyswarm path ls` shows their homes"


def _on_path(view: View, use: Use, path: HostPath, admitted: Sequence[Node]) -> str:
    """Return why no usable node can provide the path. The nodes in `admitted` have it, but take no tasks."""
    name = use.name
    if not use.follows_home and admitted:
        node = admitted[0]
        return f"{name} is on {hostname_of(node)}, {_obstacle(node)}, or copy the path to another node"
    if not path.node_id:
        return _on_missing(view, use, path)
    home = view.node(path.node_id)
    if home is None or not is_usable(home):
        return f"{name} is on {path.hostname}, {_obstacle(home)}. {_how_to_move(path)}"
    state = state_on(home, path)
    if state is None:
        return f"{path.hostname} has not checked {name} yet"
    if state.error:
        return f"{path.hostname} {state.error}"
    if path.is_creating:
        return f"{path.hostname} is creating {name}"
    return (
        f"{name} is no longer on {path.hostname}: mount or restore it there. To start with an empty folder, run "
        f"`{_adopt(path, path.hostname)} --create`"
    )


def _on_missing(view: View, use: Use, path: HostPath) -> str:
    """Return why a task waits for a path of which no content is known."""
    states = [(node, state_on(node, path)) for node in view.nodes()]
    unknown = [node for node, state in states if state is None or state.kind is PathKind.UNKNOWN]
    may_start_empty = use.options.creates and may_be_created(use.name)
    errors = (f"{hostname_of(node)} {state.error}" for node, state in states if state and state.error)
    if unknown and (may_start_empty or any(state and state.exists for _, state in states)):
        why = next(errors, f"{hostname_of(unknown[0])} does not report whether it has {use.name}")
        return (
            f"{why}, so the data may be there. Start, upgrade or remove that node. To start with an empty folder, run "
            f"`{_adopt(path, 'NODE')} --create`"
        )
    missing = f"no node has {use.name}: create it on the nodes that should run the service, or remove the mount"
    return next(errors, missing)


def _obstacle(node: Node | None) -> str:
    if node is None:
        return "which was removed: let it join again"
    if node.status.state is not NodeState.READY:
        return f"which is {'down' if node.status.state is NodeState.DOWN else 'not connected'}: start or reconnect it"
    availability = node.spec.availability.name.lower()
    return f"whose availability is {availability}: run `pyswarm node update --availability active {hostname_of(node)}`"


def _how_to_move(path: HostPath) -> str:
    return f"To use another node, copy the folder there and run `{_adopt(path, 'NODE')}`"


def _adopt(path: HostPath, node: str) -> str:
    return f"pyswarm path adopt {quote(path.spec.name)} --node {node}"


def _listed(names: Iterable[str]) -> str:
    return shortened(", ".join(sorted(set(names))), _LONGEST_LIST)


def of_paths(view: View) -> Iterator[Finding]:
    """Yield a finding for each path that no node can give to a service, or that keeps a global service off a node."""
    for path in view.all(HostPath):
        if (access := problem_of(view, path) or _problem_of_global(view, path)) is not None:
            yield Finding(
                Code.PATH,
                Severity.PROGRESS if access.is_pending else Severity.WARNING,
                access.reason,
                subject=Subject(SubjectKind.PATH, path.spec.name, path.id),
                services=tuple(sorted({use.service.spec.name for use in users_of(view, path.spec.name)})),
            )
