"""The simulation of releases under the policy `safe`: a front with a route and a published port, and its backend.

Users rename both, change their replicas, and deploy versions that crash or respond with errors. The general rules hold,
and those of `release_clients`. At the end, no switch or rename is left, and each service has exactly its replicas.
"""

from contextlib import suppress
from dataclasses import replace

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import (
    EndpointSpec,
    NetworkReference,
    NetworkSpec,
    PortConfig,
    Readiness,
    ReadyState,
    Service,
    ServiceSpec,
    Task,
    TaskState,
    TaskStatus,
    UpdateConfig,
    UpdateOrder,
)
from core.model.requests import RequestOutcome
from core.model.routes import Route
from core.settings import ready, updates
from core.settings.releases import Revert
from core.settings.routes import route_labels
from manager.routing.router_commands import update_router
from manager.routing.settings import router_of
from manager.rules.releases import services_of
from manager.state.store import Commit, Transaction
from manager.transactions.canary_checks import promote_service
from manager.transactions.networks import create_network
from tests.support.cluster_sim import images
from tests.support.cluster_sim.agent import HeldTask
from tests.support.cluster_sim.log_rules import LogRules
from tests.support.cluster_sim.release_clients import HOST, NETWORK, PUBLISHED_PORT, ROUTE, ClientRules
from tests.support.cluster_sim.release_run import FAILS, MIGRATES, MigratingAgent, ReleaseSimulation, with_version
from tests.support.cluster_sim.route_run import ERRORS
from tests.support.cluster_sim.state_rules import StateRules
from tests.support.memory.releases import migration, request_for, server, submit

_FRONTS = ("web", "site", "shop")
_BACKENDS = ("api", "backend")
_PORT = 8000
_REQUESTS = 4
"""The requests to the route in a second."""
_BAD = (images.CRASHING, images.AILING, images.SICK, images.MISSING, ERRORS, ERRORS)


class ListeningAgent(MigratingAgent):
    """Also reports the open port of each task whose readiness is checked."""

    def _set_status(self, held: HeldTask, status: TaskStatus) -> None:
        if status.state is TaskState.RUNNING and ready.LABEL in held.task.spec.service_labels:
            status = replace(status, readiness=Readiness(ReadyState.READY, _PORT, open_ports=(_PORT,)))
        super()._set_status(held, status)


class SwitchSimulation(ReleaseSimulation):
    ACTS = (*ReleaseSimulation.ACTS, "roll_back", "scale", "promote", "fail")
    AGENT = ListeningAgent

    def __init__(self, seed: int, restless: bool = False) -> None:
        super().__init__(seed, restless)
        self._cluster.write(_prepare)
        self._is_job = False
        self._has_migration = self._rng.random() < 0.3
        self._front = _FRONTS[0]
        self._backend = _BACKENDS[0]
        LogRules(self._cluster)
        self._state = StateRules(self.world)
        self._clients = ClientRules(self._view, self.outcomes)
        self._view.watch(self._count_steps)
        self._serve()
        self.deploy(is_good=True)
        self._wait_for_end()

    # Users

    def deploy(self, is_good: bool = False) -> None:
        rng = self._rng
        self._last_version += 1
        if rng.random() < 0.25:
            self._front = rng.choice(_FRONTS)
        if rng.random() < 0.1:
            self._backend = rng.choice(_BACKENDS)
        after = "migrate" if self._has_migration else ""
        front = self._server(self._front, is_good, after=after, needs=self._backend)
        specs = [with_clients(front), self._server(self._backend, is_good)]
        if self._has_migration:
            fails = not is_good and rng.random() < 0.2
            specs.append(migration(FAILS if fails else MIGRATES))
        self._specs = [with_version(spec, self._last_version) for spec in specs]
        self.repeat(is_good)

    def repeat(self, is_good: bool = False) -> None:
        self._submit(*self._specs, prune=True, timeout=0 if is_good else self._rng.choice([0, 0, 40 * SECOND]))

    def scale(self) -> None:
        service = self._pick()
        self._cluster.update(service.id, replace(service.spec, replicas=self._rng.choice([0, 1, 1, 2, 3, 4])))

    def update(self) -> None:
        service = self._pick()
        self._cluster.update(service.id, with_version(service.spec, 0))

    def promote(self) -> None:
        service = self._pick()
        with suppress(FailedPrecondition):
            self._cluster.write(lambda tx: promote_service(tx, service.id, self._cluster.now))

    def _pick(self) -> Service:
        services = services_of(self._view, "shop")
        return services[self._rng.choice(sorted(services.keys() - {"migrate"}))]

    def _server(self, name: str, is_good: bool, **fields: str) -> ServiceSpec:
        """Return a server with the defaults of the policy `safe`. A few are updated in batches."""
        rng = self._rng
        is_bad = not is_good and rng.random() < 0.2
        image = rng.choice(_BAD if is_bad else (*images.GOOD, *images.GOOD, images.SLOW))
        switches = "true" if rng.random() < 0.9 else "false"
        labels = {ready.LABEL: str(_PORT), updates.SWITCH: switches, updates.DRAIN_TIMEOUT: "30s"}
        rollback = UpdateConfig(order=UpdateOrder.START_FIRST)
        spec = server(name, image, rng.randrange(1, 4), labels=labels, rollback=rollback, **fields)
        return replace(spec, task=replace(spec.task, networks=(NetworkReference(NETWORK),)))

    def _submit(self, *specs: ServiceSpec, **fields: object) -> None:
        revert = self._rng.choice([*(Revert.DEFAULT,) * 8, *Revert])
        self.outcomes[submit(self._cluster, request_for(*specs, revert=revert, **fields)).outcome] += 1

    def _serve(self) -> None:
        """Report one second's requests to the route. Each one also goes to the front's backend."""
        served = self._clients.served
        if served.get(ROUTE):
            task = self._rng.choice(served[ROUTE])
            backend = self._view.service(task.service_id).spec.depends_on[-1].service
            backends = served.get(backend, ())
            fails = any(other.spec.container.image == ERRORS for other in (task, *backends))
            outcome = RequestOutcome.SERVER_ERROR if fails else RequestOutcome.SUCCESS
            self._cluster.report_requests(task.service_id, [outcome] * _REQUESTS)
        self.world.after(SECOND, self._serve)

    # Rules

    def _waits_for_migration(self, task: Task) -> bool:
        return self._has_migration and task.service_name in _FRONTS

    def _run(self, seconds: float) -> None:
        super()._run(seconds)
        self._state.check()

    def _count_steps(self, commit: Commit) -> None:
        for _, item, old in commit.events:
            if not isinstance(item, Service) or old is None:
                continue
            if old.trial is not None and old.trial.share and item.trial is None:
                self.outcomes["switch kept" if item.spec == old.spec else "switched back"] += 1
            if item.is_passive and not old.is_passive:
                self.outcomes["handed over"] += 1

    def _check_settled(self) -> None:
        super()._check_settled()
        self._run(40)
        self._state.check_settled()
        for name, service in services_of(self._view, "shop").items():
            assert service.trial is None, f"the switch of {name} has not ended"
            assert not service.is_passive, f"{name} is still passive"
        assert len(self._clients.served[ROUTE]) == self._view.service_by_name(self._front).spec.replicas
        self._clients.may_remove = True


def _prepare(tx: Transaction) -> None:
    create_network(tx, NETWORK, NetworkSpec(name=NETWORK))
    router = router_of(tx)
    update_router(tx, router.meta.version, replace(router.spec, image=images.GOOD[0]), False, "user")


def with_clients(spec: ServiceSpec) -> ServiceSpec:
    labels = {**spec.labels, **route_labels([Route(HOST, port=_PORT, tls="off")])}
    port = PortConfig(target_port=_PORT, published_port=PUBLISHED_PORT)
    return replace(spec, labels=labels, endpoint=EndpointSpec(ports=(port,)))
