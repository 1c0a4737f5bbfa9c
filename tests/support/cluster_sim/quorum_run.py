"""The simulation of a service with a quorum, which users drain, update, move and back up while nodes and members fail.

After each log entry: no running member was stopped or paused unless a quorum of others works, and no node has two.
Health checks fail only briefly here, so this includes unhealthy members.
"""

from collections import Counter
from contextlib import suppress
from dataclasses import replace
from random import Random

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import NodeState, Task, TaskState, UpdateConfig, Volume
from core.settings.quorum import LABEL
from core.settings.volumes import BACKUP_MODE, BackupMode
from manager.state.store import Commit
from manager.transactions.nodes import update_node
from tests.support.cluster_sim import images
from tests.support.cluster_sim.failures import Failures, end_failures
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.volume_users import VolumeUsers
from tests.support.cluster_sim.world import World
from tests.support.memory.volume_cluster import mount, using


class _Operators(VolumeUsers):
    """Changes nodes through the control layer, which may refuse."""

    def _put_node(self, node) -> None:
        with suppress(FailedPrecondition):
            self._cluster.write(lambda tx: update_node(tx, node.id, node.meta.version, node.spec, ()))


class QuorumSimulation:
    def __init__(self, seed: int) -> None:
        self._rng = Random(seed)
        self._replicas, self._quorum = self._rng.choice([(3, 2), (4, 2), (5, 3)])
        self._world = World(self._rng, self._replicas + 1, has_volumes=True)
        self._cluster = self._world.cluster
        self._users = _Operators(self._world)
        self._view = self._cluster.follower
        self._view.watch(self._check)
        self._outcomes: Counter[str] = Counter()
        wanted = using(mount("slot-{{.Task.Slot}}", placement="pin"), replicas=self._replicas, name="slots")
        self._service_id = self._cluster.create(replace(wanted, labels={LABEL: str(self._quorum)})).id
        self._world.run(20)

    def run(self, actions: int) -> Counter[str]:
        """Take random actions, then end the failures and check that all members work again."""
        users, failures = self._users, Failures(self._world)
        of_users = [users.drain, users.activate, users.activate, users.move, users.schedule_copies, users.back_up]
        updates = [self._update, users.roll_back]
        faults = [self._stall, failures.power_off, failures.kill_container, failures.change_leader, self._fail_check]
        for _ in range(actions):
            self._rng.choice([*of_users, *updates, *faults])()
            self._world.run(self._rng.expovariate(1 / 6))
        end_failures(self._world)
        users.end_copies()
        self._world.run(120)
        self._update()
        self._world.run(300)
        wanted = self._cluster.service(self._service_id).spec.task
        assert [task.spec for task in self._working()] == [wanted] * self._replicas
        return self._outcomes

    def _update(self) -> None:
        old = self._cluster.service(self._service_id).spec
        container = replace(old.task.container, image=images.GOOD[0], env=(f"VERSION={self._cluster.new_id()}",))
        config = UpdateConfig(parallelism=self._rng.randrange(3))
        task = replace(old.task, container=container)
        self._cluster.update(self._service_id, replace(old, task=task, update=config, rollback=config))

    def _stall(self) -> None:
        self._world.cut(self._rng.choice(list(self._world.agents.values())), self._rng.randrange(1, 40))

    def _fail_check(self) -> None:
        agent = self._rng.choice(list(self._world.agents.values()))
        agent.report_health("its health check fails")
        self._world.after(self._rng.randrange(30 * SECOND), lambda: agent.report_health(""))

    def _working(self) -> list[Task]:
        tasks = filter(_is_healthy, self._view.tasks())
        return [task for task in tasks if self._view.node(task.node_id).status.state is not NodeState.DOWN]

    def _check(self, commit: Commit) -> None:
        for _, item, old in commit.events:
            if isinstance(old, Task) and _runs(old) and item.desired_state > TaskState.RUNNING:
                self._check_others("stop", item.slot)
            elif isinstance(old, Volume) and _pauses(item) and not _pauses(old) and item.labels == old.labels:
                self._check_pause(item.slot)
        nodes = [task.node_id for task in self._view.tasks() if is_live(task) and task.node_id]
        assert len(nodes) == len(set(nodes)), "a node has two members"

    def _check_pause(self, slot: int) -> None:
        if any(task.slot == slot for task in self._working()):
            self._check_others("pause", slot)

    def _check_others(self, action: str, slot: int) -> None:
        self._outcomes[action] += 1
        others = [task.slot for task in self._working() if task.slot != slot]
        assert len(others) >= self._quorum, f"the {action} of member {slot} leaves only {others}"


def _runs(task: Task) -> bool:
    return is_live(task) and task.status.state is TaskState.RUNNING


def _is_healthy(task: Task) -> bool:
    return _runs(task) and not task.status.err


def _pauses(volume: Volume) -> bool:
    is_paused_by_backup = volume.backup.run_id and volume.labels.get(BACKUP_MODE) != BackupMode.LIVE
    return bool(is_paused_by_backup or volume.standby.run_id)
