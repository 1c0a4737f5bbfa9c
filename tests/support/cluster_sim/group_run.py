"""The simulation of a cluster whose services have sidecars.

The rules: no group is split, no sidecar is left behind, and an update of a group in which nothing is broken completes.
"""

from collections import Counter
from dataclasses import replace
from random import Random

from core.clock import SECOND
from core.model import (
    DependencyCondition,
    FailureAction,
    Network,
    NetworkReference,
    NetworkSpec,
    Placement,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    Service,
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskState,
    UpdateConfig,
    UpdateOrder,
)
from core.settings.sidecars import SIDECAR_OF
from manager.orchestrator.update_status import is_unfinished
from manager.state.store import Commit, EventKind, View
from tests.support.cluster_sim import images
from tests.support.cluster_sim.failures import Failures, end_failures
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.state_rules import StateRules
from tests.support.cluster_sim.users import ZONES
from tests.support.cluster_sim.world import World
from tests.support.memory.groups import sidecar
from tests.support.memory.small_cluster import Writer, spec

_MODES = {"web": ServiceMode.REPLICATED, "agent": ServiceMode.GLOBAL, "job": ServiceMode.REPLICATED_JOB}
_SHARES = {"proxy": "network", "logs": "volumes"}
_NAMES = (*_MODES, *(f"{main}-{role}" for main in _MODES for role in _SHARES))
_USER_ACTS = (*("deploy",) * 12, "remove", "roll_back", "roll_back", "rebalance", "rebalance", "kill_container")


class GroupSimulation:
    def __init__(self, seed: int) -> None:
        self._rng = Random(seed)
        self.world = World(self._rng, nodes=4, history=self._rng.choice([0, 1, 5]))
        self._cluster, self._state = self.world.cluster, StateRules(self.world)
        self._cluster.write(lambda tx: tx.create(Network("net", spec=NetworkSpec("net"))))
        self.outcomes: Counter[str] = Counter()
        self._cluster.follower.watch(lambda commit, store=self._cluster.follower: self._check_entry(store, commit))

    def run(self, seconds: int = 120) -> Counter[str]:
        """Run random actions. Then give all services good specs, and check that each group is whole and runs."""
        failures, end = Failures(self.world), self.world.now + seconds * SECOND
        while self.world.now < end:
            act = self._rng.choice((*_USER_ACTS, *Failures.ACTS))
            getattr(self if hasattr(self, act) else failures, act)()
            self._run(self._rng.expovariate(1 / 1.5))
        end_failures(self.world)
        self._run(30)
        # The second round resumes the updates that the members' earlier specs have paused during the first.
        for _ in range(2):
            for name in self._rng.sample(_NAMES, len(_NAMES)):
                self._apply(self._spec(name, is_good=True))
            self._run(200)
        self._check_settled()
        for name in _MODES:
            self._cluster.remove_service(self._named(name).id)
        self._run(60)
        assert not list(self._cluster.store.tasks()), "sidecars are left behind"
        assert not any(agent.running for agent in self.world.agents.values() if self.world.in_cluster(agent))
        return self.outcomes

    # Users

    def deploy(self) -> None:
        self._apply(self._spec(self._rng.choice(_NAMES), is_good=False))

    def remove(self) -> None:
        if service := self._named(self._rng.choice(_NAMES)):
            self._cluster.remove_service(service.id)

    def roll_back(self) -> None:
        if (service := self._named(self._rng.choice(_NAMES))) and service.previous_spec is not None:
            self._cluster.roll_back(service.id)

    def rebalance(self) -> None:
        if (service := self._named("web")) and not is_unfinished(service):
            self._cluster.rebalance(service.id, 1, self._rng.choice(list(UpdateOrder)))

    def _apply(self, wanted: ServiceSpec) -> None:
        if service := self._named(wanted.name):
            self._cluster.update(service.id, wanted)
        else:
            self._cluster.create(wanted)

    def _spec(self, name: str, is_good: bool) -> ServiceSpec:
        rng, (main, _, role) = self._rng, name.partition("-")
        made = spec(None, name=name, mode=_MODES[main], restart=RestartPolicy(delay=SECOND))
        task = replace(made.task, networks=(NetworkReference("net"),))
        if not is_good:
            task = replace(
                task,
                container=replace(task.container, image=rng.choice(images.GOOD if rng.random() < 0.8 else images.BAD)),
                restart=RestartPolicy(delay=rng.choice([0, 1, 5]) * SECOND, max_attempts=rng.choice([0, 0, 0, 2])),
                resources=ResourceRequirements(reservations=Resources(nano_cpus=rng.choice([0, 0, 1, 2]) * 10**9)),
                placement=Placement((f"node.labels.zone=={rng.choice(ZONES)}",)) if rng.random() < 0.1 else None,
            )
        made = replace(made, task=task)
        if role and (is_good or rng.random() < 0.85):
            needs = (ServiceDependency(main, DependencyCondition.SERVICE_HEALTHY),) if rng.random() < 0.3 else ()
            return sidecar(of=main, shares=_SHARES[role], base=replace(made, depends_on=needs))
        if made.mode.is_job:
            return replace(made, total_completions=3, max_concurrent=2)
        update = UpdateConfig(
            rng.randrange(3), failure_action=rng.choice(list(FailureAction)), order=rng.choice(list(UpdateOrder))
        )
        return replace(made, replicas=rng.randrange(1, 6) if main == "web" else None, update=update)

    def _named(self, name: str) -> Service | None:
        return self._cluster.store.service_by_name(name)

    # Rules

    def _run(self, seconds: float) -> None:
        self.world.run(seconds)
        self._state.managers_agree()
        self._state.tasks_have_services()
        self._state.tasks_are_on_suitable_nodes()
        self.world.network_rules.check()
        store = self._cluster.store
        live = [task for task in store.tasks() if is_live(task) and task.main is not None]
        for task in live:
            main = store.task(task.main.id)
            assert main is not None, f"{task.name} is left behind by a deleted task"
            assert is_live(main), f"{task.name} is left behind"
        for task in filter(is_live, store.tasks()):
            is_sidecar = SIDECAR_OF in store.service(task.service_id).spec.labels
            assert is_sidecar == (task.main is not None), f"{task.name} has not joined or left its group"
        groups = Counter((task.main.id, task.service_id) for task in live)
        assert max(groups.values(), default=1) == 1, f"a sidecar runs twice in a group: {groups.most_common(1)}"

    def _check_entry(self, store: View, commit: Commit) -> None:
        if self._cluster.writer is not Writer.MANAGERS:
            return
        for kind, task, old in commit.events:
            if isinstance(task, Service) and old and task.changed_by == "the cluster" and task.spec != old.spec:
                self.outcomes["rollback of a sidecar" if "-" in task.spec.name else "rollback of a main service"] += 1
            if not isinstance(task, Task) or kind is EventKind.DELETE or not is_live(task):
                continue
            if task.main is not None:
                main = store.task(task.main.id)
                assert main is not None, f"{task.name} is left behind"
                assert (task.slot, task.node_id) == (main.slot, main.node_id), f"the group of {main.name} is split"
                assert not task.addresses or "network" not in task.main.shares, f"{task.name} has its own address"
                self.outcomes["restart of a sidecar"] += kind is EventKind.CREATE and task.failures is not None
            elif task.status.state is TaskState.ASSIGNED and (old is None or old.status.state < TaskState.ASSIGNED):
                self._check_placed(store, task)

    def _check_placed(self, store: View, main: Task) -> None:
        """Check that the node was given the whole group, and suits all members."""
        node = store.node(main.node_id)
        held = [task for task in store.tasks_of_node(node.id) if task.status.state >= TaskState.ASSIGNED]
        group = [task for task in held if task is main or (task.main is not None and task.main.id == main.id)]
        sidecars = (item.spec for item in store.services() if item.spec.labels.get(SIDECAR_OF) == main.service_name)
        names = {main.service_name, *(item.name for item in sidecars)}
        assert {task.service_name for task in group} == names, f"the group of {main.name} is split"
        for placement in filter(None, (task.spec.placement for task in group)):
            assert placement.constraints == (f"node.labels.zone=={node.spec.labels.get('zone')}",)
        cpus = sum(_cpus(task) for task in held if task.status.state <= TaskState.RUNNING)
        assert not any(map(_cpus, group)) or cpus <= node.description.resources.nano_cpus, f"{node.id} is too full"
        self.outcomes[f"group of {len(group)}"] += 1

    def _check_settled(self) -> None:
        store = self._cluster.store
        for service in store.services():
            assert not is_unfinished(service), f"{service.spec.name} is not settled: {service.update_status}"
            main = self._named(service.spec.name.partition("-")[0])
            live = [task for task in store.tasks_of_service(service.id) if is_live(task)]
            wanted = 0 if main.spec.mode.is_job else main.spec.replicas or len(list(store.nodes()))
            assert len(live) == wanted, f"{service.spec.name} has {len(live)} tasks instead of {wanted}"
            for task in live:
                assert task.status.state is TaskState.RUNNING, f"{task.name} is {task.status}"
                assert task.spec == service.spec.task, f"{task.name} was not updated"
        self.world.network_rules.check_settled()


def _cpus(task: Task) -> int:
    return task.spec.resources.reservations.nano_cpus if task.spec.resources else 0
