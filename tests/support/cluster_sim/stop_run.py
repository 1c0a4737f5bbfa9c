"""The simulation of releases, in which users also stop and start services.

Further rules:
- A service that has stopped gets no task.
- `api` stops only after a stopped `web`, which depends on it.
- Without faults, a stop ends all containers, and a start fills the same slots again.
"""

from contextlib import suppress

from core.errors import FailedPrecondition, NotFound
from core.model import Task
from core.settings.stops import StopReason
from manager.releases.stopping import start_services, stop_services
from manager.rules.conditions import serves
from manager.rules.tasks import is_live
from tests.support.cluster_sim.release_run import ReleaseSimulation


class StopSimulation(ReleaseSimulation):
    ACTS = (*ReleaseSimulation.ACTS, *("stop",) * 4, *("start",) * 2)

    def stop(self) -> None:
        self._wait_for_end()
        with suppress(NotFound):
            self._stop(*self._rng.choice([(), (), ("web",), ("api",)]))

    def start(self) -> None:
        with suppress(FailedPrecondition, NotFound):
            self._start(*self._rng.choice([(), ("web",), ("api",)]))

    def _stop(self, *names: str) -> None:
        self._cluster.write(lambda tx: stop_services(tx, "shop", names, "ann", self._cluster.now))

    def _start(self, *names: str) -> None:
        cluster = self._cluster
        cluster.write(lambda tx: start_services(tx, "shop", names, "ann", cluster.new_id, cluster.now))

    def _check_task(self, task: Task, old: Task | None) -> None:
        super()._check_task(task, old)
        service = self._view.service(task.service_id)
        if service is None or not service.is_stopped:
            return
        if old is None and is_live(task):
            others = (other for other in self._view.tasks_of_service(service.id) if other.id != task.id)
            assert any(map(is_live, others)), f"{task.name} is created after its service has stopped"
        elif old and is_live(old) and (task.service_name, task.stop_reason) == ("api", StopReason.SERVICE_STOPPED):
            web = self._view.service_by_name("web")
            clients = self._view.tasks_of_service(web.id) if web and web.is_stopped else ()
            assert not any(map(is_live, clients)), "api stops before web"

    def _check_settled(self) -> None:
        super()._check_settled()
        self._run(60)
        before = self._serving()
        assert {"web", "api"} <= {name for name, _ in before}, "a deployment leaves a service stopped"
        self._stop()
        self._run(120)
        assert not any(self.world.agents[node.id].running for node in self._view.nodes()), "a container still runs"
        self._start()
        self._run(120)
        assert self._serving() == before

    def _serving(self) -> list[tuple[str, int]]:
        return sorted((task.service_name, task.slot) for task in self._view.tasks() if serves(self._view, task))
