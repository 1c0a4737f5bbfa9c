"""Nodes with little memory. An undisturbed good release exceeds it only if its plan has said so."""

from random import Random

from core.model import Task
from core.settings.releases import State
from manager.rules.releases import unpacked
from manager.scheduler.memory import MemoryUse
from tests.support.cluster_sim.mixed.specs import API, WEB, WORKER, can_work, label_of
from tests.support.cluster_sim.mixed.world import MixedWorld

_TASK = 1 << 30


class Memory:
    """Each task of a server holds the same amount. Nodes have enough until `make_tight`."""

    def __init__(self, world: MixedWorld) -> None:
        self.is_disturbed = False
        """Whether anything but one good release after another has happened."""
        self._world = world
        self._places: dict[str, int] = {}
        world.containers.on_start.append(self._check_start)

    @property
    def is_tight(self) -> bool:
        return bool(self._places)

    def make_tight(self, rng: Random) -> None:
        for node in self._world.view.nodes():
            self._places[node.id] = len(self._holders(node.id)) + rng.choice([0, 0, 0, 1, 2])

    def measure(self) -> MemoryUse:
        self.is_disturbed |= self._world.has_active_release()
        available = {node_id: self._free_places(node_id) * _TASK + _TASK // 2 for node_id in self._places}
        return MemoryUse(available, {task.id: _TASK for node_id in self._places for task in self._holders(node_id)})

    def _holders(self, node_id: str) -> list[Task]:
        return [task for task in self._world.containers.running.values() if task.node_id == node_id and _holds(task)]

    def _free_places(self, node_id: str) -> int:
        return self._places[node_id] - len(self._holders(node_id))

    def _check_start(self, task: Task) -> None:
        if task.node_id not in self._places or not _holds(task):
            return
        release = self._world.newest_release()
        plans = [member.plan for member in release.services if member.plan]
        is_good = release.state == State.RUNNING and all(map(can_work, unpacked(release.specs).wanted.values()))
        self.is_disturbed |= not is_good or any(plan.may_lack_memory or plan.unplaceable for plan in plans)
        if self.is_disturbed:
            return
        self._world.story.outcomes["start with little memory"] += 1
        if self._free_places(task.node_id) <= 0:
            self._world.story.fail("a release exceeds a node's memory", label_of(task), task.service_name)


def _holds(task: Task) -> bool:
    return task.service_name in (WEB, API, WORKER)
