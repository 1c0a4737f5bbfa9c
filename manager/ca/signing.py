"""Admits nodes and issues their certificates.

A node joins in a transaction that reads the current join tokens. So a replaced token is refused at once.
"""

from dataclasses import dataclass, replace

from core.clock import SECOND
from core.errors import LEAVE_DELETES, InvalidArgument, NotFound, PermissionDenied, Removed, Unavailable
from core.model import Availability, Cluster, Node, NodeSpec, NodeState, Role
from identity.certificates import issuing_root, load_certificate, load_certificates, read_leaf, root_fingerprint
from identity.keys import is_request_signed
from identity.model import NodeIdentity
from identity.root import issue, root_digest
from identity.tokens import parse_token, same_token
from manager.ca.rotation import signing
from manager.state.store import Transaction, View

MIN_LIFETIME = 3600 * SECOND
"""The minimum lifetime of a node's certificate, in nanoseconds."""
_REISSUE_LIFETIME = 24 * 3600 * SECOND
"""The lifetime of a certificate from `reissue`, in nanoseconds. It is short, because the store has no record of it."""


@dataclass(frozen=True, slots=True)
class Issued:
    node_id: str
    role: Role
    cluster_id: str
    certificate: bytes
    """The node's certificate (PEM), followed by the cross-signed root during a rotation."""
    root: bytes
    """The trusted roots (PEM)."""


def first_manager(
    cluster: Cluster, node_id: str, csr: bytes, availability: Availability, now: int
) -> tuple[Node, Issued]:
    """Return the first manager of the new `cluster`, and its certificate."""
    return _certified(cluster, _new_node(node_id, Role.MANAGER, availability), csr, now)


def admit(tx: Transaction, token: str, csr: bytes, availability: Availability, node_id: str, now: int) -> Issued:
    """Create the node `node_id` with the role of the join token, and return its certificate.

    Raises InvalidArgument for a malformed token or CSR, and PermissionDenied if the token was replaced or belongs to
    another cluster.
    """
    cluster = _cluster(tx)
    role = role_of_token(cluster, token)
    node, issued = _certified(cluster, _new_node(node_id, role, availability), csr, now)
    tx.create(replace(node, needs_first_handshake=bool(cluster.spec.encrypt_networks)))
    return issued


def renew(tx: Transaction, node_id: str, csr: bytes, now: int) -> Issued:
    """Renew a node's certificate with its present role, not with the role in its spec.

    A demoted manager keeps its present role until it has left the Raft group. Raises NotFound if the node was removed.
    """
    cluster, node = _cluster(tx), tx.node(node_id)
    if node is None:
        raise NotFound(f"node {node_id} not found")
    renewed, issued = _certified(cluster, node, csr, now)
    tx.update(renewed)
    return issued


def replace_invalid(tx: Transaction, certificate: bytes, csr: bytes, signature: bytes, token: str, now: int) -> Issued:
    """Renew the certificate of a node that cannot use mutual TLS, because `certificate` is outside its validity.

    `signature` proves that the caller has the certificate's key. Raises Removed for a removed node, PermissionDenied
    for other refusals, and InvalidArgument for malformed values.
    """
    cluster = _cluster(tx)
    leaf = load_certificate(certificate)
    # Only a root's own signature counts. With a chain, a node's certificate could pose as an intermediate.
    is_ours = issuing_root(leaf, load_certificates(signing(cluster.root_ca).trusted)) is not None
    if not is_ours or not is_request_signed(leaf, csr, signature):
        raise PermissionDenied(
            "this node's certificate is not from the cluster's present root: run `pyswarm leave --force` on the node, "
            f"and join again. {LEAVE_DELETES}"
        )
    held = read_leaf(certificate)
    node = tx.node(held.identity.node_id)
    if node is None or node.id in cluster.removed_nodes or held.identity.cluster_id != cluster.id:
        raise Removed(held.identity.node_id)
    if held.expires_at <= now:
        _check_may_return(cluster, node, token, now)
    return renew(tx, node.id, csr, now)


def _check_may_return(cluster: Cluster, node: Node, token: str, now: int) -> None:
    """Raise PermissionDenied unless the holder of an expired certificate may continue as `node`.

    The key of such a certificate may come from a discarded disk or an old copy of the node.
    """
    token_role = role_of_token(cluster, token) if token else None
    if token_role not in (node.role, Role.MANAGER):
        raise PermissionDenied(
            "the node's certificate has expired, so it needs a token: to print it, run "
            f"`pyswarm join-token {node.role.name.lower()}` on a manager"
        )
    if node.status.state is NodeState.READY and node.certificate_expires_at > now:
        raise PermissionDenied(
            f"node {node.id} is connected with a newer certificate: if this machine is a copy of it, run "
            "`pyswarm leave` here; if not, try again when `pyswarm node ls` shows the node as down"
        )


def reissue(view: View, node_id: str, csr: bytes, now: int, expires_at: int = 0) -> Issued:
    """Return a certificate for this manager itself. The store does not change.

    `renew` needs a leader, but managers with invalid certificates cannot elect a leader. So each manager issues its own
    certificate. It is valid for one day, but at least until `expires_at`, the end of the present one: if the clock is
    behind, that one still works. Raises NotFound or PermissionDenied if this node is not a manager in the store.
    """
    cluster, node = _cluster(view), view.node(node_id)
    if node is None:
        raise NotFound(f"node {node_id} not found")
    if node.role is not Role.MANAGER:
        raise PermissionDenied(f"node {node_id} is not a manager any more")
    return _issue(cluster, node, csr, now, max(_REISSUE_LIFETIME, expires_at - now))


def role_of_token(cluster: Cluster, text: str) -> Role:
    """Return the role of a join token.

    Raises InvalidArgument if the token is malformed, and PermissionDenied if the token is wrong.
    """
    token = parse_token(text)
    if token.digest != root_digest(cluster.root_ca.cert):
        raise PermissionDenied(
            "the join token is for another cluster; to print the right one, run `pyswarm join-token worker` (or "
            "manager) on a manager of the cluster that this node is to join"
        )
    for role, expected in (
        (Role.WORKER, cluster.root_ca.worker_token),
        (Role.MANAGER, cluster.root_ca.manager_token),
    ):
        if same_token(text, expected):
            return role
    raise PermissionDenied(
        "the join token is not valid: it was rotated or mistyped; to print the present one, run "
        "`pyswarm join-token worker` (or manager) on a manager"
    )


def parse_availability(number: int) -> Availability:
    try:
        return Availability(number)
    except ValueError:
        raise InvalidArgument(f"unknown availability {number}") from None


def _certified(cluster: Cluster, node: Node, csr: bytes, now: int) -> tuple[Node, Issued]:
    issued = _issue(cluster, node, csr, now, max(cluster.spec.node_cert_expiry, MIN_LIFETIME))
    certified = replace(
        node,
        certificate_expires_at=max(node.certificate_expires_at, read_leaf(issued.certificate).expires_at),
        certificate_issuer=root_fingerprint(signing(cluster.root_ca).cert),
        never_manager=node.never_manager and node.role is Role.WORKER,
    )
    return certified, issued


def _issue(cluster: Cluster, node: Node, csr: bytes, now: int, lifetime: int) -> Issued:
    root = signing(cluster.root_ca)
    identity = NodeIdentity(node.id, node.role, cluster.id)
    certificate = issue(root.cert, root.key, csr, identity, now, lifetime)
    return Issued(node.id, node.role, cluster.id, certificate + root.cross_signed, root.trusted)


def _new_node(node_id: str, role: Role, availability: Availability) -> Node:
    spec = NodeSpec(role=role, availability=availability)
    return Node(id=node_id, role=role, spec=spec, never_manager=role is Role.WORKER)


def _cluster(view: View) -> Cluster:
    if view.cluster is None:
        raise Unavailable("this manager has not received the cluster's state yet; try again")
    return view.cluster
