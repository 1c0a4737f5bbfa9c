"""Finds the paths that a task needs, and the nodes on which it may use them."""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import NamedTuple

from core.model import (
    HostPath,
    Mount,
    MountType,
    Node,
    PathKind,
    PathOrder,
    PathState,
    Service,
    ServiceMode,
    Task,
    TaskSpec,
)
from core.model.paths import is_lost, is_same
from core.settings.paths import PREFIX, PathOptions, holds_data, is_everywhere, parse_options, shared_targets
from core.settings.socket_mounts import normal_path
from manager.rules.sidecars import main_of
from manager.state.store import Event, View
from manager.state.store.kinds import devices_in, paths_in

_GLOBAL = (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB)


class Use(NamedTuple):
    """A bind mount or a device of a service, whose path the nodes check."""

    service: Service
    name: str
    """The normalized source."""
    target: str
    options: PathOptions
    writes: bool
    is_shared: bool
    stored: HostPath | None
    is_single: bool
    """Whether the service has at most one slot."""

    @property
    def is_global(self) -> bool:
        return self.service.spec.mode in _GLOBAL

    @property
    def means_one_folder(self) -> bool:
        """False if each node's own version of the path will do."""
        return holds_data(self.name) and (self.options.in_project or not self.is_global)

    @property
    def follows_home(self) -> bool:
        return self.means_one_folder and not self.is_shared and self.stored is not None and self.stored.is_home

    @property
    def needs_content(self) -> bool:
        """Whether an empty folder cannot stand in for one with content.

        Several writers on different nodes fill their own folders, each at another time.
        """
        fills_own = self.is_global or (not self.options.in_project and not self.is_single)
        return self.means_one_folder and (self.is_shared or not (self.writes and fills_own))


def _is_single(service: Service) -> bool:
    return service.spec.mode not in _GLOBAL and (service.spec.replicas or 0) <= 1


def uses_of(view: View, service: Service | None, spec: TaskSpec | None = None) -> list[Use]:
    """Return the paths of the service's tasks, or of a task with `spec`.

    A bind mount without a label counts only if it has a home.
    """
    if service is None:
        return []
    spec = spec or service.spec.task
    if not paths_in(spec):
        return []
    binds = (item for item in spec.container.mounts if item.type is MountType.BIND and not is_everywhere(item.source))
    found = ((mount, _use(view, service, mount)) for mount in binds)
    return [
        *(use for mount, use in found if PREFIX + mount.source in service.spec.labels or use.follows_home),
        *(_use(view, service, Mount(source=device, read_only=True)) for device in devices_in(spec)),
    ]


def _use(view: View, service: Service, mount: Mount) -> Use:
    name, labels = normal_path(mount.source), service.spec.labels
    options = parse_options(labels.get(PREFIX + mount.source, ""))
    is_shared = normal_path(mount.target) in shared_targets(labels)
    stored, is_single = view.named(HostPath, name), _is_single(main_of(view, service) or service)
    return Use(service, name, mount.target, options, not mount.read_only, is_shared, stored, is_single)


def users_of(view: View, name: str) -> list[Use]:
    return [use for service in view.find(Service, "path", name) for use in uses_of(view, service) if use.name == name]


def tasks_using(view: View, uses: Iterable[Use]) -> list[Task]:
    """Return the tasks of the services in `uses` that mount the path, also those that have ended."""
    return [task for use in uses for task in view.tasks_of_service(use.service.id) if use.name in paths_in(task.spec)]


def state_on(node: Node | None, path: HostPath) -> PathState | None:
    """Return what the node has found at the path; None if it has not reported this."""
    states = _states(node)
    index = bisect_left(states, path.id, key=attrgetter("path_id"))
    state = states[index] if index < len(states) else None
    return state if state is not None and (state.path_id, state.since) == (path.id, path.since) else None


def is_checked(uses: Iterable[Use]) -> bool:
    return all(use.stored is not None and use.stored.is_checked for use in uses)


def admits(use: Use, node: Node) -> bool:
    """Return whether a task may use the path on this node."""
    path = use.stored
    if path is None or not path.is_checked:  # nobody knows yet which nodes have it
        return False
    state = state_on(node, path)
    if state is None or not state.exists:
        return False
    if use.follows_home:  # the task needs this very data, and no other folder of that name
        return not is_lost(path.state, state) if node.id == path.node_id else is_same(path.state, state)
    if state.kind is PathKind.CONTENT or not use.needs_content:
        return True
    # The folder is empty here. That will do if it is the one with the content, or if no node has any.
    return is_same(path.state, state) if path.state.kind is PathKind.CONTENT else path.is_complete


def admits_all(uses: Sequence[Use], node: Node) -> bool:
    return all(admits(use, node) for use in uses)


def is_only_place(view: View, task: Task) -> bool:
    """Return whether the task's node is the home of one of its paths, and no other node sees that folder."""
    return any(
        use.follows_home
        and use.stored is not None
        and use.stored.node_id == task.node_id
        and not any(admits(use, node) for node in view.nodes() if node.id != task.node_id)
        for use in uses_of(view, view.service(task.service_id), task.spec)
    )


def orders_of(view: View, node_id: str) -> tuple[PathOrder, ...]:
    return tuple(
        PathOrder(
            path.id,
            path.since,
            path.spec.name,
            creates=path.is_creating and path.node_id == node_id,
            data=data_of(path),
            is_home=path.is_home and path.node_id == node_id,
        )
        for path in sorted(view.all(HostPath), key=attrgetter("id"))
        if path.since
    )


def data_of(path: HostPath) -> PathState | None:
    """Return the state of the folder that tasks must find; None if the path has no home, or no folder yet."""
    return path.state if path.is_home and path.state.exists else None


def changed_paths(view: View, event: Event) -> list[HostPath]:
    """Return the path of the event, or the paths about which its node reports something new."""
    if isinstance(event.object, HostPath):
        return [event.object]
    if not isinstance(event.object, Node):
        return []
    changed = set(_states(event.object)) ^ set(_states(event.old if isinstance(event.old, Node) else None))
    return [path for path_id in sorted({state.path_id for state in changed}) if (path := view.get(HostPath, path_id))]


def _states(node: Node | None) -> tuple[PathState, ...]:
    return node.volumes.paths if node is not None and node.volumes is not None else ()
