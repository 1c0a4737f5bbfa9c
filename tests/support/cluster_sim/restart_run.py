"""The simulation of releases under the policy `safe`, in which users also restart the stack and start its maintenance.

Further rules:
- A restart changes no service's container, and runs no migration.
- After a restart without faults, clients reach only new tasks.
- Routers have the maintenance exactly while the user wants it, whatever releases and renames happen meanwhile.
"""

from contextlib import suppress

from core.errors import FailedPrecondition, ServiceRefused
from core.model import Service
from core.settings.releases import State
from manager.routing.maintenance import end_maintenance, start_maintenance
from manager.rules.releases import has_mark, newest_release
from manager.state.store import Commit, EventKind
from tests.support.cluster_sim.release_switch_run import SwitchSimulation
from tests.support.memory.small_cluster import Writer


class RestartSimulation(SwitchSimulation):
    ACTS = (*SwitchSimulation.ACTS, *("restart",) * 5, *("switch_maintenance",) * 2)

    def __init__(self, seed: int, restless: bool = False) -> None:
        super().__init__(seed, restless)
        self._view.watch(self._check_containers)

    def restart(self) -> None:
        self._wait_for_end()
        names = self._rng.choice([(), (self._pick().spec.name,)])
        with suppress(FailedPrecondition, ServiceRefused):  # the second after an interrupted rename
            self._submit(is_restart=True, restarted=names)

    def switch_maintenance(self) -> None:
        self._clients.wants_maintenance = not self._clients.wants_maintenance
        if self._clients.wants_maintenance:
            self._cluster.write(lambda tx: start_maintenance(tx, "shop", (), "ann", self._cluster.now))
        else:
            self._cluster.write(lambda tx: end_maintenance(tx, "shop"))

    def _check_containers(self, commit: Commit) -> None:
        release = newest_release(self._view, "shop")
        if release is None or not release.options.is_restart or self._cluster.writer is not Writer.MANAGERS:
            return
        for kind, item, old in commit.events:
            if isinstance(item, Service) and kind is EventKind.UPDATE and has_mark(release, item):
                assert item.spec.task.container == old.spec.task.container, f"a restart changes {item.spec.name}"

    def _check_settled(self) -> None:
        self._run(40)
        assert newest_release(self._view, "shop").state == State.SUCCEEDED
        before = self._serving()
        self._submit(is_restart=True)
        self._wait_for_end()
        super()._check_settled()
        assert before.isdisjoint(self._serving()), "a task still serves after the restart"

    def _serving(self) -> set[str]:
        return {task.id for name in (self._front, self._backend) for task in self._clients.served[name]}
