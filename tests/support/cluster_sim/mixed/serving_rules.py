"""A service that served keeps serving, unless a fault took it, or a command announced it and the successor could start.

A service with a quorum serves while two members do.
"""

from core.clock import SECOND
from core.model import Node, Task, TaskState
from manager.state.store import Commit
from tests.support.cluster_sim.mixed import room
from tests.support.cluster_sim.mixed.addresses import Addresses
from tests.support.cluster_sim.mixed.announcements import Announcements
from tests.support.cluster_sim.mixed.containers import End
from tests.support.cluster_sim.mixed.faults import Faults
from tests.support.cluster_sim.mixed.specs import (
    ADDED,
    GLOBAL,
    JOBS,
    LISTENERS,
    QUORUM,
    SIDECAR,
    TESTS,
    Image,
    can_work,
    image_of,
    label_of,
    place_of,
    stops_first,
)
from tests.support.cluster_sim.mixed.world import MixedWorld

_LONGEST_GAP = 90
"""Seconds from an announced stop until the successor starts. This includes the copy of a volume."""


class ServingRules:
    def __init__(self, world: MixedWorld, addresses: Addresses, announcements: Announcements, faults: Faults) -> None:
        self._world = world
        self._story = world.story
        self._addresses = addresses
        self._announcements = announcements
        self._faults = faults
        self._excused_gaps: set[tuple[str, int | str]] = set()
        """The slots that do not serve, because of a fault or an announced stop."""
        self._started_at: dict[str, int] = {}
        self._nodes_changed_at = 0
        addresses.on_change.append(self._check_change)
        world.containers.on_start.append(self._note_start)
        world.containers.on_end.append(self._check_end)

    def read(self, commit: Commit) -> None:
        if any(isinstance(old, Node) and item.spec != old.spec for _, item, old in commit.events):
            self._nodes_changed_at = self._world.now

    def shortfall(self) -> tuple[str, str] | None:
        """Return the name and a description of a service that fits, but does not run exactly its replicas."""
        specs = [service.spec for service in self._world.services()]
        if not all(map(can_work, specs)) or not room.fits_one_at_a_time(self._world, specs):
            return None
        for spec in (spec for spec in specs if spec.name not in (*JOBS, *TESTS, SIDECAR)):
            wanted = room.wanted_tasks(self._world, spec)
            serving = len(self._addresses.tasks_of(spec.name))
            running = len(self._world.containers.of_service(spec.name))
            if not wanted == serving == running:
                return spec.name, f"{spec.name} has {wanted} replicas, but {running} run and {serving} serve"
        return None

    def _note_start(self, task: Task) -> None:
        self._started_at[task.service_name] = self._world.now

    def _check_end(self, task: Task, end: End) -> None:
        if end is End.STOPPED and task.id in self._addresses.served.get(task.service_name, ()):
            self._story.fail("a container is stopped while it gets clients", label_of(task), task.service_name)
        elif end in (End.CRASHED, End.KILLED) and not self._is_served_by_other(task):
            self._excused_gaps.add(place_of(task))

    def _is_served_by_other(self, task: Task) -> bool:
        serving = self._addresses.tasks_of(task.service_name)
        return any(other.id != task.id and place_of(other) == place_of(task) for other in serving)

    def _check_change(self, name: str, before: list[Task], after: list[Task]) -> None:
        if name == ADDED:
            return
        staying = {task.id for task in before} & {task.id for task in after}
        left = [task for task in before if task.id not in staying]
        excused = [task for task in left if self._is_excused(task, has_others=bool(after))]
        self._excused_gaps |= set(map(place_of, excused))
        self._excused_gaps -= {place_of(task) for task in after if task.id in self._world.containers.running}
        if len(after) >= (2 if name == QUORUM else 1):
            return
        for task in left:
            if task in excused:
                self._story.outcomes["excused outage"] += 1
            else:
                self._check_outage(task)

    def _is_excused(self, task: Task, has_others: bool) -> bool:
        if self._faults.have_taken(task):
            return True
        if has_others and self._faults.affect(task.node_id):
            return True  # clients avoid a silent node, unless it has the last tasks
        if task.service_name == GLOBAL and not room.suits(self._world.view.node(task.node_id), task.spec):
            return True  # a global task exists only for its node
        return self._announcements.has_final_stop(task)

    def _check_outage(self, task: Task) -> None:
        name = task.service_name
        operation = "" if name == QUORUM else self._announcements.restart_of(task) or self._implied_restart_of(task)
        if operation:
            self._story.outcomes[f"outage in {operation}"] += 1
            self._check_successor(task, operation)
        else:
            self._story.fail(f"an outage was not announced ({self._circumstance(task)})", label_of(task), name)

    def _implied_restart_of(self, task: Task) -> str:
        """Return why the last task of a stop-first service may restart without an announcement; empty if it may not."""
        spec = self._world.view.service(task.service_id).spec
        if not stops_first(spec) and not self._announcements.plans_to_stop_first(task):
            return ""
        replicas = room.wanted_tasks(self._world, spec)
        if replicas == 1:
            return "" if spec.name in LISTENERS else "the restart of a worker"  # it has no clients
        gaps = {place for place in self._excused_gaps if place[0] == spec.name}
        # A drain can take the node of a slot that an update has just stopped.
        tasks = self._world.view.tasks_of_service(task.service_id)
        evicted = {place_of(other) for other in tasks if other.node_id and self._announcements.has_final_stop(other)}
        gaps |= evicted - {place_of(other) for other in (task, *self._addresses.tasks_of(spec.name))}
        if spec.name == GLOBAL:  # no other node can fill the place of one with a fault
            gaps |= {(GLOBAL, node_id) for node_id in self._world.agents if self._faults.affect(node_id)}
            gaps.discard(place_of(task))
        return "the restart of the only replica left" if len(gaps) >= replicas - 1 else ""

    def _circumstance(self, task: Task) -> str:
        """Return a hint at the cause, by which failures are grouped."""
        node = self._world.view.node(task.node_id)
        if not room.suits(node, task.spec):
            return "its node has changed"
        if not room.meets_placement(node, self._world.view.service(task.service_id).spec.task):
            return "a new placement excludes its node"
        return "in a release" if self._world.has_active_release() else "outside a release"

    def _check_successor(self, task: Task, operation: str) -> None:
        world = self._world
        # In a move or backup during a release, the successor may have either spec.
        specs = [other.spec for other in world.view.tasks_of_service(task.service_id) if _succeeds(other, task)]
        specs = specs or [world.view.service(task.service_id).spec.task]
        options = [(node, spec) for spec in specs for node in room.nodes_for_successor(world, task, spec)]
        detail = f"{label_of(task)} stops for {specs[0].container.image}"
        if not options:
            self._story.fail(f"no node could take the successor ({operation})", detail, task.service_name)
        elif not any(spec.container.image in world.agents[node.id].pulled for node, spec in options):
            problem = "does not exist" if image_of(specs[0]) == Image.MISSING else "was not pulled"
            self._story.fail(f"the successor's image {problem} ({operation})", detail, task.service_name)
        else:
            stopped_at = world.now
            world.after(_LONGEST_GAP * SECOND, lambda: self._check_gap(task, stopped_at))

    def _check_gap(self, task: Task, stopped_at: int) -> None:
        name = task.service_name
        if max(self._started_at[name], self._nodes_changed_at, self._faults.over_at) <= stopped_at:
            self._story.fail("the successor does not start", f"{label_of(task)} stopped {_LONGEST_GAP} s ago", name)


def _succeeds(other: Task, task: Task) -> bool:
    is_wanted = other.desired_state <= TaskState.RUNNING and other.status.state <= TaskState.RUNNING
    return is_wanted and other.id != task.id and place_of(other) == place_of(task)
