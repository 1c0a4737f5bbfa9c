"""The simulation of releases under the policy `safe`, in which disks hang. The rules of `release_switch_run` hold."""

from dataclasses import replace

from core.clock import SECOND
from core.model import NodeReport, Task, TaskState
from core.model.status import ReportCode
from core.settings.stops import StopReason
from manager.state.store import Commit
from tests.support.cluster_sim.release_switch_run import ListeningAgent, SwitchSimulation


class _HangingAgent(ListeningAgent):
    def hang(self, seconds: int) -> None:
        """Start and stop no container for this time, and report the disk after a delay."""
        self._engine_back = max(self._engine_back, self._world.now + seconds * SECOND)
        self._world.after(5 * SECOND, lambda: self._set_reports(NodeReport(ReportCode.HUNG_DISK, "the disk hangs")))
        self._world.after(seconds * SECOND, self._set_reports)

    def _set_reports(self, *reports: NodeReport) -> None:
        self.description = replace(self.description, reports=reports)
        if self.connected:
            self.connect()


class HangSimulation(SwitchSimulation):
    ACTS = (*SwitchSimulation.ACTS, *("hang_disk",) * 3)
    AGENT = _HangingAgent

    def __init__(self, seed: int, restless: bool = False) -> None:
        super().__init__(seed, restless)
        self._view.watch(self._check_moves)

    def hang_disk(self) -> None:
        agent = self._rng.choice([agent for agent in self.world.agents.values() if self.world.in_cluster(agent)])
        agent.hang(self._rng.randrange(10, 60))

    def _check_moves(self, commit: Commit) -> None:
        for _, task, old in commit.events:
            if isinstance(old, Task) and not old.stop_reason and task.stop_reason == StopReason.NODE_HANGS:
                self.outcomes["moved"] += 1
                assert old.status.state < TaskState.RUNNING, f"{task.name} ran, and is stopped for a hang"
                assert task.service_name != "migrate" or old.desired_state <= TaskState.READY, "it may run twice"
