"""Checks the nodes' reports about volumes, and finds the nodes whose orders may have changed."""

from collections.abc import Iterator
from dataclasses import replace

from core.codec import decode
from core.errors import InvalidArgument
from core.model import Cluster, HostPath, Node, NodeVolumes, Volume
from core.settings.paths import MAX_PATHS
from core.settings.volumes import is_name
from manager.queries.paths import data_of
from manager.state.store import Event, EventKind, View
from manager.state.store.kinds import STORED
from manager.storage.volumes.runs import MAX_SNAPSHOTS
from proto import model_pb2

MAX_REPORT = 400 << 10
"""In bytes. The node's object must fit into an entry of the Raft log."""
MAX_ERROR, MAX_PATH_ERROR = 500, 200
"""In characters."""
_nodes_of = STORED[Volume].indexes["node"]


def read_volumes(message: model_pb2.NodeVolumes) -> NodeVolumes:
    """Return the report with shortened errors, and cut to MAX_REPORT. Raises InvalidArgument."""
    for volume in message.volumes:
        volume.error = volume.error[:MAX_ERROR]
    for job in message.jobs:
        job.error = job.error[:MAX_ERROR]
        del job.snapshots[:-MAX_SNAPSHOTS]
    del message.paths[MAX_PATHS:]
    for path in message.paths:
        path.error = path.error[-MAX_PATH_ERROR:]
    # Volumes with a marker file come first, so the others are dropped first.
    while message.ByteSize() > MAX_REPORT and message.volumes and not message.volumes[-1].volume_id:
        del message.volumes[-1]
    if message.ByteSize() > MAX_REPORT:
        raise InvalidArgument(f"the report about the node's volumes is larger than {MAX_REPORT >> 10} KiB")
    report = decode(NodeVolumes, message)
    return replace(report, volumes=tuple(volume for volume in report.volumes if is_name(volume.name)))


def with_volumes(node: Node, report: NodeVolumes) -> Node:
    return replace(node, volumes=report)


def concerned_nodes(view: View, event: Event) -> Iterator[str]:
    """Yield the ids of the nodes whose orders the event may have changed."""
    item, old = event.object, event.old
    if isinstance(item, Volume):
        for volume in (item, old) if isinstance(old, Volume) else (item,):
            yield from _nodes_of(volume)
        yield from (node.id for node in view.find(Node, "volume", item.spec.name))
    elif isinstance(item, Node) and isinstance(old, Node):
        if (old.volumes, old.status.addr) != (item.volumes, item.status.addr):
            yield item.id
            for volume in view.find(Volume, "node", item.id):
                yield from _nodes_of(volume)
    elif isinstance(item, HostPath):
        is_update = event.kind is EventKind.UPDATE
        if not (is_update and isinstance(old, HostPath) and (old.since, data_of(old)) == (item.since, data_of(item))):
            yield from (node.id for node in view.nodes())
        else:
            yield from (old.node_id, item.node_id)
    elif isinstance(item, Cluster) and isinstance(old, Cluster) and item.level != old.level:
        yield from (node.id for node in view.nodes())
