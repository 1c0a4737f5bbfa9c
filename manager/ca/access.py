"""Access control: checks the role in a node's certificate, and the node's state in the store."""

from core.errors import PermissionDenied, Removed, Unavailable
from core.model import Role
from identity.model import NodeIdentity
from manager.state.store import View
from proto import access_pb2
from proto.access_pb2 import Access


def authorize(view: View, identity: NodeIdentity, access: Access.ValueType) -> None:
    """Raise PermissionDenied if the node `identity` may not call RPCs with the access option `access`.

    Raises Removed if the node was removed from the cluster. Raises Unavailable if the node is not in this manager's
    store yet.
    """
    if access not in (access_pb2.NODES, access_pb2.MANAGERS, access_pb2.MEMBERS, access_pb2.ANY_MANAGERS):
        raise PermissionDenied("no node may make this call")
    if access != access_pb2.NODES and identity.role is not Role.MANAGER:
        raise PermissionDenied(f"node {identity.node_id} is a worker; only managers may make this call")
    cluster = view.cluster
    if cluster is not None:
        if identity.cluster_id != cluster.id:
            raise PermissionDenied(f"node {identity.node_id} belongs to another cluster")
        if identity.node_id in cluster.removed_nodes and access != access_pb2.ANY_MANAGERS:
            raise Removed(identity.node_id)
    if access in (access_pb2.MEMBERS, access_pb2.ANY_MANAGERS):
        return
    node = view.node(identity.node_id)
    if node is None:
        raise Unavailable(
            f"this manager's state does not contain node {identity.node_id} yet; try again, or use another manager"
        )
    if access == access_pb2.MANAGERS and node.role is not Role.MANAGER:
        raise PermissionDenied(f"node {identity.node_id} is not a manager any more; only managers may make this call")
