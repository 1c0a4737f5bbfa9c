"""Decides from the nodes' reports which node has the data of a path, or must create the folder."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import PurePosixPath

from core.model import HostPath, Node, NodeState, PathKind, PathState, Volume
from core.model.paths import is_lost, is_same
from core.settings.paths import holds_data, may_be_created
from manager.rules.nodes import follows_orders, hostname_of, is_usable
from manager.rules.paths import Use, state_on, tasks_using, uses_of
from manager.rules.tasks import is_live, satisfies
from manager.state.store import View
from manager.storage.volumes.homes import may_have_written

_States = Mapping[str, PathState]
"""The states of one path by node id."""


def decide(view: View, path: HostPath, uses: Sequence[Use]) -> HostPath:
    """Return the path with what follows from the nodes' reports. `uses` must not be empty."""
    states = {node.id: state for node in view.nodes() if (state := state_on(node, path)) is not None}
    silent = [node for node in view.nodes() if node.id not in states and node.description is not None]
    if not path.is_checked and any(map(follows_orders, silent)):
        return path
    is_first = not path.is_checked
    is_complete = not silent and all(state.kind is not PathKind.UNKNOWN for state in states.values())
    path = replace(path, is_checked=True, is_complete=path.is_complete or is_complete)
    own = states.get(path.node_id)
    if is_first and own is not None and _is_deleted(path, own):
        path = replace(path, node_id="", hostname="", state=PathState(), is_home=False)
    if path.is_home and not path.spec.node and not _writers(uses) and any(use.is_shared for use in uses):
        path = replace(path, is_home=False)
    if path.is_home or path.is_creating:
        path = _follow_node(view, path, states)
    elif is_complete and _may_create(view, path, uses, states):
        node = _best(view, path, uses, [node for node in view.nodes() if node.id in states])
        path = replace(_on(path, node, PathState()), is_creating=True, is_home=bool(_writers(uses)))
    elif holds_data(path.spec.name):
        path = _find_data(view, path, uses, states)
    targets = {use.service.spec.name: use.target for use in uses if use.writes}
    return replace(path, targets=frozendict(targets or path.targets))


def _writers(uses: Sequence[Use]) -> list[Use]:
    """Return the uses that give a folder a home."""
    return [use for use in uses if use.writes and use.means_one_folder and not (use.is_shared or use.is_global)]


def _on(path: HostPath, node: Node, state: PathState) -> HostPath:
    return replace(path, node_id=node.id, hostname=hostname_of(node), state=state)


def _is_deleted(path: HostPath, state: PathState) -> bool:
    """Return whether the folder has vanished between two deployments. With Compose, users start anew in this way."""
    return path.state.exists and state.kind is PathKind.MISSING and not path.state.is_network


def _follow_node(view: View, path: HostPath, states: _States) -> HostPath:
    """Record what the home reports, unless it has lost the folder. A node that joins again stays the home."""
    home = view.node(path.node_id)
    if home is None or home.status.state is NodeState.DOWN:
        for node in view.nodes():
            state = states.get(node.id)
            is_again = hostname_of(node) == path.hostname and node.status.state is NodeState.READY
            if is_again and state is not None and _is_same_folder(path.state, state):
                home = node
    state = states.get(home.id) if home is not None else None
    if home is None or state is None or is_lost(path.state, state):
        return path
    return replace(_on(path, home, state), is_creating=False)


def _is_same_folder(data: PathState, state: PathState) -> bool:
    """Return whether a new node has the folder. The inode is not enough: the roots of two disks have the same one."""
    return state.exists and state.inode == data.inode and state.kind in (data.kind, PathKind.CONTENT)


def _may_create(view: View, path: HostPath, uses: Sequence[Use], states: _States) -> bool:
    return (
        any(use.options.creates for use in uses)
        and may_be_created(path.spec.name)
        and not path.node_id
        and len(states) == view.size()[0] > 0
        and not any(state.exists for state in states.values())
    )


def _find_data(view: View, path: HostPath, uses: Sequence[Use], states: _States) -> HostPath:
    """Give the path a home if its writers need one. Otherwise record a node with content."""
    found = [node for node in view.nodes() if node.id in states and states[node.id].exists]
    filled = [node for node in found if states[node.id].kind is PathKind.CONTENT]
    home = _home(view, path, uses, states, filled or found)
    if home is not None:
        return replace(_on(path, home, states.get(home.id, PathState())), is_home=True)
    if filled:
        node = next((node for node in filled if node.id == path.node_id), filled[0])
        return _on(path, node, states[node.id])
    if not path.node_id:
        # Only the history shows that a node which cannot report has the path.
        for task in filter(may_have_written, tasks_using(view, uses)):
            former = view.node(task.node_id)
            if former is not None and former.id not in states and not path.is_complete:
                return _on(path, former, PathState(kind=PathKind.CONTENT))
    return path


def _home(view: View, path: HostPath, uses: Sequence[Use], states: _States, found: Sequence[Node]) -> Node | None:
    """Return the home; None if the tasks may use all of `found`, the nodes with content or else with an empty path."""
    writers = _writers(uses)
    if not writers or not all(states[node.id].is_folder for node in found):
        return None
    running = {task.node_id for task in tasks_using(view, writers) if is_live(task) and may_have_written(task)}
    has_content = any(states[node.id].kind is PathKind.CONTENT for node in found)
    if running:
        home = view.node(running.pop())
        if running or home is None or (home.id in states and home not in found):
            return None
    elif found and (has_content or _may_be_empty(path)):
        home = _best(view, path, uses, found)
    else:
        return None
    in_project = any(use.options.in_project for use in writers)
    has_one_task = all(use.is_single for use in writers)
    rivals = (
        [node.id for node in found] if in_project or has_one_task else [key for key in states if states[key].exists]
    )
    if all(key == home.id or is_same(states.get(home.id, PathState()), states[key]) for key in rivals):
        return home
    # Several nodes have their own folder. That can be intended for an absolute path, and for several replicas.
    is_meant = (in_project and has_one_task) or ((in_project or has_one_task) and not has_content)
    is_possible = all(satisfies(home, use.service.spec.task) for use in uses if not use.is_global)
    return home if is_meant and is_possible else None


def _may_be_empty(path: HostPath) -> bool:
    """Return whether it is certain that no node has content."""
    return path.is_complete and path.state.kind is not PathKind.CONTENT


def _best(view: View, path: HostPath, uses: Sequence[Use], nodes: Sequence[Node]) -> Node:
    """Return the one of `nodes` that suits the path's services best."""
    for wish in _wishes(view, path, uses):
        nodes = [node for node in nodes if wish(node)] or nodes
    return min(nodes, key=lambda node: (hostname_of(node), node.id))


def _wishes(view: View, path: HostPath, uses: Sequence[Use]) -> Iterator[Callable[[Node], bool]]:
    """Yield conditions for the home, the most important first."""
    for use in sorted(uses, key=lambda use: use.is_global):
        yield partial(satisfies, spec=use.service.spec.task)
    others = [other.stored for use in uses for other in uses_of(view, use.service) if other.name != use.name]
    parents = [view.named(HostPath, str(parent)) for parent in PurePosixPath(path.spec.name).parents]
    for other in filter(None, (*others, *parents)):
        yield _has(other)
    sources = (mount.source for use in uses for mount in use.service.spec.task.container.mounts)
    homes = {volume.node_id for source in sources if (volume := view.named(Volume, source)) is not None}
    yield lambda node: node.id in homes
    project = {use.options.node_id for use in uses}
    # The project's own data counts even while its node is drained.
    yield lambda node: node.id in project and (state_on(node, path) or PathState()).kind is PathKind.CONTENT
    yield is_usable
    yield lambda node: node.id == path.node_id
    yield lambda node: node.id in project


def _has(path: HostPath) -> Callable[[Node], bool]:
    def has(node: Node) -> bool:
        state = state_on(node, path) or PathState()
        if path.is_home or path.is_creating:
            return node.id == path.node_id or is_same(path.state, state)
        return state.exists

    return has
