"""How often the leader tells the agents' sessions about changes of the published ports."""

import asyncio

import pytest

from core.model import Node
from manager.networks import port_feed
from manager.networks.ingress_state import IngressTable, NodePorts
from manager.networks.port_feed import IngressBroadcast
from manager.state.store import Store


class Session:
    def __init__(self) -> None:
        self.received = 0
        self.ports = NodePorts()

    def send_ports(self) -> None:
        self.received += 1


class World:
    def __init__(self, sessions: int = 1) -> None:
        self.tx = Store().transaction()
        self.table = IngressTable(self.tx, 1)
        self.sessions = {f"n{number}": Session() for number in range(sessions)}
        self.broadcast = IngressBroadcast(self.table, self.sessions)

    def change(self) -> None:
        mark = self.tx.mark
        self.tx.create(Node(id=f"node {mark}"))
        assert self.table.observe(self.tx, self.tx.events_since(mark), self.table.version + 1).is_new
        self.broadcast.changed()

    def received(self) -> set[int]:
        return {session.received for session in self.sessions.values()}

    async def turns(self, count: int) -> None:
        for _ in range(count):
            await asyncio.sleep(0)


async def test_change_is_sent_to_every_session_without_delay() -> None:
    world = World(sessions=3)
    running = asyncio.create_task(world.broadcast.run())
    await world.turns(1)
    world.change()
    await world.turns(10)
    assert world.received() == {1}
    running.cancel()


async def test_changes_wait_during_the_pause_after_a_broadcast(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port_feed, "_BYTES_PER_SECOND", 1)
    world = World()
    running = asyncio.create_task(world.broadcast.run())
    await world.turns(1)
    world.change()
    await world.turns(5)
    for _ in range(5):
        world.change()
        await world.turns(5)
    assert world.received() == {1}, "the broadcast pauses"
    running.cancel()


def test_node_with_an_older_version_of_pyswarm_receives_each_whole_state_once() -> None:
    world = World()
    ports = NodePorts()
    sent = []
    for changes in (0, 0, 2, 0):
        for _ in range(changes):
            world.change()
        message = ports.next(world.table, ())
        sent.append(message and message.ingress.version)
    assert sent == [1, None, 3, None]
