"""The cluster's root certificate, join tokens, unlock key and removed nodes."""

from dataclasses import replace

from core.clock import SECOND
from core.ids import IdSource
from core.model import Cluster, ClusterSpec, Node, RootCA
from identity.root import create_root
from identity.tokens import new_token
from identity.unlock import new_unlock_key

_MARGIN = 7 * 24 * 3600 * SECOND
"""A worker stays in `removed_nodes` at least for this time after its certificate has expired."""
_FOREVER = 2**63 - 1

_MAX_REMEMBERED = 5_000
"""If `removed_nodes` contains this many nodes, it is pruned, and newly removed workers stay for a shorter time."""


def new_cluster(now: int, ids: IdSource, spec: ClusterSpec | None = None) -> Cluster:
    cert, key = create_root(now)
    root_ca = RootCA(cert=cert, key=key, worker_token=new_token(cert), manager_token=new_token(cert))
    return with_unlock_key(Cluster(id=ids(), spec=spec or ClusterSpec(), root_ca=root_ca))


def with_unlock_key(cluster: Cluster, *, rotate: bool = False) -> Cluster:
    """Add an unlock key if autolock is on, otherwise remove the key. `rotate` replaces an existing key."""
    if not cluster.spec.auto_lock:
        return replace(cluster, unlock_key=b"")
    if cluster.unlock_key and not rotate:
        return cluster
    return replace(cluster, unlock_key=new_unlock_key())


def rotate_tokens(cluster: Cluster, *, worker: bool, manager: bool) -> Cluster:
    """Nodes that joined with the old tokens are not affected."""
    old = cluster.root_ca
    tokens = replace(
        old,
        worker_token=new_token(old.cert) if worker else old.worker_token,
        manager_token=new_token(old.cert) if manager else old.manager_token,
    )
    return replace(cluster, root_ca=tokens)


def with_removed_node(cluster: Cluster, node: Node, now: int) -> Cluster:
    """Add `node` to the list of removed nodes.

    A node that has been a manager stays in the list forever: Raft's calls rely on the list alone, and a wrong clock
    must not shorten it. The list must fit into one Raft log entry, which has space for about 26,000 nodes. So workers
    leave a long list by the clock. This is safe, because managers refuse a removed worker even if the list does not
    contain it. Only the error is less precise.
    """
    remembered = dict(cluster.removed_nodes)
    if len(remembered) >= _MAX_REMEMBERED:
        remembered = {node_id: until for node_id, until in remembered.items() if until > now}
    if not node.never_manager:
        remembered[node.id] = _FOREVER
    elif len(remembered) >= _MAX_REMEMBERED:
        remembered[node.id] = now + _MARGIN
    else:
        remembered[node.id] = max(node.certificate_expires_at, now) + _MARGIN
    return replace(cluster, removed_nodes=frozendict(remembered))
