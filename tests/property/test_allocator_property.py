"""After any sequence of changes, no address is assigned twice, and tasks wait only if a network is full."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from ipaddress import IPv4Interface, IPv4Network

from hypothesis import given, settings
from hypothesis import strategies as st

from core.model import (
    Cluster,
    EndpointMode,
    EndpointSpec,
    Network,
    NetworkAddress,
    NetworkReference,
    NetworkSpec,
    PortConfig,
    Service,
    ServiceSpec,
    Subnet,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from manager.allocator import Allocator
from manager.rules.tasks import is_dead, is_wanted
from tests.support.memory.stage import Stage

CLUSTER = Cluster(id="c", address_pools=("10.9.0.0/28",), subnet_size=29)
"""A cluster whose address pool has two subnets."""
POOL = list(IPv4Network(CLUSTER.address_pools[0]).subnets(new_prefix=CLUSTER.subnet_size))
SUBNETS = ["", "", "", "10.9.0.0/29", "10.9.0.8/29", "10.8.0.0/29"]

numbers = st.integers(0, 20)
service_fields = (st.lists(numbers, max_size=2), st.sampled_from(EndpointMode), st.integers(0, 1))
steps = st.lists(
    st.one_of(
        st.tuples(st.just("create network"), st.sampled_from(SUBNETS)),
        st.tuples(st.just("create ingress network")),
        st.tuples(st.just("remove network"), numbers),
        st.tuples(st.just("create service"), *service_fields),
        st.tuples(st.just("update service"), numbers, *service_fields),
        st.tuples(st.just("remove service"), numbers),
        st.tuples(st.just("create tasks"), numbers, st.integers(1, 4)),
        st.tuples(st.just("create tasks"), numbers, st.integers(1, 4)),
        st.tuples(st.just("end task"), numbers),
        st.tuples(st.just("stop task"), numbers),
        st.tuples(st.just("delete task"), numbers),
        st.tuples(st.just("end task"), numbers),
        st.tuples(st.just("change the leader")),
        st.tuples(st.just("run")),
        st.tuples(st.just("run")),
        st.tuples(st.just("run")),
    ),
    min_size=5,
    max_size=50,
)


class Allocation(Stage):
    def __init__(self) -> None:
        super().__init__(Allocator())
        self.put(CLUSTER)

    def apply(self, step: tuple) -> None:
        """Make one change. Numbers select existing objects."""
        kind, *rest = step
        new_id = f"id{self.writes()}"
        networks, services = list(self.tx.networks()), list(self.tx.services())
        match kind:
            case "create network":
                subnets = (Subnet(rest[0]),) if rest[0] else ()
                self.put(Network(id=new_id, spec=NetworkSpec(name=new_id, subnets=subnets)))
            case "create ingress network" if all(item.removed or not item.spec.ingress for item in networks):
                self.put(Network(id=new_id, spec=NetworkSpec(name=new_id, ingress=True)))
            case "remove network" if networks:
                self.tx.update(replace(_pick(networks, rest[0]), removed=True))
            case "create service":
                self.put(Service(id=new_id, spec=_spec(new_id, networks, *rest)))
            case "update service" if services:
                service = _pick(services, rest[0])
                self.put(replace(service, spec=_spec(service.id, networks, *rest[1:])))
            case "remove service" if services:
                self.remove(Service, _pick(services, rest[0]).id)
            case "create tasks" if services:
                service = _pick(services, rest[0])
                for number in range(rest[1]):
                    self.put(Task(id=f"{new_id}.{number}", service_id=service.id, spec=service.spec.task))
            case "end task" | "stop task" | "delete task" if tasks := list(self.tx.tasks()):
                self._change_task(kind, _pick(tasks, rest[0]))
            case "change the leader":
                self.controller, self._mark = Allocator(), None
            case "run":
                self.run()

    def _change_task(self, kind: str, task: Task) -> None:
        if kind == "delete task":
            self.remove(Task, task.id)
        elif kind == "stop task":
            self.put(replace(task, desired_state=max(task.desired_state, TaskState.SHUTDOWN)))
        elif task.status.state is TaskState.PENDING:
            self.put(replace(task, status=TaskStatus(state=TaskState.COMPLETE)))

    def held(self) -> list[NetworkAddress]:
        """Return the addresses of all services and unfinished tasks."""
        virtual_ips = [address for service in self.tx.services() for address in service.endpoint.virtual_ips]
        return virtual_ips + [address for task in self.tx.tasks() if not is_dead(task) for address in task.addresses]


BEGINNING = [
    ("create network", ""),
    ("create service", [0], EndpointMode.VIP, 0),
    ("create service", [0], EndpointMode.DNSRR, 0),
    ("create tasks", 0, 3),
    ("run",),
]
"""Begin with a network that is almost full, because few random sequences fill a network."""


def _pick(items: Sequence, number: int) -> object:
    return items[number % len(items)]


def _spec(name: str, networks: list[Network], chosen: list[int], mode: EndpointMode, ports: int) -> ServiceSpec:
    usable = [network.id for network in networks if not network.spec.ingress]
    references = dict.fromkeys(_pick(usable, number) for number in chosen) if usable else ()
    endpoint = EndpointSpec(mode, (PortConfig(target_port=80),) * (ports if mode is EndpointMode.VIP else 0))
    return ServiceSpec(name=name, task=TaskSpec(networks=tuple(map(NetworkReference, references))), endpoint=endpoint)


def check(stage: Allocation) -> None:
    networks = {network.id: network for network in stage.tx.networks()}
    subnets = {network.id: IPv4Network(network.subnets[0].subnet) for network in networks.values() if network.subnets}
    assert not any(one.overlaps(other) for key, one in subnets.items() for name, other in subnets.items() if key < name)
    for network in networks.values():
        if not network.subnets and not network.removed:
            wanted = [IPv4Network(subnet.subnet) for subnet in network.spec.subnets] or POOL
            assert network.error
            assert all(any(one.overlaps(taken) for taken in subnets.values()) for one in wanted)
    vnis = [network.vni for network in networks.values() if network.subnets]
    assert len(set(vnis)) == len(vnis)

    held = stage.held()
    assert len({address.address for address in held}) == len(held)
    for address in held:
        interface, subnet = IPv4Interface(address.address), subnets[address.network_id]
        assert interface.network == subnet
        assert interface.ip not in (subnet[0], subnet[1], subnet[-1])

    used = Counter(address.network_id for address in held)
    full = {
        network_id
        for network_id in networks
        if network_id not in subnets or used[network_id] == subnets[network_id].num_addresses - 3
    }
    referenced = {item.network_id for service in stage.tx.services() for item in service.spec.task.networks}
    for network in networks.values():
        assert not network.removed or network.id in referenced or used[network.id]
    assert referenced <= networks.keys()
    for service in stage.tx.services():
        check_service(service, full, networks)
    for task in stage.tx.tasks():
        owner = stage.tx.service(task.service_id)
        if task.status.state is TaskState.NEW and is_wanted(task) and owner is not None:
            assert task.status.err
            assert owner.error or any(
                item.network_id in full or item.network_id not in networks for item in task.spec.networks
            )


def check_service(service: Service, full: set[str], networks: dict[str, Network]) -> None:
    wanted = [item.network_id for item in service.spec.task.networks]
    has = [item.network_id for item in service.endpoint.virtual_ips if not networks[item.network_id].spec.ingress]
    if service.error:
        assert any(network_id not in has and network_id in full for network_id in wanted)
    else:
        assert sorted(has) == (sorted(wanted) if service.spec.endpoint.mode is EndpointMode.VIP else [])


@given(steps)
@settings(max_examples=300)
def test_addresses_have_one_holder_and_are_released(changes: list[tuple]) -> None:
    stage = Allocation()
    for step in [*BEGINNING, *changes]:
        stage.apply(step)
        if step[0] in ("run", "change the leader"):
            stage.run()
            check(stage)
    stage.run()
    check(stage)
