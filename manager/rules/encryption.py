"""Which networks are encrypted, and which nodes can have them."""

from dataclasses import replace

from core.errors import FailedPrecondition
from core.model import Network, NetworkSpec, Node, StoreObject, Task
from core.model.tunnels import WIREGUARD, ConversionStage
from core.settings.network_options import ENCRYPTED, is_encrypted
from manager.state.store import Event, EventKind, View


def can_encrypt(node: Node) -> bool:
    return node.description is not None and WIREGUARD in node.description.network_features


def encryption_problem(node: Node) -> str:
    """Return why the node cannot have encrypted networks, and what to do; empty if it can have them."""
    if can_encrypt(node):
        return ""
    if node.description is None:
        return "the node has not connected yet"
    problem = node.description.encryption_problem or "; ".join(node.description.network_problems)
    return problem or "it has not reported that it supports encrypted networks"


def check_encryption(view: View, problem: str) -> None:
    """Raise FailedPrecondition if the cluster encrypts its networks, and a joining node has a `problem` with that."""
    if problem and view.cluster is not None and view.cluster.spec.encrypt_networks:
        raise FailedPrecondition(f"this node cannot join, because the cluster encrypts its networks: {problem}")


def with_default_encryption(view: View, spec: NetworkSpec) -> NetworkSpec:
    """Return the spec of a new network, with the option `encrypted` if this is the cluster's default."""
    if view.cluster is None or not view.cluster.spec.encrypt_networks or ENCRYPTED in spec.options:
        return spec
    return replace(spec, options=spec.options | {ENCRYPTED: "true"})


def is_encrypted_ingress(item: StoreObject) -> bool:
    return isinstance(item, Network) and item.spec.ingress and is_encrypted(item.spec.options)


def changes_requirements(event: Event) -> bool:
    """Return whether the event changes which of the existing tasks need a node with WireGuard."""
    if event.kind is not EventKind.UPDATE:
        return is_encrypted_ingress(event.object)
    new, old = event.object, event.old
    return isinstance(new, Network) and isinstance(old, Network) and new.is_converted != old.is_converted


def conversion_stage(view: View) -> ConversionStage:
    conversion = view.cluster.conversion if view.cluster is not None else None
    return conversion.stage if conversion is not None else ConversionStage.NONE


def is_convertible(network: Network) -> bool:
    """Return whether the network is plain, and has not opted out with encrypted=false."""
    return ENCRYPTED not in network.spec.options


def is_converting(view: View, network: Network) -> bool:
    """Return whether nodes must accept both plain and encrypted packets of the network."""
    stage = conversion_stage(view)
    if stage is ConversionStage.CHECKING:
        return is_convertible(network)
    return stage is ConversionStage.SWITCHING and network.is_converted


def uses_encrypted_network(view: View, task: Task) -> bool:
    networks = (view.network(item.network_id) for item in task.addresses)
    return any(network is not None and is_encrypted(network.spec.options) for network in networks)
