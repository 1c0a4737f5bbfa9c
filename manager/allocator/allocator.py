"""The allocator: assigns ports and addresses, and then moves tasks from NEW to PENDING."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from core.errors import FailedPrecondition
from core.model import (
    AttachedContainer,
    Cluster,
    Endpoint,
    EndpointMode,
    EndpointSpec,
    Network,
    NetworkAddress,
    Node,
    PortConfig,
    PublishMode,
    Service,
    StoreObject,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from core.settings.sidecars import NETWORK
from manager.allocator.hostnames import hostname_for
from manager.allocator.hosts import awaits_first_upgraded_node, conflicts
from manager.allocator.networks import NetworkTable
from manager.allocator.peers import peers_of
from manager.allocator.ports import PortTable
from manager.orchestrator.ordered import waits_for_slot
from manager.rules.handover import rivals_of
from manager.rules.ingress_network import needs_route_address, successor_of
from manager.rules.releases import former_address
from manager.rules.sidecars import shares_of
from manager.rules.tasks import is_dead, is_live, is_wanted
from manager.rules.unproved import awaits_proof
from manager.rules.update_order import is_safe
from manager.rules.waits import may_still_run
from manager.state.store import Event, EventKind, Transaction, View
from manager.state.worklist import Worklist

MAX_WRITES = 200
"""The maximum number of writes in one step."""
MAX_CHECKS = 5_000
"""The maximum number of objects that one step checks."""
NO_INGRESS = "routes need an ingress network: run `pyswarm network create --ingress ingress`"


class Allocator:
    """Implements `manager.state.controller_runner.Controller`.

    An object that lacks a port, subnet or address waits until another object releases one.
    """

    def __init__(self) -> None:
        self._reset()

    def start(self, tx: Transaction, now: int) -> int | None:
        """Restore all earlier allocations, oldest first."""
        self._reset()
        for network in sorted(tx.networks(), key=lambda network: network.meta.created_at):
            if network.subnets:
                self._addresses.restore_network(network)
            self._observe_network(network)
        for service in sorted(tx.services(), key=lambda service: service.meta.created_at):
            self._ports.restore(service.id, service.endpoint.ports, _rival_ids(tx, service))
            self._addresses.restore(service.id, service.endpoint.virtual_ips, service.meta.created_at)
            self._services.add(service.id)
        for task in tx.tasks():
            if task.addresses and not is_dead(task):
                self._addresses.restore(task.id, task.addresses, task.meta.created_at)
            self._add_task(task)
        for container in tx.attached_containers():
            self._addresses.restore(container.id, container.addresses, container.meta.created_at)
            self._containers.add(container.id)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        if events:
            self._tasks.extend(self._without_fixed)
            self._without_fixed.clear()
        for event in events:
            self._observe(event)
            if isinstance(event.object, Node) and _has_new_addresses(event.object, event.old):
                self._replace_ingress(tx, event.object)
        begin, checks = tx.mark, 0
        while self._networks or self._services or self._tasks or self._containers or self._released:
            if tx.is_full or tx.mark - begin >= MAX_WRITES or checks >= MAX_CHECKS:
                return now
            checks += 1
            if self._networks:
                self._allocate_network(tx, self._networks.pop())
            elif self._services:
                self._allocate_service(tx, self._services.pop())
            elif self._tasks:
                self._allocate_task(tx, self._tasks.pop(), now)
            elif self._containers:
                self._allocate_container(tx, self._containers.pop())
            else:
                self._use_released(tx, self._released.pop())
        return None

    def _reset(self) -> None:
        self._ports = PortTable()
        self._addresses = NetworkTable()
        self._ingress = ""
        """The ingress network's id; empty if there is no such network."""
        self._removed: set[str] = set()
        """Networks that a user has removed. They are deleted when they are unused."""
        # Objects to process:
        self._networks: Worklist[str] = Worklist()
        self._services: Worklist[str] = Worklist()
        self._tasks: Worklist[str] = Worklist()
        self._containers: Worklist[str] = Worklist()
        self._released: Worklist[str] = Worklist()
        """Networks in which addresses may have become free."""
        self._without_subnet: set[str] = set()
        """Networks that wait for a free subnet."""
        self._waiting: dict[str, Worklist[str]] = {}
        """For each network without free addresses: the services and tasks that wait for an address."""
        self._refused: dict[str, dict[str, None]] = {}
        """For each service whose ports or virtual IPs are not available: the service's waiting tasks."""
        self._held: dict[str, dict[str, None]] = {}
        """For each service that waits for another service or for the ingress network: the service's tasks."""
        self._without_fixed: dict[str, None] = {}
        """Tasks that wait for their fixed address. They are few, so every event makes them try again."""

    # -- events

    def _observe(self, event: Event) -> None:
        item, deleted = event.object, event.kind is EventKind.DELETE
        if isinstance(item, Task):
            if item.addresses and (deleted or is_dead(item)):
                self._released.extend(self._addresses.release(item.id, item.addresses))
            if not deleted:
                self._add_task(item)
        elif isinstance(item, Service):
            self._released.extend(self._removed)
            self._tasks.extend(self._held.pop(item.id, ()))
            if not deleted:
                self._services.add(item.id)
                return
            self._refused.pop(item.id, None)
            self._released.extend(self._addresses.release(item.id, item.endpoint.virtual_ips))
            if self._ports.release(item.id):
                self._retry()
        elif isinstance(item, AttachedContainer):
            if deleted:
                self._released.extend(self._addresses.release(item.id, item.addresses))
            else:
                self._containers.add(item.id)
        elif isinstance(item, Network):
            if deleted:
                self._forget_network(item)
            else:
                self._observe_network(item)
        elif isinstance(item, Node):  # its host may have released a subnet
            self._networks.extend(self._without_subnet)

    def _add_task(self, task: Task) -> None:
        if task.status.state is TaskState.NEW and is_wanted(task) and not waits_for_slot(task):
            self._tasks.add(task.id)

    def _observe_network(self, network: Network) -> None:
        if not network.subnets:
            self._networks.add(network.id)
        elif network.spec.ingress and not network.removed:
            self._ingress = network.id
        if network.removed:
            self._removed.add(network.id)
            self._released.add(network.id)
            if self._ingress == network.id:
                self._ingress = ""

    def _forget_network(self, network: Network) -> None:
        self._addresses.remove_network(network)
        self._without_subnet.discard(network.id)
        self._removed.discard(network.id)
        self._waiting.pop(network.id, None)
        if self._ingress == network.id:
            self._ingress = ""
        self._networks.extend(self._without_subnet)

    def _retry(self) -> None:
        self._services.extend(self._refused)

    # -- networks

    def _allocate_network(self, tx: Transaction, network_id: str) -> None:
        self._without_subnet.discard(network_id)
        network = tx.network(network_id)
        if network is None or network.subnets or network.removed:
            return
        if awaits_first_upgraded_node(tx.nodes()):
            self._without_subnet.add(network_id)
            return
        allocated = self._addresses.allocate_network(network, tx.cluster or Cluster(), tx.nodes())
        if allocated != network:
            tx.update(allocated)
        if not allocated.subnets:
            self._without_subnet.add(network_id)
            return
        self._released.add(network_id)
        if network.spec.ingress:
            self._ingress = network_id
            self._services.extend(service.id for service in tx.services() if _has_ingress_port(service.endpoint.ports))
            self._tasks.extend(task_id for tasks in self._held.values() for task_id in tasks)

    def _replace_ingress(self, tx: Transaction, node: Node) -> None:
        """Replace an unused ingress network whose VXLAN id or automatic subnet the node's host needs.

        `init` creates this network before the other nodes are known. The new network has a new id, so that nodes of
        all versions build it from scratch.
        """
        old = tx.network(self._ingress)
        if old is None or old.removed or self._addresses.is_used(old.id) or not conflicts(old, node):
            return
        new = self._addresses.allocate_network(successor_of(old), tx.cluster or Cluster(), tx.nodes())
        if new.subnets:
            tx.delete(Network, old.id)
            self._forget_network(old)
            tx.create(new)
            self._ingress = new.id

    def _use_released(self, tx: Transaction, network_id: str) -> None:
        """Delete the network if a user has removed it and nothing uses it.

        Otherwise, process the first object that waits for one of the network's addresses.
        """
        network = tx.network(network_id)
        if network is None:
            return
        if network.removed and not self._addresses.is_used(network_id) and not _is_referenced(tx, network_id):
            tx.delete(Network, network_id)
            self._forget_network(network)
            return
        waiting = self._waiting.get(network_id)
        if waiting and self._addresses.has_free(network_id):
            holder = waiting.pop()
            (self._tasks if tx.service(holder) is None else self._services).add(holder)
            self._released.add(network_id)

    def _shortage(self, tx: View, holder: str, network_ids: Iterable[str]) -> str:
        """Return why one of the networks has no free address, or an empty string.

        The service or task `holder` is processed again when that network has a free address.
        """
        for network_id in network_ids:
            if not self._addresses.has_free(network_id):
                self._waiting.setdefault(network_id, Worklist()).add(holder)
                return _describe_shortage(tx.network(network_id), network_id)
        return ""

    def _ingress_for(self, ports: Sequence[PortConfig]) -> list[str]:
        """Return the ingress network if `ports` use it and it has a free address.

        If the ingress network has no free address, published ports still work, because relays forward the connections.
        """
        return [self._ingress] if _has_ingress_port(ports) and self._addresses.has_free(self._ingress) else []

    # -- services and tasks

    def _allocate_service(self, tx: Transaction, service_id: str) -> None:
        service = tx.service(service_id)
        if service is None:
            return
        for network_id, address in _fixed_addresses(service.spec.task).items():
            self._addresses.reserve(network_id, address)
        held = service.endpoint.ports
        try:
            endpoint, error = self._new_endpoint(tx, service), ""
        except FailedPrecondition as refusal:
            endpoint, error = service.endpoint, refusal.message
            tasks = self._refused.setdefault(service.id, {})
        else:
            tasks = self._refused.pop(service.id, {})
            if not set(held) <= set(endpoint.ports):
                self._retry()
        if (endpoint, error) != (service.endpoint, service.error):
            self._tasks.extend(tasks)
            tx.change(service, endpoint=endpoint, error=error)

    def _new_endpoint(self, tx: View, service: Service) -> Endpoint:
        """Allocate missing ports and virtual IPs, and release those that the spec no longer needs.

        Raises FailedPrecondition and changes nothing if a port or virtual IP is not available.
        """
        wanted = service.spec.endpoint or EndpointSpec()
        present = service.endpoint.virtual_ips
        held = {address.network_id for address in present}
        has_virtual_ips = wanted.mode is EndpointMode.VIP and NETWORK not in shares_of(service)
        networks = _networks_of(service.spec.task) if has_virtual_ips else []
        shortage = self._shortage(tx, service.id, (network_id for network_id in networks if network_id not in held))
        if shortage:
            raise FailedPrecondition(shortage)
        ports = self._ports.allocate(service.id, wanted.ports, _rival_ids(tx, service), tx.nodes())
        if self._ingress in held and _has_ingress_port(ports):
            networks.append(self._ingress)
        elif wanted.mode is EndpointMode.VIP:
            networks += self._ingress_for(ports)
        kept = [address for address in present if address.network_id in networks]
        self._released.extend(self._addresses.release(service.id, (one for one in present if one not in kept)))
        missing = [network_id for network_id in networks if network_id not in held]
        new = [address for network_id in missing for address in self._take_virtual_ip(tx, service, network_id)]
        return Endpoint(ports, (*kept, *new))

    def _take_virtual_ip(self, view: View, service: Service, network_id: str) -> tuple[NetworkAddress, ...]:
        """Prefer the address that a removed service of this name had, because proxies resolve a name only once."""
        if former := former_address(view, service, network_id):
            with suppress(FailedPrecondition):
                return self._addresses.claim(service.id, network_id, former)
        return self._addresses.take(service.id, [network_id])

    def _allocate_task(self, tx: Transaction, task_id: str, now: int) -> None:
        task = tx.task(task_id)
        service = tx.service(task.service_id) if task is not None else None
        if task is None or service is None or task.status.state is not TaskState.NEW or not is_wanted(task):
            return
        if task.main is not None and NETWORK in task.main.shares:
            _pass_on(tx, task, (), (), now)
            return
        fixed = _fixed_addresses(task.spec)
        networks = [network_id for network_id in _networks_of(task.spec) if network_id not in fixed]
        if fixed and (predecessor := tx.task(task.replaces)) is not None and is_live(predecessor):
            fixed = {}  # the task is only prepared; manager.orchestrator.starter then replaces it
        claimed: list[NetworkAddress] = []
        refused = self._refused.get(service.id)
        is_routed = needs_route_address(service.spec.task)
        if service.wait_reason and task.main is None:  # a sidecar waits on its node, so that its main task can start
            self._held.setdefault(service.id, {})[task.id] = None
            reason = service.wait_reason
        elif refused is not None:
            refused[task.id] = None
            reason = service.error
        elif is_routed and not self._addresses.has_free(self._ingress):
            self._held.setdefault(service.id, {})[task.id] = None  # an update can remove the routes
            reason = self._shortage(tx, task.id, [self._ingress]) if self._ingress else NO_INGRESS
        else:
            reason = self._shortage(tx, task.id, networks) or self._claim_fixed(tx, task.id, fixed, claimed)
        if reason:
            if task.status.err != reason:
                tx.update(replace(task, status=replace(task.status, timestamp=now, err=reason)))
            return
        ports = service.endpoint.ports
        networks += [self._ingress] if is_routed else self._ingress_for(ports)
        _pass_on(tx, task, ports, (*claimed, *self._addresses.take(task.id, networks)), now)

    def _claim_fixed(
        self, tx: Transaction, task_id: str, fixed: Mapping[str, str], claimed: list[NetworkAddress]
    ) -> str:
        """Add all of a task's fixed addresses to `claimed`, or return why the task must wait."""
        for network_id, address in fixed.items():
            holder = tx.task(self._addresses.holder_of(network_id, address))
            if holder is not None and not is_wanted(holder) and not may_still_run(tx, holder):
                # The end of a task on a node that is down may never be reported.
                lost = [item for item in holder.addresses if item.network_id == network_id]
                tx.update(replace(holder, addresses=tuple(item for item in holder.addresses if item not in lost)))
                self._addresses.release(holder.id, lost)
                holder = None
            try:
                claimed += self._addresses.claim(task_id, network_id, address, may_be_auxiliary=True)
            except FailedPrecondition as refusal:
                self._addresses.release(task_id, claimed)
                self._without_fixed[task_id] = None
                if holder is not None:
                    return f"waiting for the address {address}, which task {holder.name} still has"
                return f"{_name_of(tx, network_id)}: {refusal.message}"
        return ""

    def _allocate_container(self, tx: Transaction, attachment_id: str) -> None:
        """Assign an address in each of the container's networks. Release its addresses in all other networks."""
        container = tx.attached_container(attachment_id)
        if container is None or container.error:
            return
        networks = {reference.network_id for reference in container.networks}
        kept = tuple(address for address in container.addresses if address.network_id in networks)
        self._released.extend(self._addresses.release(container.id, set(container.addresses).difference(kept)))
        missing = networks.difference(address.network_id for address in kept)
        requested = {address.network_id: address.address for address in container.requested}
        new: tuple[NetworkAddress, ...] = ()
        error = ""
        for network_id in sorted(missing):
            try:
                new += self._addresses.claim(container.id, network_id, requested.get(network_id, ""))
            except FailedPrecondition as refusal:
                error = f"{_name_of(tx, network_id)}: {refusal.message}"
        updated = replace(container, addresses=(*kept, *new), error=error)
        if updated != container:
            tx.update(updated)


def _pass_on(
    tx: Transaction, task: Task, ports: tuple[PortConfig, ...], addresses: tuple[NetworkAddress, ...], now: int
) -> None:
    """Store the task's ports and addresses, and pass the task on to the scheduler."""
    cluster = tx.cluster
    service = tx.service(task.service_id)
    tx.change(
        task,
        status=TaskStatus(now, TaskState.PENDING, "pending task scheduling"),
        ports=ports,
        peers=peers_of(tx, task),
        hostname=hostname_for(tx, task),
        log_driver=cluster.spec.log_driver if cluster is not None and task.spec.log_driver is None else None,
        log_limit=(cluster and cluster.spec.log_limit) or 0,
        is_safe=service is not None and is_safe(tx, service),
        is_unproved=awaits_proof(tx, task),
        addresses=addresses,
    )


def _rival_ids(view: View, service: Service) -> list[str]:
    if service.spec.endpoint is None or not service.spec.endpoint.ports:
        return []
    return [rival.id for rival in rivals_of(view, service)]


def _has_new_addresses(node: Node, old: StoreObject | None) -> bool:
    return not isinstance(old, Node) or (old.status.addr, old.description) != (node.status.addr, node.description)


def _name_of(view: View, network_id: str) -> str:
    network = view.network(network_id)
    return f"network {network.spec.name if network is not None else network_id}"


def _networks_of(spec: TaskSpec) -> list[str]:
    return list(dict.fromkeys(reference.network_id for reference in spec.networks))


def _fixed_addresses(spec: TaskSpec) -> dict[str, str]:
    return {reference.network_id: reference.address for reference in spec.networks if reference.address}


def _has_ingress_port(ports: Iterable[PortConfig]) -> bool:
    return any(port.publish_mode is PublishMode.INGRESS for port in ports)


def _is_referenced(view: View, network_id: str) -> bool:
    return any(network_id in _networks_of(service.spec.task) for service in view.services())


def _describe_shortage(network: Network | None, network_id: str) -> str:
    if network is None:
        return f"network {network_id} does not exist: remove it from the service"
    if not network.subnets:
        return f"network {network.spec.name} has no subnet: {network.error}"
    return (
        f"network {network.spec.name} has no free address: "
        "remove services or replicas that use it, or create a network with a larger subnet"
    )
