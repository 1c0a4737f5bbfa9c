"""The transactions that encrypt the networks of a running cluster. `core.model.tunnels` lists the stages."""

from collections.abc import Iterator
from dataclasses import replace

from core.errors import FailedPrecondition
from core.model import Cluster, Node
from core.model.tunnels import Conversion, ConversionStage
from core.settings.network_options import ENCRYPTED
from core.words import shortened
from manager.networks.network_state import FEATURE
from manager.rules.encryption import conversion_stage, encryption_problem, is_convertible
from manager.rules.nodes import hostname_of
from manager.state.store import Transaction, View

_LONGEST_ERROR = 2000
"""In bytes."""


def with_conversion(view: View, cluster: Cluster) -> Cluster:
    """Return `cluster` with a conversion that has begun. Raises FailedPrecondition if a node cannot take part."""
    if conversion_stage(view) is not ConversionStage.NONE:
        return cluster
    if obstacles := list(_obstacles(view)):
        raise FailedPrecondition(_failure(obstacles))
    return replace(cluster, conversion=Conversion(ConversionStage.CHECKING))


def advance(tx: Transaction, cluster: Cluster) -> None:
    """Begin the next stage, or end the conversion. All nodes that are not lost must have applied the present stage."""
    stage = conversion_stage(tx)
    if stage is ConversionStage.CHECKING:
        _switch(tx, cluster)
    elif stage is ConversionStage.SWITCHING:
        tx.update(replace(cluster, conversion=Conversion(ConversionStage.CLOSING)))
    else:
        tx.update(replace(cluster, conversion=None))


def give_up(tx: Transaction, cluster: Cluster, reasons: list[str]) -> None:
    """End a check. The nodes then remove what they have set up for it."""
    tx.update(replace(cluster, conversion=Conversion(error=_failure(reasons))))


def _switch(tx: Transaction, cluster: Cluster) -> None:
    if obstacles := list(_obstacles(tx)):  # a node has joined during the check
        give_up(tx, cluster, obstacles)
        return
    for network in list(filter(is_convertible, tx.networks())):
        spec = replace(network.spec, options={**network.spec.options, ENCRYPTED: "true"})
        tx.update(replace(network, spec=spec, is_converted=True))
    encrypting = replace(cluster.spec, encrypt_networks=True)
    tx.update(replace(cluster, spec=encrypting, conversion=Conversion(ConversionStage.SWITCHING)))


def _obstacles(view: View) -> Iterator[str]:
    for node in sorted(view.nodes(), key=hostname_of):
        if reason := _obstacle_of(node):
            yield f"{hostname_of(node)}: {reason}"


def _obstacle_of(node: Node) -> str:
    if node.description is None or FEATURE not in node.description.network_features:
        return ""  # it has no networks
    return encryption_problem(node)


def _failure(reasons: list[str]) -> str:
    lines = shortened("\n".join(reasons), _LONGEST_ERROR)
    return f"nothing was changed, because not all nodes can encrypt their networks:\n{lines}"
