"""Sends each node its orders about volumes and paths, and checks and stores its reports."""

from collections.abc import Iterator
from dataclasses import replace
from weakref import WeakKeyDictionary

from core.codec import decode, encode
from core.errors import InvalidArgument
from core.model import HostPath, Node, NodeVolumes, Task, Volume, VolumeOrders
from core.settings.paths import MAX_PATHS
from core.settings.retention import MAX_SNAPSHOTS
from core.settings.volumes import is_name
from manager.dispatcher.feed import Feed, Session, Term
from manager.rules.paths import data_of
from manager.state.store import Commit, Event, EventKind, View
from manager.state.store.kinds import STORED
from manager.storage.volumes.orders import orders_for
from proto import dispatcher_pb2 as pb
from proto import model_pb2

MAX_REPORT = 400 << 10
"""In bytes. The node's object must fit into an entry of the Raft log."""
MAX_ERROR, MAX_PATH_ERROR = 500, 200
"""In characters."""
_nodes_of = STORED[Volume].indexes["node"]


class VolumeFeed(Feed):
    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self.receivers = {"volumes": self._receive}
        self.sent: WeakKeyDictionary[Session, VolumeOrders] = WeakKeyDictionary()

    def observe(self, commit: Commit) -> None:
        for event in commit.events:
            for node_id in () if isinstance(event.object, Task) else concerned_nodes(self.term.store, event):
                if node_id in self.term.sessions:
                    self.term.sessions[node_id].send(self)

    def next(self, session: Session) -> list[pb.DispatcherMessage]:
        store = self.term.store
        node = store.node(session.node_id)
        if node is None:
            return []
        orders = orders_for(store, node.id)
        if orders == self.sent.get(session):
            return []
        self.sent[session] = orders
        return [pb.DispatcherMessage(volumes=encode(orders))]

    def _receive(self, session: Session, message: model_pb2.NodeVolumes) -> None:
        report = read_volumes(message)
        self.term.update_node(session.node_id, "volumes", lambda _, node: replace(node, volumes=report))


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
