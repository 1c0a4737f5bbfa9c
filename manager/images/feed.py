"""Sends each node its orders about images, and stores what it reports about its copies."""

from functools import partial
from weakref import WeakKeyDictionary

from core.codec import encode
from core.docker.images import KEPT_BUILDS, MIN_AGE, images_of
from core.ids import IdSource
from core.model import Image, Task
from manager.dispatcher.feed import Feed, Session, Term
from manager.images.cache import is_cache_on, switches_cache
from manager.images.catalog import prune_images
from manager.images.downloads import Downloader, ImageDownloads
from manager.images.node_orders import ImageChanges, NodeImageOrders
from manager.images.orders import record_status
from manager.state.replicator import Replicator
from manager.state.store import Commit, Transaction
from manager.storage.feed import VolumeFeed
from proto import dispatcher_pb2 as pb
from proto import model_pb2


class ImageFeed(Feed):
    def __init__(
        self, term: Term, volumes: VolumeFeed, replicator: Replicator, ids: IdSource, downloader: Downloader | None
    ) -> None:
        super().__init__(term)
        self.receivers = {"images": self._receive}
        volumes.followers.append(self)  # the jobs of volumes pull images
        self._volumes = volumes
        self._downloads = ImageDownloads(term.store, replicator, term, ids, downloader, self._send_to_all)
        self._sent: WeakKeyDictionary[Session, NodeImageOrders] = WeakKeyDictionary()

    def close(self) -> None:
        self._downloads.close()

    def observe(self, commit: Commit) -> None:
        store, sessions = self.term.store, self.term.sessions
        for _, item, _ in commit.events:
            if isinstance(item, Task) and item.node_id in sessions and (images_of(item.spec) or is_cache_on(store)):
                sessions[item.node_id].send(self)
        if any(map(switches_cache, commit.events)):
            self._send_to_all()
        if (changes := ImageChanges(store, commit.events)).ids:
            for node_id, session in sessions.items():
                if self._sent[session].note(changes):
                    session.send(self, is_broadcast=node_id not in changes.holders)

    def open(self, session: Session, registration: pb.Register) -> None:
        self._sent[session] = NodeImageOrders(session.node_id)

    def next(self, session: Session) -> list[pb.DispatcherMessage]:
        orders = self._sent[session].next(self.term.store, self._volumes.sent.get(session), self._downloads.find)
        return [] if orders is None else [pb.DispatcherMessage(images=encode(orders))]

    def _send_to_all(self) -> None:
        for session in self.term.sessions.values():
            session.send(self, is_broadcast=True)

    def _receive(self, session: Session, message: model_pb2.NodeImages) -> None:
        for image, status in self._sent[session].receive(self.term.store, message):
            decide = partial(record_status, node_id=session.node_id, status=status)
            self.term.write(session, decide, encode(image).ByteSize())
        if self._sent[session].needs_space and self.term.store.find(Image, "node", session.node_id):
            self.term.write(session, self._free_space, 0)
        session.send(self)

    def _free_space(self, tx: Transaction) -> None:
        prune_images(tx, self.term.now(), MIN_AGE, KEPT_BUILDS, needs_space=True)
