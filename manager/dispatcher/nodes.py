"""Updates nodes in the store after messages from their agents, and after missed heartbeats."""

import ipaddress
import re
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import unquote

from core.clock import SECOND
from core.codec import decode
from core.errors import InvalidArgument, NotFound
from core.model import Availability, Node, NodeDescription, NodeState, NodeStatus, Silence
from core.model.node_addresses import AddressKind, kind_of
from core.text import has_control_characters
from manager.orchestrator.moves import PROBATION
from manager.rules.members import quorum_of
from manager.rules.nodes import KEPT_RETURNS, OTHER_VERSION, is_lost
from manager.state.store import Transaction, View
from proto import dispatcher_pb2 as pb

MAX_DESCRIPTION = 64 << 10
"""In bytes."""
DIGEST = 64
"""The length of a SHA-256 digest in hexadecimal."""
MAX_TEXT = 300
"""The maximum length of an error message from a node, in characters."""
NOT_CONNECTED = "a new leader waits for the node to connect"
_HOST_NAME = re.compile(
    r"(?=.{1,253}$)[0-9A-Za-z]([0-9A-Za-z-]*[0-9A-Za-z])?(\.[0-9A-Za-z]([0-9A-Za-z-]*[0-9A-Za-z])?)*"
)


class Machine(NamedTuple):
    """The machine from which a node calls."""

    id: str = ""
    """Empty if nothing is known about the hardware."""
    addr: str = ""
    """The advertised address."""
    source: str = ""
    """The source address of the connection. It does not identify the machine, because a NAT can change it."""
    is_clone: bool = False
    """Whether the machine says that a leader has refused it."""

    def is_same(self, other: Machine) -> bool:
        if self.id and other.id:
            return self.id == other.id
        return self.addr == other.addr


def read_machine(message: pb.Register | pb.CheckMachineRequest, peer: str, is_clone: bool = False) -> Machine:
    """Return the calling machine. `peer` is an address in gRPC's format. Raises InvalidArgument."""
    if len(message.machine_id) > DIGEST:
        raise InvalidArgument(f"a machine's id has at most {DIGEST} characters")
    source = host_of(peer)
    return Machine(message.machine_id, _checked_address(message.addr or source), source, is_clone)


def read_register(message: pb.Register, peer: str) -> tuple[NodeDescription, Machine]:
    """Return the node's description and machine. `peer` is an address in gRPC's format. Raises InvalidArgument."""
    if message.description.ByteSize() > MAX_DESCRIPTION:
        raise InvalidArgument(f"the node's description is larger than {MAX_DESCRIPTION >> 10} KiB: shorten its labels")
    description = decode(NodeDescription, message.description)
    if has_control_characters(description.hostname):
        raise InvalidArgument("the host's name has control characters: give the host another name")
    for subnet in (*description.host_subnets, *description.host_routes):
        try:
            ipaddress.ip_network(subnet)
        except ValueError as error:
            raise InvalidArgument(f"the host's subnet {subnet!r} is invalid: update pyswarm on the node") from error
    if len(description.engine_error) > MAX_TEXT:
        description = replace(description, engine_error=description.engine_error[:MAX_TEXT])
    return description, read_machine(message, peer)


def host_of(peer: str) -> str:
    """Return the host in `ipv4:192.0.2.1:4711` or `ipv6:%5B2001:db8::1%5D:4711`."""
    return unquote(peer).partition(":")[2].rpartition(":")[0].strip("[]")


def register(tx: Transaction, node_id: str, description: NodeDescription, machine: Machine, now: int) -> None:
    """Store the node's description and address. The node is down if its engine does not work.

    A node of another version stays down if it was lost or is new, because it knows none of the present tasks.

    Raises NotFound if the node was removed.
    """
    node = tx.node(node_id)
    if node is None:
        raise NotFound(f"node {node_id} is not in the cluster; join it again")
    problem = description.engine_error
    if description.has_other_version and (is_lost(node) or node.description is None):
        problem = OTHER_VERSION
    state = NodeState.DOWN if problem else NodeState.READY
    status = replace(_next_status(node.status, state, problem, now), addr=machine.addr)
    if state is NodeState.READY and node.status.state is NodeState.DOWN and _has_members(tx, node):
        status = replace(status, probation_end=now + PROBATION)
    registered = replace(node, status=status, description=description)
    registered = replace(registered, machine_id=machine.id, nat_address=nat_address(machine.source, description))
    if description.has_other_version:
        registered = replace(registered, other_version_since=node.other_version_since or now)
    elif is_lost(node):
        registered = replace(registered, other_version_since=0)
    if state is NodeState.READY and _is_silent(node):
        registered = replace(registered, returned_at=(*node.returned_at, now)[-KEPT_RETURNS:])
    had_engine_error = node.description is not None and bool(node.description.engine_error)
    if state is NodeState.READY and had_engine_error:
        registered = replace(registered, engine_returned_at=now)
    if node.description is None:
        registered = _with_former_labels(tx, registered, description.hostname)
    if node.status.state is NodeState.DOWN and node.volumes is not None:
        # After a reboot, a filesystem may not be mounted. So tasks wait for the node's next report about paths.
        registered = replace(registered, volumes=replace(node.volumes, paths=()))
    _update(tx, node, registered)


def as_upgraded(node: Node) -> Node:
    """Return the node without the mark of another version, unless it has such a version again."""
    if node.description is None or node.description.has_other_version:
        return node
    return replace(node, other_version_since=0)


def nat_address(source: str, description: NodeDescription) -> str:
    """Return the `source` of a node's connection if it is an IPv4 address outside the host's subnets; else nothing.

    The advertised address does not tell: it can be the NAT's, or that of another interface.
    """
    if kind_of(source) != AddressKind(4, is_loopback=False) or not description.host_subnets:
        return ""
    subnets = map(ipaddress.ip_network, description.host_subnets)
    return "" if any(ipaddress.ip_address(source) in subnet for subnet in subnets) else source


def _has_members(view: View, node: Node) -> bool:
    return any(quorum_of(view.service(task.service_id)) for task in view.tasks_of_node(node.id))


def _is_silent(node: Node) -> bool:
    """Return whether the node is down because of missed heartbeats. A drained node does not count: it may reboot."""
    if not node.status.down_since or node.description is None or node.description.engine_error:
        return False
    return node.spec.availability is not Availability.DRAIN


def _with_former_labels(tx: Transaction, node: Node, hostname: str) -> Node:
    """Give a new node the labels that the node with its hostname had before the cluster was restored."""
    cluster = tx.cluster
    former = next((spec for spec in cluster.former_nodes if spec.name == hostname), None) if cluster else None
    if cluster is None or former is None:
        return node
    tx.update(replace(cluster, former_nodes=tuple(spec for spec in cluster.former_nodes if spec is not former)))
    return replace(node, spec=replace(node.spec, labels=former.labels | node.spec.labels))


def is_registered(node: Node | None, description: NodeDescription, addr: str) -> bool:
    """Return whether the node has this description and address, and is not down."""
    if node is None or node.status.state is NodeState.DOWN:
        return False
    return (node.description, node.status.addr) == (description, addr)


def as_unknown(node: Node, has_connected: Callable[[str], bool]) -> Node:
    """Return the node in the state UNKNOWN if it is ready, but has not connected to this leader."""
    if node.status.state is not NodeState.READY or has_connected(node.id):
        return node
    return replace(node, status=NodeStatus(NodeState.UNKNOWN, NOT_CONNECTED, node.status.addr))


def with_certificate(node: Node, issuer: str, trust_root: str) -> Node:
    if node.description is None:
        return node
    return replace(node, description=replace(node.description, certificate_issuer=issuer, trust_root=trust_root))


def update(tx: Transaction, node_id: str, change: Callable[[Node], Node]) -> None:
    node = tx.node(node_id)
    if node is not None:
        _update(tx, node, change(node))


def set_state(
    tx: Transaction, node_id: str, state: NodeState, message: str, holds: Callable[[str], bool], now: int
) -> None:
    """Set the node's state if the reason for this state still applies. `holds` checks the reason."""
    node = tx.node(node_id)
    if node is not None and holds(node_id):
        _update(tx, node, replace(node, status=_next_status(node.status, state, message, now)))


def _next_status(status: NodeStatus, state: NodeState, message: str, now: int) -> NodeStatus:
    """Return the status with the new state. When a node goes down, its tasks begin to wait for it."""
    if state is status.state:
        return replace(status, message=message)
    if state is NodeState.DOWN:
        return NodeStatus(state, message, status.addr, down_since=now, silence=Silence.SHORT)
    return NodeStatus(state, message, status.addr, probation_end=status.probation_end)


def _update(tx: Transaction, old: Node, new: Node) -> None:
    if new != old:
        tx.update(new)


def _checked_address(addr: str) -> str:
    try:
        parsed = ipaddress.ip_address(addr)
    except ValueError:
        if _HOST_NAME.fullmatch(addr):
            return addr
        raise InvalidArgument(f"{addr[:MAX_TEXT]!r} is not an address at which a node can be reached") from None
    if parsed.is_unspecified or parsed.is_multicast:
        raise InvalidArgument(f"{addr} is not an address at which a node can be reached; give --advertise-addr")
    return addr


LIMIT = 3
WINDOW = 8 * SECOND


class RegistrationLimit:
    """Each node may register LIMIT times in WINDOW (ns)."""

    def __init__(self) -> None:
        self._times: dict[str, tuple[int, ...]] = {}

    def admit(self, node_id: str, now: int) -> bool:
        """If the node may register now, count the attempt and return true."""
        times = tuple(at for at in self._times.get(node_id, ()) if now - at < WINDOW)
        if len(times) == LIMIT:
            return False
        self._times[node_id] = (*times, now)
        return True

    def undo_last(self, node_id: str) -> None:
        """Call this if the registration could not be stored."""
        if node_id in self._times:
            self._times[node_id] = self._times[node_id][:-1]

    def forget(self, node_id: str) -> None:
        self._times.pop(node_id, None)
