"""Keeps the router's service while any service has a route, or the gateway needs it for its certificate."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice

from core.clock import SECOND
from core.ids import IdSource
from core.model import (
    Availability,
    Cluster,
    ContainerSpec,
    EndpointSpec,
    Gateway,
    Image,
    LogDriver,
    Node,
    NodeState,
    Rebalance,
    RestartPolicy,
    Role,
    Router,
    Service,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
    UpdateConfig,
    UpdateOrder,
)
from core.settings.routes import ROUTER_NAME, ROUTER_RUNTIME, is_router
from core.settings.service import settings_of
from manager.images.holders import copies_of
from manager.orchestrator.update_status import is_under_way
from manager.routing.image import build_of, default_image, failed_image, give_up_failed_image, lacks_image
from manager.routing.maintenance import end_for_removed_stacks
from manager.routing.ports import port_conflict, router_ports
from manager.routing.settings import router_of, router_service, router_user, validates_gateway
from manager.rules.nodes import awaits_handshake, is_usable, node_changed
from manager.rules.tasks import example_task, is_live
from manager.scheduler.filters import READY, filters_for, objection_of
from manager.scheduler.node_info import NodeInfo
from manager.scheduler.requirements import current_requirements
from manager.state.store import Event, EventKind, Transaction, View

SPARE_REPLICAS = 2
"""By default, the router has this many more tasks than there are managers. So some tasks run on workers."""
STOP_GRACE_PERIOD = 30 * SECOND
REBALANCE_INTERVAL = 60 * SECOND
MAKING_IMAGE = "the leader is making the router's image"
_CLUSTER = "the cluster"
_ROTATED_LOG = LogDriver("json-file", frozendict({"max-size": "20m", "max-file": "5"}))
"""An engine's default log has no limit, so an access log would fill the disk."""


class RouterKeeper:
    """Implements `manager.state.controller_runner.Controller`.

    The service has no more replicas than nodes, so the scheduler puts one task on each. A limit of one task for each
    node would block start-first updates. Such an update can leave two tasks on a node, which a rebalance then fixes.
    """

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._routed: set[str] = set()
        """The ids of the services with routes."""
        self._wake_up: int | None = None

    def start(self, tx: Transaction, now: int) -> int | None:
        self._routed = {service.id for service in tx.services() if settings_of(service.spec).routes}
        end_for_removed_stacks(tx)
        self._wake_up = self._keep(tx, now)
        return self._wake_up

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        is_due = self._wake_up is not None and self._wake_up <= now
        for event in events:
            is_due |= self._observe(tx, event)
        end_for_removed_stacks(tx)
        if is_due:
            self._wake_up = self._keep(tx, now)
        return self._wake_up

    def _observe(self, view: View, event: Event) -> bool:
        """Return whether the event may concern the router."""
        item = event.object
        if isinstance(item, Service):
            has_routes = event.kind is not EventKind.DELETE and settings_of(item.spec).routes
            (self._routed.add if has_routes else self._routed.discard)(item.id)
            return not self._routed or is_router(item.spec.task) or router_service(view) is None
        if isinstance(item, Gateway | Router):
            return True
        if not (self._routed or validates_gateway(view)):
            return False
        if isinstance(item, Task):
            return is_router(item)
        return isinstance(item, Image | Cluster) or node_changed(event)

    def _keep(self, tx: Transaction, now: int) -> int | None:
        service = router_service(tx)
        if not (self._routed or validates_gateway(tx)):
            if service is not None:
                tx.change(service, changed_by=_CLUSTER)  # the Raft log entry of the deletion contains `changed_by`
                tx.delete(Service, service.id)
            return None
        if service is not None:
            give_up_failed_image(tx, service)
            return _spread(tx, update_service(tx, service, _CLUSTER), now)
        if not _obstacle(tx):
            tx.create(Service(self._ids(), spec=_wanted_spec(tx, None), changed_by=_CLUSTER))
        return None


def problem_of(view: View) -> str:
    """Return why routes exist, but the router's service cannot be created or cannot start tasks; else nothing."""
    if router_service(view) is None:
        return _obstacle(view) if router_user(view) else ""
    return _image_problem(view) if lacks_image(view) else ""


def failed_upgrade(view: View) -> str:
    """Return a message if the router uses an earlier default image because the last one has failed."""
    if router_of(view).spec.image or (image := failed_image(view)) is None:
        return ""
    return (
        f"the router keeps its earlier image, because no task started with HAProxy {build_of(image).version}: see "
        f"`pyswarm service ps {ROUTER_NAME}`, and try again with `pyswarm router update --default-image`"
    )


def awaits_image(view: View) -> bool:
    """Return whether the router's service is about to get another default image."""
    service = router_service(view)
    if service is None or router_of(view).image_error:
        return False
    return service.spec.task.container.image != _image(view)


def name_conflict(view: View) -> str:
    """Return an error if a user's stored service has the router's name."""
    service = view.service_by_name(ROUTER_NAME)
    if service is None or is_router(service.spec.task):
        return ""
    return (
        f"routes need the name {ROUTER_NAME} for the router, but one of your services has it: create that service "
        "with another name, and remove it"
    )


def update_service(tx: Transaction, service: Service, by: str, *, restart: bool = False) -> Service:
    """Bring the router's service up to date with the settings and the nodes, and return it."""
    spec = _wanted_spec(tx, service)
    if restart:
        spec = replace(spec, task=replace(spec.task, force_update=spec.task.force_update + 1))
    if spec == service.spec:
        return service
    version, previous = service.spec_version + 1, service.spec
    return tx.change(
        service, spec=spec, spec_version=version, previous_spec=previous, update_status=None, changed_by=by
    )


def _obstacle(view: View) -> str:
    conflict = name_conflict(view) or port_conflict(view, router_of(view).spec)
    return conflict or ("" if _image(view) else _image_problem(view))


def _image_problem(view: View) -> str:
    return router_of(view).image_error or MAKING_IMAGE


def _wanted_spec(view: View, current: Service | None) -> ServiceSpec:
    """Return the service's spec, with its old image until a new one is ready. Agents add the command and mounts."""
    settings, task = router_of(view).spec, current.spec.task if current is not None else TaskSpec()
    has_log_driver = view.cluster is not None and view.cluster.spec.log_driver is not None
    spec = ServiceSpec(
        name=ROUTER_NAME,
        task=TaskSpec(
            ContainerSpec(image=_image(view) or task.container.image, stop_grace_period=STOP_GRACE_PERIOD),
            restart=RestartPolicy(delay=SECOND),
            log_driver=_ROTATED_LOG if settings.access_log and not has_log_driver else None,
            force_update=task.force_update,
            runtime=ROUTER_RUNTIME,
        ),
        update=UpdateConfig(monitor=SECOND, order=UpdateOrder.START_FIRST),
        endpoint=EndpointSpec(ports=router_ports(settings)),
    )
    most = settings.replicas or SPARE_REPLICAS + sum(node.role is Role.MANAGER for node in view.nodes())
    nodes = _suitable_nodes(view, replace(current or Service(), spec=spec))
    count = len(list(nodes if settings.is_global else islice(nodes, most)))
    return replace(spec, replicas=max(1, count))  # without a node, the pending task shows the reason


def _image(view: View) -> str:
    """Return the image that nodes can get now, or an empty string."""
    router, image = router_of(view), default_image(view)
    return router.spec.image or (router.default_image if image is not None and copies_of(view, image) else "")


def _suitable_nodes(view: View, service: Service) -> Iterator[Node]:
    """Yield the nodes that can take a task of the router, or keep theirs.

    A node that is silent or has not yet connected to a new leader counts, so that neither stops a task.
    """
    wanted = current_requirements(example_task(service), view)
    filters = [item for item in filters_for(wanted) if item is not READY]
    occupied = {task.node_id for task in view.tasks_of_service(service.id) if is_live(task)}
    for node in view.nodes():
        keeps_task = node.spec.availability is Availability.PAUSE and node.id in occupied
        is_available = node.spec.availability is Availability.ACTIVE or keeps_task
        is_given_up = node.status.state is NodeState.DOWN and not node.status.silence
        if not is_available or is_given_up or awaits_handshake(node):
            continue
        if objection_of(NodeInfo(node), wanted, filters) is None:
            yield node


def _spread(tx: Transaction, service: Service, now: int) -> int | None:
    """Start a rebalance if a node has two tasks, and another one could take one. Return when to check again."""
    tasks = [task for task in tx.tasks_of_service(service.id) if is_live(task)]
    occupied, last = {task.node_id for task in tasks}, service.rebalance
    is_settled = len(tasks) == service.spec.replicas and all(task.status.state is TaskState.RUNNING for task in tasks)
    if len(occupied) == len(tasks) or not is_settled or is_under_way(tx, service) or (last and not last.completed_at):
        return None
    if not any(is_usable(node) and node.id not in occupied for node in _suitable_nodes(tx, service)):
        return None
    if last is not None and not last.moved and now < last.completed_at + REBALANCE_INTERVAL:
        return last.completed_at + REBALANCE_INTERVAL
    tx.change(service, rebalance=Rebalance(order=UpdateOrder.START_FIRST, started_at=now, progress_at=now))
    return None
