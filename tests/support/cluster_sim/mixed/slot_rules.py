"""A slot without a serving task keeps a version that can run, and the last proved version stays until a success.

So an update gives up no prepared task there before the next one is prepared. And a release does not leave a slot
waiting for a node, while one could run the last version that has succeeded. A switch keeps that version's tasks,
also if it supersedes another one, unless the nodes lack the room. Only a task with a connection pool stops early.
"""

from collections.abc import Iterator

from core.clock import SECOND
from core.model import ServiceSpec, Task, TaskState, UpdateState
from core.settings.releases import Method, Revert, State
from manager.rules.releases import unpacked
from manager.state.store import Commit
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.mixed import room
from tests.support.cluster_sim.mixed.addresses import Addresses
from tests.support.cluster_sim.mixed.faults import Faults
from tests.support.cluster_sim.mixed.memory import Memory
from tests.support.cluster_sim.mixed.specs import GLOBAL, LISTENERS, WORKER, label_of, place_of, version_and_image
from tests.support.cluster_sim.mixed.world import MixedWorld

_SERVERS = (*LISTENERS, WORKER, GLOBAL)
_PERIOD = 5 * SECOND
_LONGEST_WAIT = 60
"""Seconds. The leader of the simulation may check an idle release only every 30 s."""


class SlotRules:
    def __init__(self, world: MixedWorld, addresses: Addresses, faults: Faults, memory: Memory) -> None:
        self._world = world
        self._view = world.view
        self._story = world.story
        self._addresses = addresses
        self._faults = faults
        self._memory = memory
        self._waiting_since: dict[str, int] = {}
        """By the ids of the tasks in `_stranded`."""
        world.after(_PERIOD, self._check_waits)

    def read(self, commit: Commit) -> None:
        for _, item, old in commit.events:
            if isinstance(old, Task) and is_live(old) and item.desired_state is TaskState.SHUTDOWN:
                self._check_stop(item)

    def _check_stop(self, task: Task) -> None:
        if task.service_name not in _SERVERS or not task.node_id or not self._goes_forward():
            return
        if self._faults.affect(task.node_id) or not room.suits(self._view.node(task.node_id), task.spec):
            return
        if task.status.state is TaskState.READY:
            self._check_prepared(task)
        elif task.status.state is TaskState.RUNNING and not task.is_leaving and not task.status.has_pool:
            self._check_proved(task)

    def _check_proved(self, task: Task) -> None:
        release = self._world.newest_release()
        wanted, earlier = unpacked(release.specs)
        name = task.service_name
        plan = next((member.plan for member in release.services if member.name == name), None)
        if plan is None or plan.method != Method.SWITCH or release.watch.is_over or name not in earlier:
            return
        is_proved = version_and_image(task.spec) == version_and_image(earlier[name].task)
        if not is_proved or self._memory.is_tight or not room.fits_beside_all(self._world, wanted.values()):
            return
        slot = self._live_tasks_in_slot_of(task)
        if all(version_and_image(other.spec) != version_and_image(task.spec) for other in slot):
            self._story.fail("the last proved version stops before a success", label_of(task), name)

    def _check_prepared(self, task: Task) -> None:
        if any(place_of(other) == place_of(task) for other in self._addresses.tasks_of(task.service_name)):
            return
        status = self._view.service(task.service_id).update_status
        if status and status.state is UpdateState.ROLLBACK_STARTED:
            return  # the revert of a superseded release goes on until the service's turn
        others = self._live_tasks_in_slot_of(task)
        if others and all(other.spec != task.spec and other.status.state < TaskState.READY for other in others):
            detail = f"{label_of(task)} for {label_of(others[0])}"
            self._story.fail("a slot that is down gives up its prepared task", detail, task.service_name)

    def _check_waits(self) -> None:
        now = self._world.now
        self._world.after(_PERIOD, self._check_waits)
        stranded = list(self._stranded()) if self._goes_forward() else []
        self._waiting_since = {task.id: self._waiting_since.get(task.id, now) for task in stranded}
        for task in stranded:
            if now - self._waiting_since[task.id] > _LONGEST_WAIT * SECOND:
                rule = "a slot stays down for a version without a node"
                self._story.fail(rule, label_of(task), task.service_name)

    def _goes_forward(self) -> bool:
        """Return whether a deployment runs that would be reverted if it failed.

        A revert or rollback must not start the version that it undoes, which might convert data.
        """
        release = self._world.newest_release()
        if release is None or release.is_rollback:
            return False
        return release.state == State.RUNNING and release.options.revert != Revert.NEVER

    def _stranded(self) -> Iterator[Task]:
        """Yield the tasks without a node in slots that are down, although the proved version would have a node."""
        earlier = unpacked(self._world.newest_release().specs).earlier
        for service in self._world.services():
            proved = earlier.get(service.spec.name)
            if proved is None or proved.name not in _SERVERS:
                continue
            if len(self._world.containers.of_service(proved.name)) >= room.wanted_tasks(self._world, proved):
                continue
            for task in filter(is_live, self._view.tasks_of_service(service.id)):
                is_down = all(other.status.state < TaskState.ASSIGNED for other in self._live_tasks_in_slot_of(task))
                if is_down and self._has_node(task, proved) and not self._has_node(task, service.spec):
                    yield task

    def _has_node(self, task: Task, spec: ServiceSpec) -> bool:
        nodes = room.nodes_for_successor(self._world, task, spec.task)
        nodes = [node for node in nodes if task.node_id in ("", node.id) and room.suits(node, spec.task)]
        return any(not self._faults.affect(node.id) for node in nodes)

    def _live_tasks_in_slot_of(self, task: Task) -> list[Task]:
        tasks = filter(is_live, self._view.tasks_of_service(task.service_id))
        return [other for other in tasks if place_of(other) == place_of(task)]
