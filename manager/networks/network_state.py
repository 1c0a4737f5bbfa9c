"""Keeps the cluster's networks, and creates the updates that nodes receive about them.

A peer is a container in one network. In the ingress network, each node is a peer too: an ingress endpoint, through
which clients reach published ports.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from core.codec import dump
from core.model import (
    AttachedContainer,
    Network,
    NetworkChange,
    NetworkPeer,
    NetworkService,
    NetworkUpdate,
    Node,
    Service,
    StoreObject,
    Task,
    TaskState,
    Team,
)
from core.settings.network_options import is_encrypted
from core.settings.routes import is_router
from core.settings.zones import zone_of
from manager.networks.network_entries import (
    ProbeRing,
    entries_of,
    peers_of,
    peers_of_container,
    prefers_zone,
    reach_of,
    responds_to_probes,
    settings_of,
    tunnel_of,
)
from manager.networks.network_log import NetworkLog
from manager.rules.clients import (
    has_given_up_clients,
    is_reachable,
    may_get_clients,
    old_clients_of,
    with_affected_tasks,
    with_withdrawals,
)
from manager.rules.encryption import can_encrypt, conversion_stage, is_converting
from manager.rules.smoke_tests import serves_own_release
from manager.rules.teams import shared_networks
from manager.state.store import Event, EventKind, View

FEATURE = "overlay"
"""Only nodes with this network feature receive networks."""
PART = 4 << 20
"""The maximum number of bytes of changes in one message."""
Networks = tuple[str, ...]
"""The ids of a task's networks."""


@dataclass(slots=True)
class Effect:
    """The effect of a commit on the networks."""

    nodes: set[str] = field(default_factory=set)
    """Nodes whose networks have changed."""
    others: set[str] = field(default_factory=set)
    """Nodes that only receive a change of the ingress network. Tasks do not wait until these nodes have applied it."""
    starting: dict[Networks, list[str]] = field(default_factory=dict)
    """Ids of tasks and containers with new addresses. The keys are their networks. The ingress network is only
    among them for routers, whose packets the other nodes drop until they know the address."""
    stopping: dict[Networks, list[str]] = field(default_factory=dict)
    """Ids of running tasks that have to stop. The keys are the networks in which these tasks received connections."""


class NetworkTable:
    """The networks, kept up to date by `observe`. Versions are indexes of the Raft log."""

    def __init__(self, view: View, version: int) -> None:
        self.version = version
        self._networks: dict[str, NetworkLog] = {}
        self._ingress: set[str] = set()
        """Ids of ingress networks."""
        self._nodes: set[str] = set()
        """Ids of nodes with FEATURE."""
        self._encrypting: set[str] = set()
        """Ids of those of them that receive encrypted networks."""
        self._withheld: set[str] = set()
        """Tasks that may not get clients. Some nodes may not know this yet when they must stop."""
        self._without_key: set[str] = set()
        """Ids of tasks and attached containers that are in an encrypted network, while their node has no key."""
        self.tunnel_versions: dict[str, int] = {}
        """Maps the ids of nodes with a tunnel to the version of its last change."""
        self._peers: dict[str, dict[str, NetworkPeer]] = {}
        """The outer keys are ids of tasks and attached containers. The inner keys are network ids."""
        self._services: dict[str, dict[str, NetworkService]] = {}
        """The outer keys are service ids. The inner keys are network ids."""
        self._used: dict[str, set[str]] = {}
        """Maps node ids to the ids of the networks in which the node has peers."""
        self._ring = ProbeRing()
        self._stage = conversion_stage(view)
        objects: tuple[StoreObject, ...] = (
            *view.networks(),
            *view.nodes(),
            *view.services(),
            *(task for task in view.tasks() if task.addresses),
            *view.attached_containers(),
        )
        self.begun = self.observe(view, [Event(EventKind.CREATE, item) for item in objects], version)
        """The tasks that were already starting or stopping when this table was created."""

    def observe(self, view: View, events: Iterable[Event], version: int) -> Effect:
        """Apply the events of the log entry `version`. `view` is the state after this entry."""
        effect = Effect()
        changed: set[str] = set()
        events = with_withdrawals(view, with_affected_tasks(view, tuple(events)))
        if any(isinstance(event.object, Team) for event in events):  # it decides which names are private
            events = [*events, *_updates_of_all_members(view)]
        if self._stage is not conversion_stage(view):
            self._stage = conversion_stage(view)
            events = [*events, *(Event(EventKind.UPDATE, network, network) for network in view.networks())]
            events += (Event(EventKind.UPDATE, node) for node in view.nodes())  # this renews their peers
        ingress = set(self._ingress)
        for event in events:
            if isinstance(event.object, Network):
                changed |= self._update_network(event.object, view, version, effect)
        if not self._ingress <= ingress:
            for node in view.nodes():
                changed |= self._set_endpoints(node, version, effect)
        for event in events:
            changed |= self._observe_member(event, view, version, effect)
        if changed:
            self.version = version
            self._add_concerned_nodes(changed, version, effect)
        for network_id in changed:
            if self._networks[network_id].is_unused:
                del self._networks[network_id]
        effect.nodes &= self._nodes
        return effect

    def nodes_of(self, network_ids: Iterable[str]) -> set[str]:
        """Return the nodes that receive changes of these networks."""
        found = [network_id for network_id in network_ids if self._is_ready(network_id)]
        return self._users_of(found)

    def has_networks(self, node_id: str) -> bool:
        """Return whether the node supports networks."""
        return node_id in self._nodes

    def networks_of(self, node_id: str) -> list[str]:
        used = self._ingress | self._used.get(node_id, set())
        return [key for key in sorted(used) if self._is_ready(key) and node_id in self._able(key)]

    def settings_version(self, node_id: str) -> int:
        """Return the version of the last change of the settings of the node's networks; -1 if it has none."""
        return max((self._networks[key].set_at for key in self.networks_of(node_id)), default=-1)

    def tunnel_networks_of(self, node_id: str) -> dict[str, bool]:
        """Return the node's networks that use its tunnel. The values tell whether it has containers in them."""
        return {key: node_id in self._networks[key].users for key in self._tunnelled(self.networks_of(node_id))}

    def tunnel_peers(self, network_id: str, is_user: bool) -> set[str]:
        """Return the nodes that receive a node's keys with this network. `is_user`: the node has containers in it."""
        return self.nodes_of([network_id]) if is_user else self._encrypting & self._networks[network_id].users.keys()

    def waits_for_key(self, peer_id: str) -> bool:
        """Return whether the task or attached container needs a key that its node has not reported yet."""
        return peer_id in self._without_key

    def needs_endpoints(self, node_id: str, network_id: str) -> bool:
        """Return whether the node receives all endpoints of the network."""
        return node_id in self._networks[network_id].users

    def partners_of(self, node_id: str, network_id: str) -> tuple[NetworkPeer, ...]:
        """Return the nodes with which the node exchanges probes. Only the ingress network has them."""
        partners = self._ring.partners(node_id) if network_id in self._ingress else ()
        if self._tunnelled([network_id]):
            return partners
        return tuple(replace(partner, tunnel=None) for partner in partners)

    def has_tunnel_partner(self, node_id: str) -> bool:
        """Return whether the node exchanges encrypted probes with another node, for which it needs a handshake."""
        partner_ids = {partner.node_id for partner in self._ring.partners(node_id)}
        return bool(self._tunnelled(self._ingress) and partner_ids & self._encrypting)

    def changes_since(self, network_id: str, version: int, endpoints: int | None, node_id: str) -> list[bytes]:
        """See NetworkLog.changes_since."""
        return self._networks[network_id].changes_since(network_id, version, endpoints, node_id)

    def _network(self, network_id: str) -> NetworkLog:
        network = self._networks.get(network_id)
        if network is None:
            network = self._networks[network_id] = NetworkLog()
        return network

    def _is_ready(self, network_id: str) -> bool:
        network = self._networks.get(network_id)
        return network is not None and network.settings is not None

    def _able(self, network_id: str) -> set[str]:
        """Return the nodes that may receive the network. The others would carry an encrypted one in clear."""
        network = self._networks.get(network_id)
        return self._encrypting if network is not None and network.is_encrypted else self._nodes

    def _users_of(self, network_ids: Iterable[str]) -> set[str]:
        found: set[str] = set()
        for network_id in network_ids:
            able = self._able(network_id)
            found |= able if network_id in self._ingress else able.intersection(self._networks[network_id].users)
        return found

    def _update_network(self, item: Network, view: View, version: int, effect: Effect) -> set[str]:
        """Return the network's id if its settings have changed."""
        deleted = view.network(item.id) is None
        network = self._network(item.id)
        network.is_encrypted = is_encrypted(item.spec.options)
        network.uses_tunnel = network.is_encrypted or is_converting(view, item)
        effect.nodes |= self._users_of([item.id]) if deleted else set()
        if item.spec.ingress and not deleted:
            self._ingress.add(item.id)
        else:
            self._ingress.discard(item.id)
            network.clear_endpoints(version)
        settings = None if deleted or not item.subnets else settings_of(view, item)
        if settings == network.settings and not deleted:
            return set()
        network.settings, network.set_at = settings, version
        network.changed()
        return {item.id}

    def _observe_member(self, event: Event, view: View, version: int, effect: Effect) -> set[str]:
        """Apply an event about a node, service, task or container. Return the ids of changed networks."""
        item = event.object
        is_deleted = event.kind is EventKind.DELETE
        if isinstance(item, Task):
            return self._update_task(item, None if is_deleted else view, version, effect)
        if isinstance(item, AttachedContainer):
            return self._update_container(item, None if is_deleted else view, version, effect)
        if isinstance(item, Node):
            return self._observe_node(event, item, view, version, effect)
        if isinstance(item, Service):
            if is_deleted:
                return self._update_service(item, {}, version)
            network_ids = (reference.network_id for reference in item.spec.task.networks)
            shared = shared_networks(view, item.spec.name, network_ids)
            entries = entries_of(item, self._ingress, shared, old_clients_of(view, item))
            changed = self._update_service(item, entries, version)
            if event.old is not None and prefers_zone(event.old) != prefers_zone(item):
                for task in view.tasks_of_service(item.id):
                    changed |= self._update_task(task, view, version, effect)
            return changed
        return set()

    def _observe_node(self, event: Event, node: Node, view: View, version: int, effect: Effect) -> set[str]:
        """Update the node with its tasks and containers. Return the ids of changed networks."""
        tasks = self._update_node(event, node, view, version)
        effect.nodes |= self._ring.update(node, event.kind is EventKind.DELETE)
        changed: set[str] = set()
        changed |= self._set_endpoints(node, version, effect)
        for task in tasks:
            changed |= self._update_task(task, view, version, effect)
        for container in view.attached_containers_of_node(node.id):
            changed |= self._update_container(container, view, version, effect)
        return changed

    def _add_concerned_nodes(self, changed: set[str], version: int, effect: Effect) -> None:
        """Add to `effect` the nodes that need the changes of the networks with these ids."""
        effect.nodes |= self._users_of(changed - self._ingress)
        for network_id in changed & self._ingress:
            network = self._networks[network_id]
            able = self._able(network_id)
            concerned = able if network.shared_at == version else able & network.users.keys()
            effect.others |= concerned - effect.nodes

    def _update_node(self, event: Event, node: Node, view: View, version: int) -> Iterable[Task]:
        """Return the tasks whose peers may have changed."""
        description = node.description
        supported = description is not None and FEATURE in description.network_features
        (self._nodes.add if supported and event.kind is not EventKind.DELETE else self._nodes.discard)(node.id)
        (self._encrypting.add if node.id in self._nodes and can_encrypt(node) else self._encrypting.discard)(node.id)
        old = event.old if event.kind is EventKind.UPDATE and isinstance(event.old, Node) else None
        if event.kind is EventKind.DELETE or tunnel_of(node) is None:
            self.tunnel_versions.pop(node.id, None)
        elif old is None or tunnel_of(old) != tunnel_of(node):
            self.tunnel_versions[node.id] = version
        if old is not None and _shown_in_peers(old) == _shown_in_peers(node):
            return ()
        return tuple(view.tasks_of_node(node.id))

    def _update_service(self, service: Service, entries: dict[str, NetworkService], version: int) -> set[str]:
        """Return the ids of changed networks."""
        old = self._services.pop(service.id, {})
        if entries:
            self._services[service.id] = entries
        changed = {key for key in old.keys() | entries.keys() if old.get(key) != entries.get(key)}
        for network_id in changed:
            network = self._network(network_id)
            network.services.put(service.id, entries.get(network_id), version)
            network.changed()
        return changed

    def _update_task(self, task: Task, view: View | None, version: int, effect: Effect) -> set[str]:
        """Return the ids of changed networks. Without `view`, remove the task's peers."""
        if not task.addresses and task.id not in self._peers:
            return set()
        node = view.node(task.node_id) if view is not None else None
        is_former = view is not None and has_given_up_clients(view, task)
        is_allowed = view is None or (may_get_clients(view, task) and not is_former)
        shared = shared_networks(view, task.service_name, (one.network_id for one in task.addresses)) if view else ()
        peers = {}
        if view is not None and node is not None:
            works = is_reachable(view, task)
            zone = zone_of(node) if prefers_zone(view.service(task.service_id)) else ""
            peers = peers_of(task, node, self._ingress, works and is_allowed, shared, works and is_former, zone)
            for key in peers.keys() - self._ingress if task.release_id else ():
                is_early = serves_own_release(view, task)
                peers[key] = replace(peers[key], release_id=task.release_id, serves_own_release=is_early)
            peers = self._with_tunnel(peers, node)
        self._note_progress(task, self._peers.get(task.id, {}), peers, effect)
        is_withheld = peers and (task.is_bypassed or not is_allowed) and task.desired_state < TaskState.SHUTDOWN
        (self._withheld.add if is_withheld else self._withheld.discard)(task.id)
        return self._set_peers(task.id, task.node_id, peers, version, effect)

    def _update_container(
        self, container: AttachedContainer, view: View | None, version: int, effect: Effect
    ) -> set[str]:
        """Return the ids of changed networks. Without `view`, remove the container's peers."""
        node = view.node(container.node_id) if view is not None else None
        peers = self._with_tunnel(peers_of_container(container, node), node) if node is not None else {}
        new = tuple(sorted(peers.keys() - self._peers.get(container.id, {}).keys()))
        if new:
            effect.starting.setdefault(new, []).append(container.id)
        return self._set_peers(container.id, container.node_id, peers, version, effect)

    def _set_endpoints(self, node: Node, version: int, effect: Effect) -> set[str]:
        """Make the node an endpoint of the ingress network if it supports networks. Return the ids of changed networks.

        Clients can connect to published ports through any node.
        """
        endpoint = NetworkPeer(
            node.id,
            node_id=node.id,
            node_addr=reach_of(node)[0],
            zone=zone_of(node),
            is_behind_nat=bool(node.nat_address),
        )
        own = self._with_tunnel({key: endpoint for key in self._ingress if node.id in self._able(key)}, node)
        changed = {key for key in self._ingress if self._network(key).set_endpoint(node.id, own.get(key), version)}
        for network_id in changed:
            self._networks[network_id].changed()
            effect.nodes.add(node.id)
        return changed

    def _with_tunnel(self, peers: dict[str, NetworkPeer], node: Node) -> dict[str, NetworkPeer]:
        """Add the node's tunnel to its peers in the networks that use it, and return `peers`."""
        for key in self._tunnelled(peers):
            tunnel = tunnel_of(node)
            peers[key] = replace(peers[key], tunnel=tunnel)
            if tunnel is None and self._networks[key].is_encrypted:
                peers[key] = replace(peers[key], serving=False, serves_old_clients=False, serves_own_release=False)
        return peers

    def _tunnelled(self, network_ids: Iterable[str]) -> list[str]:
        return [key for key in network_ids if key in self._networks and self._networks[key].uses_tunnel]

    def _note_key(self, peer_id: str, peers: dict[str, NetworkPeer], effect: Effect) -> None:
        """Make a container that has waited for its node's key also wait until the other nodes have this key."""
        encrypted = [key for key in self._tunnelled(peers) if self._networks[key].is_encrypted]
        if encrypted and peers[encrypted[0]].tunnel is None:
            self._without_key.add(peer_id)
        elif peer_id in self._without_key:
            self._without_key.discard(peer_id)
            if encrypted:
                effect.starting.setdefault(tuple(sorted(encrypted)), []).append(peer_id)

    def _set_peers(
        self, peer_id: str, node_id: str, peers: dict[str, NetworkPeer], version: int, effect: Effect
    ) -> set[str]:
        """Return the ids of changed networks."""
        self._note_key(peer_id, peers, effect)
        old = self._peers.pop(peer_id, {})
        if peers:
            self._peers[peer_id] = peers
        changed = {key for key in old.keys() | peers.keys() if old.get(key) != peers.get(key)}
        for network_id in changed:
            network = self._network(network_id)
            network.peers.put(peer_id, peers.get(network_id), version)
            network.changed()
            effect.nodes.add(node_id)
            if network_id not in old:
                network.add_user(node_id, version)
                self._used.setdefault(node_id, set()).add(network_id)
            elif network_id not in peers:
                network.remove_user(node_id, version)
                if node_id not in network.users:
                    self._used[node_id].discard(network_id)
        return changed

    def _note_progress(
        self, task: Task, old: dict[str, NetworkPeer], peers: dict[str, NetworkPeer], effect: Effect
    ) -> None:
        if not old and task.status.state < TaskState.RUNNING:
            new = tuple(sorted(peers.keys() if is_router(task) else peers.keys() - self._ingress))
            if new:
                effect.starting.setdefault(new, []).append(task.id)
        elif task.status.state is TaskState.RUNNING and task.desired_state >= TaskState.SHUTDOWN:
            withheld = peers.keys() - self._ingress if task.id in self._withheld else ()
            served = tuple(sorted(key for key in peers if key not in old or old[key].serving or key in withheld))
            if served:
                effect.stopping.setdefault(served, []).append(task.id)


def _shown_in_peers(node: Node) -> object:
    return reach_of(node), tunnel_of(node), responds_to_probes(node), zone_of(node)


def _updates_of_all_members(view: View) -> Iterator[Event]:
    """Yield an update without a change for each service, and for each task that has addresses."""
    for service in view.services():
        yield Event(EventKind.UPDATE, service, service)
    for task in view.tasks():
        if task.addresses:
            yield Event(EventKind.UPDATE, task, task)


class NodeNetworks:
    """Creates the updates for one connection of a node. The first update contains all networks."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._held: set[str] = set()
        self._with_endpoints: set[str] = set()
        """The networks for which the node has received all endpoints."""
        self._version: int | None = None
        """The version of the last update."""
        self._partners: dict[str, tuple[NetworkPeer, ...]] = {}
        """The last partners for probes in each network."""

    def next(self, table: NetworkTable) -> list[bytes]:
        """Return the changes since the last call as serialized NetworkUpdates."""
        if not table.has_networks(self._node_id):
            return []
        needed = table.networks_of(self._node_id)
        changes = []
        for network_id in needed:
            known = self._version if self._version is not None and network_id in self._held else -1
            endpoints: int | None = None
            if table.needs_endpoints(self._node_id, network_id):
                endpoints = known if network_id in self._with_endpoints else -1
                self._with_endpoints.add(network_id)
            elif network_id in self._with_endpoints:
                known = -1  # send the whole network again, because the node's copy contains all endpoints
                self._with_endpoints.discard(network_id)
            found = table.changes_since(network_id, known, endpoints, self._node_id)
            changes += found + self._partner_changes(table, network_id, may_be_replaced=bool(found))
        removed = sorted(self._held.difference(needed))
        if not (self._version is None or changes or removed):
            return []
        last = NetworkUpdate(table.version, complete=self._version is None, removed=tuple(removed))
        self._held, self._version = set(needed), table.version
        self._with_endpoints &= self._held
        return list(_in_parts(last, changes))

    def _partner_changes(self, table: NetworkTable, network_id: str, may_be_replaced: bool) -> list[bytes]:
        """Return the change of the node's partners. With `may_be_replaced`, the node may have discarded them."""
        old, new = self._partners.pop(network_id, ()), table.partners_of(self._node_id, network_id)
        if new:
            self._partners[network_id] = new
        if new == old and not (new and may_be_replaced):
            return []
        removed = tuple(sorted({peer.task_id for peer in old} - {peer.task_id for peer in new}))
        return [dump(NetworkUpdate(changes=(NetworkChange(network_id, peers=new, removed_peers=removed),)))]


def _in_parts(last: NetworkUpdate, changes: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the changes in messages of limited size. `last` is the header of the last message.

    The header and the changes are serialized separately. Protobuf reads them as one message.
    """
    part: list[bytes] = []
    size = 0
    for change in changes:
        if part and size + len(change) > PART:
            yield dump(NetworkUpdate(last.version, last.complete, more=True)) + b"".join(part)
            part, size = [], 0
        part.append(change)
        size += len(change)
    yield dump(last) + b"".join(part)
