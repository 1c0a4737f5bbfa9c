"""A leader's feed for routers, with sessions that record what they get."""

from collections.abc import Callable

from core.codec import decode
from core.model import StoreObject
from core.model.router_messages import RouterAck, RouterChange, RouterState, RouteServer
from manager.dispatcher.feed import Feed
from manager.routing.feed import RouterFeed
from manager.state.store import Kind, Store, Transaction, encode_entry
from proto.dispatcher_pb2 import Register
from tests.support.fakes.clock import ManualClock
from tests.support.fakes.feeds import CountingSession, term_without_writes
from tests.support.memory.router_world import INGRESS, SHOP, put_all, routed_service, router_task, routing_node
from worker.feeds.router import RouterCopy

WEB = routed_service(SHOP)


class Session(CountingSession):
    def __init__(self, node_id: str, feed: RouterFeed) -> None:
        super().__init__(node_id)
        self.copy = RouterCopy()
        self.send(feed)
        feed.open(self, Register())


def new_feed(store: Store, sessions: dict[str, Session], release: Callable[[str], None]) -> RouterFeed:
    term = term_without_writes(store, ManualClock(), print, sessions, release)
    return RouterFeed(term, Feed(term), print)


class World:
    """A leader with the nodes n1 to n3. n1 has a router."""

    def __init__(self, *begin: StoreObject) -> None:
        self.store = Store()
        self.released: list[str] = []
        self._unwatch: Callable[[], None] = lambda: None
        self.put(INGRESS, *map(routing_node, ("n1", "n2", "n3")), router_task("n1"), *begin)
        self.lead()

    def lead(self) -> None:
        self._unwatch()
        self.sessions: dict[str, Session] = {}
        self.feed = new_feed(self.store, self.sessions, self.released.append)
        self.sessions |= {node.id: Session(node.id, self.feed) for node in self.store.nodes()}
        self._unwatch = self.store.watch(self.feed.observe)

    def write(self, decide: Callable[[Transaction], None]) -> None:
        tx = self.store.transaction()
        decide(tx)
        changes = tx.changes()
        tx.rollback()
        self.store.apply(self.store.index + 1, b"", encode_entry(changes, self.store.index + 1, self.store.spec))

    def put(self, *items: StoreObject) -> None:
        self.write(lambda tx: put_all(tx, *items))

    def delete(self, kind: Kind, item_id: str) -> None:
        self.write(lambda tx: tx.delete(kind, item_id))

    def changes(self, node_id: str = "n1") -> list[RouterChange]:
        """Return what the node's session sends, if the leader has woken it."""
        session = self.sessions[node_id]
        messages = self.feed.next(session) if session.wakes else []
        session.wakes = 0
        changes = [decode(RouterChange, message.router_change) for message in messages]
        for change in changes:
            session.copy.apply(change)
        return changes

    def state(self, node_id: str = "n1") -> RouterState:
        self.changes(node_id)
        return self.sessions[node_id].copy.state()

    def servers(self) -> tuple[RouteServer, ...]:
        return tuple(server for service in self.state().services for server in service.servers)

    def ack(self, node_id: str = "n1", *draining: str) -> None:
        self.feed.acked(node_id, RouterAck(self.state(node_id).version, draining=draining))
