"""The simulation of a cluster whose services have routes and canaries. Routers report requests each second.

Further rules:
- The router's service exists exactly while routes do.
- Until a promotion, each slot keeps an old task with the old spec, and no running one is stopped without a reason.
- Canaries exist only during their update, have its spec, and get connections only from routers.
- A step begins only when its tasks run.
- The cluster promotes no canary that responds with errors while the old tasks do not, and blames no other canary.
"""

from collections import Counter
from dataclasses import replace
from random import Random

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import RestartCondition, RestartPolicy, Service, ServiceMode, ServiceSpec, Task, TaskSpec, TaskState
from core.model.routes import Route
from core.model.secrets_and_configs import key_of, references_of
from core.model.traffic import RouteCounts
from core.settings import canary, routes
from manager.routing.router_commands import update_router
from manager.routing.servers import server_of
from manager.routing.settings import router_of, router_service
from manager.routing.traffic import ServiceTraffic
from manager.state.store import Commit, EventKind
from manager.transactions.canary_checks import promote_service
from tests.support.cluster_sim import images
from tests.support.cluster_sim.failures import Failures
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.run import Simulation
from tests.support.cluster_sim.updates import is_good
from tests.support.cluster_sim.users import Users
from tests.support.cluster_sim.world import World
from tests.support.memory.small_cluster import Writer, spec

ERRORS = "errors:1"
"""An image that runs, but responds to each request with 500."""
_REQUESTS = 200
"""The requests to each service in a second."""
_STEPS = ("10", "10,50", "0,100", "0", "30,60,100")
_FREQUENT = ("deploy", "change_image", "change_image", "change_image", "change_image", "scale")


class RouteUsers(Users):
    ACTS = (*Users.ACTS, "change_image", "promote")

    def deploy(self) -> None:
        if len(self._services()) < 3:
            self._made += 1
            name, networks = f"s{self._made}", self._task(ServiceMode.REPLICATED).networks
            made = spec(self._rng.randrange(1, 6), name=name, networks=networks)
            made = replace(made, labels=self._labels(name), **self._configs())
            self._ask(lambda: self._cluster.create(made))

    def change_image(self) -> None:
        if service := self._pick():
            image, task = self._rng.choice((*images.GOOD, ERRORS, ERRORS, images.CRASHING)), service.spec.task
            task = replace(task, container=replace(task.container, image=image))
            self._update(service, replace(service.spec, task=task))

    def change_options(self) -> None:
        if service := self._pick():
            self._update(service, replace(service.spec, labels=self._labels(service.spec.name), **self._configs()))

    def promote(self) -> None:
        if (service := self._pick()) and service.trial:
            self._cluster.write(lambda tx: promote_service(tx, service.id, self._cluster.now))

    def make_satisfiable(self, service: Service) -> None:
        labels = {key: value for key, value in service.spec.labels.items() if not key.startswith(canary.PREFIX)}
        super().make_satisfiable(replace(service, spec=replace(service.spec, labels=labels)))

    def _labels(self, name: str) -> dict[str, str]:
        rng, kind = self._rng, self._rng.random()
        route = routes.route_labels([Route(f"{name}.test", port=80)]) if kind > 0.1 else {}
        settings = {
            "steps": rng.choice(_STEPS),
            "interval": rng.choice(["2s", "10s"]),
            "promote": rng.choice(["auto", "auto", "manual"]),
        }
        return route | ({canary.PREFIX + key: value for key, value in settings.items()} if kind > 0.2 else {})

    def _update(self, service: Service, wanted: ServiceSpec) -> None:
        try:
            super()._update(service, wanted)
        except InvalidArgument as refusal:
            if "remove it from the network" not in refusal.message:
                raise

    def _services(self) -> list[Service]:
        return [service for service in super()._services() if not routes.is_router(service.spec.task)]


class CanaryRules:
    def __init__(self, world: World) -> None:
        self._world, self._cluster = world, world.cluster
        self._store = world.cluster.follower
        self._outcomes = world.volume_rules.outcomes
        self._served: dict[str, Counter[tuple[bool, bool]]] = {}
        """The requests of each service's canary update, by whether a canary got them, and whether they failed."""
        self._store.watch(self._read)
        self._serve()

    def _serve(self) -> None:
        """Divide one second's requests between each service's servers, as routers do."""
        store = self._cluster.store
        for service in store.services():
            found = routes.valid_routes(service.spec.labels)
            tasks = [task for task in store.tasks_of_service(service.id) if server_of(store, task, service, found)]
            sums, share = list(self._cluster.traffic[service.id][:2]), canary.share_of(service)
            for is_on_trial, percent in ((False, 100 - share), (True, share)) if service.trial else ():
                if group := [task for task in tasks if task.is_on_trial == is_on_trial]:
                    count, fails = (
                        _REQUESTS * percent // 100,
                        self._world.rng.choice(group).spec.container.image == ERRORS,
                    )
                    sums[is_on_trial] += RouteCounts(count, server_errors=count * fails)
                    self._served[service.id][is_on_trial, fails] += count
            self._cluster.traffic[service.id] = ServiceTraffic(*sums)
        self._world.after(SECOND, self._serve)

    def _read(self, commit: Commit) -> None:
        by_managers = self._cluster.writer is Writer.MANAGERS
        for kind, item, old in commit.events:
            if isinstance(item, Task) and kind is not EventKind.DELETE:
                service = self._store.service(item.service_id)
                if service is not None and service.trial is not None and not item.is_on_trial:
                    self._check_old_task(service, item, old if isinstance(old, Task) else None)
            elif isinstance(item, Service) and isinstance(old, Service) and kind is EventKind.UPDATE:
                if item.trial and (not old.trial or item.spec.task.container != old.spec.task.container):
                    self._served[item.id] = Counter()
                if old.trial is not None and by_managers:
                    self._check_decision(old, item)

    def _check_old_task(self, service: Service, task: Task, before: Task | None) -> None:
        if before is None:
            assert task.spec == _old_spec(service), f"{task.id} replaces an old task, but has another spec"
            self._outcomes["old task replaced"] += 1
        elif is_live(before) and task.desired_state is TaskState.SHUTDOWN and task.status.state is TaskState.RUNNING:
            others = self._store.tasks_of_slot(service.id, task.slot)
            is_moved = service.rebalance is not None and any(is_live(it) and not it.is_on_trial for it in others)
            assert is_moved or not is_good(self._store.node(task.node_id)), f"{task.id} stops before the promotion"

    def _check_decision(self, old: Service, new: Service) -> None:
        assert old.trial is not None
        assert new.update_status is not None
        settings, served, message = canary.FAMILY.read(old.spec.labels), self._served[new.id], new.update_status.message
        assert settings is not None
        if new.trial is not None:
            if new.trial.step_started_at not in (0, old.trial.step_started_at):
                tasks = self._store.tasks_of_service(new.id)
                running = sum(
                    task.is_on_trial and is_live(task) and task.status.state is TaskState.RUNNING for task in tasks
                )
                assert 100 * running >= max(1, new.trial.share * (new.spec.replicas or 0)), f"{new.id} lacks canaries"
        elif new.spec == old.spec:
            assert not settings.is_manual, f"{new.id} was promoted without a user"
            assert not settings.steps[-1] or served[True, False] + served[True, True] >= canary.MIN_REQUESTS
            assert not settings.steps[-1] or not served[True, True] or served[False, True], f"{new.id} has errors"
            self._outcomes["canary promoted"] += 1
        elif "because of the canary's errors" in message:
            assert served[True, True], f"{new.id} had no errors: {message}"
            self._outcomes["canary with errors"] += 1
        else:
            self._outcomes["canary failed"] += 1

    def check(self) -> None:
        store = self._cluster.store
        has_routes = any(routes.valid_routes(service.spec.labels) for service in store.services())
        assert has_routes == (router_service(store) is not None), "the router must exist exactly while routes do"
        for service in store.services():
            tasks = [task for task in store.tasks_of_service(service.id) if task.desired_state < TaskState.SHUTDOWN]
            for task in (task for task in tasks if task.is_on_trial):
                assert service.trial is not None, f"{task.id} is a canary without an update"
                assert task.spec.container == service.spec.task.container, f"{task.id} is an outdated canary"
                peers = (
                    peers.get(task.id)
                    for it in self._world.agents.values()
                    for peers in it.networks_held.peers.values()
                )
                assert not any(peer.serving for peer in peers if peer), f"{task.id} gets connections from other tasks"
            if service.trial is not None:
                self._check_old_tasks(service, [task for task in tasks if not task.is_on_trial])

    def _check_old_tasks(self, service: Service, tasks: list[Task]) -> None:
        old = _old_spec(service)
        policy, slots = old.restart or RestartPolicy(), {task.slot for task in tasks}
        if policy.condition is RestartCondition.ANY and not policy.max_attempts:
            assert len(slots) == service.spec.replicas, f"{service.id} has old tasks in the slots {slots}"
        assert all(self._cluster.store.secret_or_config(key_of(item)) for item in references_of(old.container))


def _old_spec(service: Service) -> TaskSpec:
    assert service.previous_spec is not None
    return service.previous_spec.task


class RouteSimulation(Simulation):
    CHANCES = (*RouteUsers.ACTS, *Failures.ACTS, *_FREQUENT)

    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        super().__init__(rng, nodes, history)
        cluster = self.world.cluster
        self.users, self._canaries = RouteUsers(cluster, rng), CanaryRules(self.world)
        router = router_of(cluster.store)
        settings = replace(router.spec, image=images.GOOD[0])
        cluster.write(lambda tx: update_router(tx, router.meta.version, settings, False, "user"))
        for _ in range(2):
            self.act("deploy")

    def act(self, name: str) -> None:
        super().act(name)
        self._canaries.check()

    def run(self, seconds: float) -> None:
        super().run(seconds)
        self._canaries.check()

    def _make_satisfiable(self) -> None:
        """Also promote the canaries that wait for a user. All others must end by themselves."""
        cluster = self.world.cluster
        for service in sorted(self._user_services(), key=lambda service: service.id):
            old = service.previous_spec if service.trial and service.previous_spec else service.spec
            if self.state.may_stay_incomplete(service) or self.state.may_stay_incomplete(replace(service, spec=old)):
                self.users.make_satisfiable(service)
            elif service.trial and (not old.replicas or service.spec.labels[canary.PREFIX + "promote"] == "manual"):
                cluster.write(lambda tx, ref=service.id: promote_service(tx, ref, cluster.now))

    def _remove_all(self) -> None:
        for service in self._user_services():
            self.world.cluster.remove_service(service.id)
        self.run(60)

    def _user_services(self) -> list[Service]:
        return [item for item in self.world.cluster.store.services() if not routes.is_router(item.spec.task)]
