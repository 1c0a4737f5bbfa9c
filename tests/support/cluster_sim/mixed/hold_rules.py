"""Routers hold the requests from the managers' stop of the route's last task until the next one serves, but not after
the crash of an only task outside a release.
"""

from core.model import Availability, Task, TaskState
from manager.routing.router_state import RouterTable
from manager.state.store import Commit
from tests.support.cluster_sim.mixed.faults import Faults
from tests.support.cluster_sim.mixed.specs import HOST, WEB, label_of
from tests.support.cluster_sim.mixed.world import MixedWorld


class HoldRules:
    def __init__(self, world: MixedWorld, faults: Faults) -> None:
        self._world = world
        self._routes = RouterTable(world.view, world.view.index)
        self._faults = faults
        self._servers: list[str] = []
        self._stopped: Task | None = None
        """The task whose stop has begun the present gap, as long as nothing excuses a 503."""
        self._crashed: Task | None = None

    def read(self, commit: Commit) -> None:
        self._routes.observe(self._world.view, commit.events, commit.index)
        services = (item for message in self._routes.messages_since(-1) for item in message.router_change.services)
        routed = [service for service in services if any(route.host == HOST for route in service.routes)]
        before = self._servers
        self._servers = [server.task_id for service in routed for server in service.servers]
        if self._servers or not routed:
            self._stopped = self._crashed = None
            return
        for task in filter(None, map(self._world.view.task, before)):
            self._begin_gap(task)
        if self._stopped is not None and not self._has_successor(self._stopped):
            self._stopped = None
        story = self._world.story
        is_held = any(service.stopped_task_id for service in routed)
        if self._stopped is not None and not is_held:
            story.fail("requests do not wait for a planned stop", label_of(self._stopped), WEB)
        if self._crashed is not None and is_held:
            story.fail("requests wait after a crash", label_of(self._crashed), WEB)

    def _begin_gap(self, task: Task) -> None:
        containers = self._world.containers
        if task.id in containers.taken or self._faults.have_cut_off(task):
            is_alone = len(self._world.view.slots(task.service_id)) == 1
            has_crashed = is_alone and task.status.state is TaskState.FAILED
            self._crashed = task if has_crashed and not self._world.has_active_release() else None
        elif task.id in containers.running:
            self._stopped = task
            self._world.story.outcomes["planned stop of the route's last task"] += 1

    def _has_successor(self, task: Task) -> bool:
        """Return whether the slot has a next task. That of a drained node's task must have found a node."""
        view = self._world.view
        service = view.service(task.service_id)
        if service is None or service.is_stopped:
            return False
        slot = (other for other in view.tasks_of_service(service.id) if other.slot == task.slot)
        successors = [other for other in slot if other.desired_state <= TaskState.RUNNING]
        if any(other.status.started_at for other in successors):
            return False  # it has run, so it serves soon or has failed
        node = view.node(task.node_id)
        is_drained = node is not None and node.spec.availability is Availability.DRAIN
        return any(other.node_id or not is_drained for other in successors)
