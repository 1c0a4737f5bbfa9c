"""How often the leader tells the agents' sessions about changes of the published ports."""

from collections.abc import Callable

from core.model import Node
from manager.dispatcher.feed import Feed
from manager.networks.port_feed import PortFeed
from manager.state.store import Store, encode_entry
from proto.dispatcher_pb2 import Register
from tests.support.fakes.clock import ManualClock
from tests.support.fakes.feeds import CountingSession, term_without_writes


class World:
    def __init__(self) -> None:
        self.store = Store()
        self.sessions = {name: CountingSession(name) for name in ("n1", "n2", "n3")}
        self.timers: list[tuple[float, Callable[[], None]]] = []
        term = term_without_writes(self.store, ManualClock(), self._call_later, self.sessions)
        feed = PortFeed(term, Feed(term), Feed(term))
        self.store.watch(feed.observe)
        for session in self.sessions.values():
            feed.open(session, Register())

    def change(self) -> None:
        tx = self.store.transaction()
        tx.create(Node(id=f"node {self.store.index}"))
        changes = tx.changes()
        tx.rollback()
        self.store.apply(self.store.index + 1, b"", encode_entry(changes, 0, self.store.spec))

    def fire(self) -> float:
        """Run the only timer, and return its delay."""
        ((delay, act),), self.timers = self.timers, []
        act()
        return delay

    def received(self) -> set[int]:
        return {session.broadcasts for session in self.sessions.values()}

    def _call_later(self, seconds: float, act: Callable[[], None]) -> object:
        self.timers.append((seconds, act))
        return act


def test_change_is_sent_to_every_session_without_delay() -> None:
    world = World()
    world.change()
    assert (world.fire(), world.received()) == (0, {1})
    world.fire()
    assert (world.received(), world.timers) == ({1}, [])
    world.change()
    assert (world.fire(), world.received()) == (0, {2})


def test_changes_wait_during_the_pause_after_a_broadcast() -> None:
    world = World()
    world.change()
    world.fire()
    for _ in range(5):
        world.change()
    assert world.received() == {1}
    assert world.fire() > 0
    assert world.received() == {2}
