"""The simulation of releases under the policy `safe`, in which disks fill up.

The rules of `release_switch_run` hold. A migration that has run is never excused, and the last release succeeds
although one disk has just filled up.
"""

from dataclasses import replace

from core.clock import SECOND
from core.model import Shortage, Task, TaskState
from manager.state.store import Commit
from tests.support.cluster_sim.agent import HeldTask
from tests.support.cluster_sim.release_switch_run import ListeningAgent, SwitchSimulation
from worker.executor.machine import Call, Step, failed

_NO_SPACE = "no space left on device"


class _FillingAgent(ListeningAgent):
    fails_at: Call | None = None
    """The call that fails because the disk is full."""

    def report_disk(self) -> None:
        shortages = (Shortage.DISK,) if self.fails_at else ()
        if shortages != self.description.shortages:
            self.description = replace(self.description, shortages=shortages)
            if self.connected:
                self.connect()

    def _failure(self, held: HeldTask, step: Step) -> str:
        if step.call is not None and step.call is self.fails_at:
            return _NO_SPACE
        return super()._failure(held, step)

    def _end(self, held: HeldTask, reason: str) -> None:
        status = failed(held.status, reason, self._observed(1), self._world.now)
        start_failed = reason == _NO_SPACE and self.fails_at is Call.START
        shortage = Shortage.DISK if self.fails_at else ""
        self._set_status(held, replace(status, shortage=shortage, start_failed=start_failed))


class PressureSimulation(SwitchSimulation):
    ACTS = (*SwitchSimulation.ACTS, *("fill_disk",) * 3, *("free_disks",) * 2)
    AGENT = _FillingAgent

    def __init__(self, seed: int, restless: bool = False) -> None:
        super().__init__(seed, restless)
        self._view.watch(self._check_excuses)

    def deploy(self, is_good: bool = False) -> None:
        if self.world.failures_ended:
            self.free_disks()
            self.fill_disk()
        super().deploy(is_good)

    def fill_disk(self) -> None:
        agent = self._rng.choice([agent for agent in self.world.agents.values() if self.world.in_cluster(agent)])
        agent.fails_at = self._rng.choice([Call.PREPARE, Call.START])
        self.world.after(self._rng.randrange(20 * SECOND), agent.report_disk)

    def free_disks(self) -> None:
        for agent in self.world.agents.values():
            agent.fails_at = None
            agent.report_disk()

    def _check_excuses(self, commit: Commit) -> None:
        for _, task, _ in commit.events:
            if not isinstance(task, Task) or not task.is_excused:
                continue
            self.outcomes["excused"] += 1
            assert task.failures is None or task.failures.excused < 2, f"{task.name} is excused too often"
            has_run = task.status.state is TaskState.FAILED and not task.status.start_failed
            assert not (has_run and task.service_name == "migrate"), f"{task.name} has run, and is repeated"
