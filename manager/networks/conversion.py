"""The transactions that encrypt the networks of a running cluster. `core.model.tunnels` lists the stages."""

from collections.abc import Callable, Iterable
from dataclasses import replace

from core.errors import FailedPrecondition, InvalidArgument
from core.model import Cluster, Node
from core.model.tunnels import DECLINING_LABEL, Conversion, ConversionStage
from core.settings.network_options import ENCRYPTED
from core.words import shortened
from manager.networks.network_state import FEATURE
from manager.rules.encryption import conversion_stage, encryption_problem, is_convertible
from manager.rules.nodes import OTHER_VERSION, hostname_of, is_lost
from manager.state.store import Transaction, View

IS_DOWN = "it is down: start it, or remove it with `pyswarm node rm`"
_LONGEST_ERROR = 2000
"""In bytes."""


def with_choice(view: View, cluster: Cluster, encrypts: bool | None) -> Cluster:
    """Return `cluster` with a conversion that has begun anew, or that is declined. None changes nothing.

    Raises FailedPrecondition if a node cannot take part, and InvalidArgument if it is too late to decline.
    """
    if cluster.spec.encrypt_networks and encrypts is False:
        raise InvalidArgument("EncryptNetworks cannot be turned off: give a new network the option encrypted=false")
    if cluster.spec.encrypt_networks or encrypts is None:
        return cluster
    if not encrypts:
        return replace(cluster, spec=replace(cluster.spec, encrypt_networks=False), conversion=None)
    if found := obstacles(view, needs_lost_nodes=False):
        raise FailedPrecondition(f"nothing was changed, because not all nodes can encrypt their networks:\n{found}")
    due = replace(cluster.spec, encrypt_networks=None)
    return replace(cluster, spec=due, conversion=Conversion(ConversionStage.CHECKING))


def declining_nodes(view: View) -> list[Node]:
    return [node for node in view.nodes() if DECLINING_LABEL in node.spec.labels]


def decline(tx: Transaction, cluster: Cluster) -> None:
    """Replace the nodes' declining labels with the cluster's setting, which outlasts these nodes."""
    for node in declining_nodes(tx):
        labels = {key: value for key, value in node.spec.labels.items() if key != DECLINING_LABEL}
        tx.change(node, spec=replace(node.spec, labels=frozendict(labels)))
    tx.update(with_choice(tx, cluster, encrypts=False))


def advance(tx: Transaction, cluster: Cluster) -> None:
    """Begin the next stage, or end the conversion. All nodes that are not lost must have applied the present stage."""
    stage = conversion_stage(tx)
    if stage is ConversionStage.CHECKING:
        _switch(tx, cluster)
    elif stage is ConversionStage.SWITCHING:
        tx.update(replace(cluster, conversion=Conversion(ConversionStage.CLOSING)))
    else:
        tx.update(replace(cluster, conversion=None))


def _switch(tx: Transaction, cluster: Cluster) -> None:
    if found := obstacles(tx, needs_lost_nodes=False):  # a node has joined during the check
        tx.update(replace(cluster, conversion=Conversion(error=found)))
        return
    for network in list(filter(is_convertible, tx.networks())):
        spec = replace(network.spec, options=network.spec.options | {ENCRYPTED: "true"})
        tx.update(replace(network, spec=spec, is_converted=True))
    encrypting = replace(cluster.spec, encrypt_networks=True)
    tx.update(replace(cluster, spec=encrypting, conversion=Conversion(ConversionStage.SWITCHING)))


def obstacles(view: View, needs_lost_nodes: bool) -> str:
    """Describe the nodes that cannot even take part in the check; empty if there are none."""
    return describe_faults(view.nodes(), lambda node: _obstacle_of(node, needs_lost_nodes))


def _obstacle_of(node: Node, needs_lost_nodes: bool) -> str:
    if needs_lost_nodes and is_lost(node):
        return IS_DOWN
    if node.description is None:
        return ""
    if node.description.has_other_version and not is_lost(node):
        return f"{OTHER_VERSION}: run `pyswarm node upgrade`"
    if FEATURE not in node.description.network_features:
        return ""  # it has no networks
    return encryption_problem(node)


def describe_faults(nodes: Iterable[Node], fault_of: Callable[[Node], str]) -> str:
    """Return one line for each node that has a fault."""
    lines = [f"{hostname_of(node)}: {fault}" for node in nodes if (fault := fault_of(node))]
    return shortened("\n".join(sorted(lines)), _LONGEST_ERROR)
