"""Random actions of users, who change services, secrets, configs and networks.

All specs are valid, but a request can be refused, for example because a port is in use.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from random import Random

from core.clock import SECOND
from core.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound
from core.model import (
    Config,
    ConfigReference,
    ConfigSpec,
    ContainerSpec,
    DependencyCondition,
    EndpointMode,
    EndpointSpec,
    FailureAction,
    FileTarget,
    GenericResource,
    Network,
    NetworkReference,
    NetworkSpec,
    Placement,
    PortConfig,
    PublishMode,
    ResourceRequirements,
    Resources,
    RestartCondition,
    RestartPolicy,
    Secret,
    SecretReference,
    SecretSpec,
    Service,
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    Subnet,
    TaskSpec,
    UpdateConfig,
    UpdateOrder,
)
from manager.transactions import networks, secrets_and_configs
from manager.validation import validate_service_spec
from manager.validation.network import validate_network_spec
from tests.support.cluster_sim import images
from tests.support.memory.small_cluster import SmallCluster, spec

MOST_SERVICES = 8
MOST_REPLICAS = 9
MOST_NETWORKS = 4
SMALL_SIZE = 12
"""The largest number of tasks for which a small network has enough addresses, if only one service uses it."""
ZONES = ("a", "b")
INGRESS_PORTS = (0, 8080, 8081)
HOST_ADDRESSES = ("", "", "", "127.0.0.1", "::1", "::")
HOST_PORT = 9090
GENERIC = ("gpu", "ssd")
REFUSALS = (
    "already in use",
    "already exists",
    "is in use by",
    "previous spec",
    "not found",
    "not a replicated service",
    "is being updated",
)
"""Parts of the error messages that random requests may cause."""


class Users:
    """Random actions. `Simulation.act` calls the methods that ACTS names."""

    ACTS = (
        "deploy",
        "scale",
        "change_tasks",
        "change_options",
        "roll_back",
        "resume",
        "rebalance",
        "remove",
        "create_data",
        "replace_data",
        "remove_data",
        "create_network",
        "remove_network",
    )

    def __init__(self, cluster: SmallCluster, rng: Random) -> None:
        self._cluster = cluster
        self._rng = rng
        self._made = 0

    def deploy(self) -> None:
        if len(self._services()) >= MOST_SERVICES:
            return
        self._made += 1
        mode = self._rng.choice(list(ServiceMode))
        made = replace(spec(None, name=f"s{self._made}", mode=mode), task=self._task(mode))
        if mode is ServiceMode.REPLICATED:
            made = replace(made, replicas=self._rng.randrange(MOST_REPLICAS))
        elif mode is ServiceMode.REPLICATED_JOB:
            made = replace(made, total_completions=self._rng.randrange(6), max_concurrent=self._rng.randrange(1, 4))
        if not mode.is_job:
            made = replace(made, **self._configs(), endpoint=self._endpoint())
        made = replace(made, depends_on=self._depends_on())
        validate_service_spec(made)
        self._ask(lambda: self._cluster.create(made))

    def scale(self) -> None:
        if (service := self._pick()) is None:
            return
        if service.spec.mode is ServiceMode.REPLICATED:
            self._update(service, replace(service.spec, replicas=self._rng.randrange(MOST_REPLICAS + 2)))

    def change_tasks(self) -> None:
        """Change the task spec, often only its image."""
        if (service := self._pick()) is None:
            return
        old = service.spec.task
        mode = service.spec.mode
        task = self._task(mode) if self._rng.random() < 0.5 else replace(old, container=self._task(mode).container)
        if self._rng.random() < 0.3:
            task = replace(old, force_update=old.force_update + 1)
        self._update(service, replace(service.spec, task=task))

    def change_options(self) -> None:
        """Change labels, ports or the update configuration. Few of these changes replace tasks."""
        if (service := self._pick()) is None:
            return
        wanted = replace(service.spec, labels={"version": str(service.spec_version)})
        if not service.spec.mode.is_job and self._rng.random() < 0.7:
            wanted = replace(wanted, **self._configs())
            if self._rng.random() < 0.3:
                wanted = replace(wanted, endpoint=self._endpoint())
        self._update(service, wanted)

    def roll_back(self) -> None:
        service = self._pick()
        if service is None or service.spec.mode.is_job:
            return
        try:
            self._ask(lambda: self._cluster.roll_back(service.id))
        except NotFound:
            assert service.previous_spec is not None
            existing = {network.id for network in self._networks()}
            if all(reference.network_id in existing for reference in service.previous_spec.task.networks):
                raise

    def resume(self) -> None:
        """Update the service with the same spec, which resumes a paused update."""
        if (service := self._pick()) is not None:
            self._update(service, service.spec)

    def rebalance(self) -> None:
        service = self._pick()
        if service is not None:
            most, order = self._rng.randrange(1, 3), self._rng.choice(list(UpdateOrder))
            self._ask(lambda: self._cluster.rebalance(service.id, most, order))

    def remove(self) -> None:
        if (service := self._pick()) is not None:
            self._cluster.remove_service(service.id)

    def make_satisfiable(self, service: Service) -> None:
        """Give the service a spec that the cluster can satisfy."""
        task = self._satisfiable_task(service)
        depends_on = tuple(item for item in service.spec.depends_on if self._will_run(item))
        self._update(service, replace(service.spec, task=task, endpoint=None, depends_on=depends_on))

    def _satisfiable_task(self, service: Service) -> TaskSpec:
        return replace(spec().task, force_update=service.spec.task.force_update + 1, restart=RestartPolicy(delay=0))

    def publish_all_ports(self) -> None:
        """Create a service that publishes all ports. This fails if a removed service has not released a port."""
        ports = [PortConfig(target_port=80, published_port=port) for port in INGRESS_PORTS if port]
        wanted = replace(spec(1, name="all-ports"), endpoint=EndpointSpec(ports=tuple(ports)))
        self._cluster.create(wanted)

    # Secrets and configs

    def create_data(self) -> None:
        kind = self._rng.choice((SecretSpec, ConfigSpec))
        made = kind(f"d{self._made}", data=b"old")
        self._ask(lambda: self._cluster.write(lambda tx: secrets_and_configs.create(tx, self._cluster.new_id(), made)))

    def replace_data(self) -> None:
        if item := self._pick_data():
            data = str(self._rng.random()).encode()
            add, new_id = secrets_and_configs.add_version, self._cluster.new_id()
            self._ask(lambda: self._cluster.write(lambda tx: add(tx, type(item), item.id, data, new_id)))

    def remove_data(self) -> None:
        if item := self._pick_data():
            self._ask(lambda: self._cluster.write(lambda tx: secrets_and_configs.remove(tx, type(item), item.id)))

    def _pick_data(self) -> Secret | Config | None:
        """Return the newest version of a random secret or config."""
        store = self._cluster.store
        found = [item for item in (*store.secrets(), *store.configs()) if not item.superseded_by]
        return self._rng.choice(sorted(found, key=lambda item: item.id)) if found else None

    # Networks

    def create_network(self) -> None:
        if len(self._networks()) >= MOST_NETWORKS:
            return
        self._made += 1
        subnets = (Subnet(f"10.9.{self._made % 256}.0/28"),) if self._rng.random() < 0.5 else ()
        made = NetworkSpec(f"n{self._made}", subnets=subnets)
        validate_network_spec(made)
        self._ask(lambda: self._cluster.write(lambda tx: networks.create_network(tx, self._cluster.new_id(), made)))

    def remove_network(self) -> None:
        if found := self._networks():
            name = self._rng.choice(found).spec.name
            self._ask(lambda: self._cluster.write(lambda tx: networks.remove_network(tx, name)))

    def fill_small_networks(self) -> None:
        """Create services that need all addresses of the small networks. Tasks wait if an address was not released."""
        for network in self._networks():
            if is_small(network):
                task = replace(spec().task, networks=(NetworkReference(network.id),))
                self._cluster.create(replace(spec(SMALL_SIZE, name=f"fill-{network.spec.name}"), task=task))

    def _networks(self) -> list[Network]:
        found = [item for item in self._cluster.store.networks() if not (item.removed or item.spec.ingress)]
        return sorted(found, key=lambda item: item.id)

    # Specs

    def _update(self, service: Service, wanted: ServiceSpec) -> None:
        validate_service_spec(wanted)
        self._ask(lambda: self._cluster.update(service.id, wanted))

    def _ask(self, act: Callable[[], object]) -> None:
        """Run a request, and ignore expected refusals."""
        try:
            act()
        except (AlreadyExists, FailedPrecondition, InvalidArgument) as refusal:
            if not any(reason in refusal.message for reason in REFUSALS):
                raise

    def _task(self, mode: ServiceMode) -> TaskSpec:
        rng = self._rng
        image = rng.choice(images.GOOD if rng.random() < 0.6 else (*images.BAD, images.SLOW))
        task = spec(image=image, restart=self._restart()).task
        if rng.random() < 0.3 and (data := self._pick_data()):
            task = replace(task, container=_with_data(task.container, data))
        if (found := self._networks()) and rng.random() < 0.6:
            chosen = rng.sample(found, min(len(found), rng.randrange(1, 3)))
            task = replace(task, networks=tuple(NetworkReference(item.id, aliases=("alias",)) for item in chosen))
        if rng.random() < 0.3:
            generic = tuple(GenericResource(kind, value=1) for kind in GENERIC if rng.random() < 0.3)
            reserved = Resources(nano_cpus=rng.randrange(1, 4) * 10**9, generic=generic)
            task = replace(task, resources=ResourceRequirements(reservations=reserved))
        if rng.random() < 0.4:
            constraints = (f"node.labels.zone=={rng.choice(ZONES)}",) if rng.random() < 0.5 else ()
            preferences = ("node.labels.zone",) if rng.random() < 0.5 else ()
            most = rng.randrange(3) if mode in (ServiceMode.REPLICATED, ServiceMode.REPLICATED_JOB) else 0
            task = replace(task, placement=Placement(constraints, preferences=preferences, max_replicas=most))
        return task

    def _depends_on(self) -> tuple[ServiceDependency, ...]:
        # With a separate generator, dependencies do not change the other random choices.
        rng, found = Random(self._cluster.now), self._services()
        chosen = rng.sample(found, min(len(found), rng.choice([0, 0, 0, 1, 2])))
        conditions = list(DependencyCondition)
        return tuple(
            ServiceDependency(service.spec.name, rng.choice(conditions), required=rng.random() < 0.8)
            for service in chosen
        )

    def _will_run(self, dependency: ServiceDependency) -> bool:
        """Return whether the dependency is fulfilled once the cluster can run all services."""
        service = self._cluster.store.service_by_name(dependency.service)
        if service is None or service.spec.mode.is_job or service.spec.replicas == 0:
            return False
        return dependency.condition is not DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY

    def _restart(self) -> RestartPolicy:
        rng = self._rng
        condition = rng.choice([RestartCondition.ANY, RestartCondition.ANY, *RestartCondition])
        window = rng.choice([0, 30 * SECOND])
        return RestartPolicy(condition, rng.choice([0, 1, 5]) * SECOND, rng.choice([0, 0, 2]), window)

    def _configs(self) -> dict[str, UpdateConfig]:
        backwards = (FailureAction.PAUSE, FailureAction.CONTINUE)
        return {"update": self._config(tuple(FailureAction)), "rollback": self._config(backwards)}

    def _config(self, actions: Sequence[FailureAction]) -> UpdateConfig:
        rng = self._rng
        return UpdateConfig(
            parallelism=rng.randrange(4),
            delay=rng.choice([0, 0, 2]) * SECOND,
            monitor=rng.choice([1, 5]) * SECOND,
            max_failure_ratio=rng.choice([0.0, 0.0, 0.4]),
            order=rng.choice(list(UpdateOrder)),
            failure_action=rng.choice(actions),
        )

    def _endpoint(self) -> EndpointSpec | None:
        rng = self._rng
        kind = rng.random()
        if kind < 0.35:
            address = HOST_ADDRESSES[int(kind * 1000) % len(HOST_ADDRESSES)]
            port = PortConfig(target_port=80, published_port=rng.choice(INGRESS_PORTS), host_ip=address)
            return EndpointSpec(ports=(port,))
        if kind < 0.45:
            port = PortConfig(target_port=80, published_port=HOST_PORT, publish_mode=PublishMode.HOST)
            return EndpointSpec(ports=(port,))
        if kind < 0.6:
            return EndpointSpec(EndpointMode.DNSRR)
        return None

    def _services(self) -> list[Service]:
        return sorted(self._cluster.store.services(), key=lambda service: service.id)

    def _pick(self) -> Service | None:
        found = self._services()
        return self._rng.choice(found) if found else None


def is_small(network: Network) -> bool:
    """Return whether the network can have too few addresses for all its services."""
    return any(subnet.subnet.endswith("/28") for subnet in network.spec.subnets)


def _with_data(container: ContainerSpec, item: Secret | Config) -> ContainerSpec:
    target = FileTarget(name=item.spec.name)
    if isinstance(item, Secret):
        return replace(container, secrets=(SecretReference(item.id, item.spec.name, target),))
    return replace(container, configs=(ConfigReference(item.id, item.spec.name, target),))
