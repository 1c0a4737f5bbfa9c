"""Replaces the cluster's root certificate.

During the rotation, the new root signs all certificates, and nodes trust both roots. The old root also signs the new
root ("cross-signed"), for nodes that still trust only the old root. The rotation ends when every node has a certificate
from the new root.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

from core.errors import FailedPrecondition
from core.model import Cluster, Node, NodeState, RootCA, RootRotation
from identity.certificates import pem_signed_by, root_fingerprint
from identity.root import cross_sign
from identity.tokens import new_token
from manager.state.store import Event, Transaction

BATCH = 30
"""The maximum number of nodes that renew their certificates at the same time."""


@dataclass(frozen=True, slots=True)
class Signing:
    """All fields are PEM. `cross_signed` is empty if there is no rotation."""

    cert: bytes
    key: bytes = field(repr=False)
    cross_signed: bytes
    trusted: bytes


def signing(root_ca: RootCA) -> Signing:
    rotation = root_ca.rotation
    if rotation is None:
        return Signing(root_ca.cert, root_ca.key, b"", root_ca.cert)
    return Signing(rotation.cert, rotation.key, rotation.cross_signed, root_ca.cert + rotation.cert)


def only_root(cluster: Cluster | None, own: bytes) -> bytes:
    """Return the root that must have signed all nodes' certificates. Return an empty value if there is no such root.

    During a rotation, two roots are valid. After a restart, `cluster` may be older than the last rotation. Then a newer
    root signed the certificates of this manager (`own`) and of the managers that send the missing changes.
    """
    if cluster is None or cluster.root_ca.rotation is not None or not pem_signed_by(own, cluster.root_ca.cert):
        return b""
    return cluster.root_ca.cert


def begin_rotation(cluster: Cluster, cert: bytes, key: bytes, now: int) -> Cluster:
    """Return `cluster` with a rotation to the root `cert`. An unfinished rotation is abandoned.

    Raises FailedPrecondition if the present root has expired, or if `cert` is the present root or an abandoned root.
    Such a root has already signed certificates, so it would be unclear which nodes have renewed.
    """
    old = cluster.root_ca
    abandoned = old.rotation
    passed_over = () if abandoned is None else (*abandoned.passed_over, root_fingerprint(abandoned.cert))
    if root_fingerprint(cert) in (root_fingerprint(old.cert), *passed_over):
        raise FailedPrecondition(
            "this root certificate is the cluster's present one, or belongs to an unfinished rotation: give another "
            "certificate, or let `pyswarm ca --rotate` create one"
        )
    rotation = RootRotation(cert, key, cross_sign(old.cert, old.key, cert, now), passed_over)
    return replace(cluster, root_ca=replace(old, rotation=rotation))


def finish_rotation(cluster: Cluster) -> Cluster:
    """Replace the old root by the new one. Join tokens contain the root's digest, so replace them too."""
    rotation = cluster.root_ca.rotation
    if rotation is None:
        return cluster
    cert = rotation.cert
    return replace(cluster, root_ca=RootCA(cert, rotation.key, new_token(cert), new_token(cert)))


def waiting_nodes(nodes: Iterable[Node], issuer: str) -> list[Node]:
    """Return the nodes that have no certificate from the root with the fingerprint `issuer`."""
    return [node for node in nodes if _issuer_held(node) != issuer]


def next_batch(waiting: Iterable[Node]) -> set[str]:
    """Return the ids of the nodes that renew next. Prefer ready nodes, and then nodes of the previous batch."""

    def order(node: Node) -> tuple[bool, bool, str]:
        return node.status.state is not NodeState.READY, not node.certificate_due, node.id

    return {node.id for node in sorted(waiting, key=order)[:BATCH]}


class RootRotator:
    def start(self, tx: Transaction, now: int) -> None:
        self._continue(tx)

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> None:
        if any(isinstance(event.object, Node | Cluster) for event in events):
            self._continue(tx)

    def _continue(self, tx: Transaction) -> None:
        cluster = tx.cluster
        if cluster is None or cluster.root_ca.rotation is None:
            return
        waiting = waiting_nodes(tx.nodes(), root_fingerprint(cluster.root_ca.rotation.cert))
        due = next_batch(waiting)
        for node in list(tx.nodes()):
            if node.certificate_due != (node.id in due):
                tx.update(replace(node, certificate_due=node.id in due))
        if not waiting:
            tx.update(finish_rotation(cluster))


def _issuer_held(node: Node) -> str:
    """Return the issuer that the node has reported. If the node has never connected, return `node.certificate_issuer`
    instead."""
    return node.certificate_issuer if node.description is None else node.description.certificate_issuer
