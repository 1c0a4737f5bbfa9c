"""Tests how the leader runs its controllers in turns, and replaces them after a failure."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import count, pairwise

import pytest

from core.clock import SECOND
from core.errors import NoQuorum
from core.model import Node
from manager.server import leader
from manager.server.leader import LeaderLoop
from manager.state.controller_runner import ControllerRunner
from manager.state.replicator import Replicator
from manager.state.store import Event, EventKind, Store, Transaction
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import LoneConsensus

Act = Callable[[Transaction, Sequence[Event], int], int | None]


class FakeController:
    """A controller that calls the test's functions and records its events."""

    def __init__(self, act: Act | None = None, start: Act | None = None) -> None:
        self.seen: list[str] = []
        self.starts = 0
        self._act, self._start = act, start

    def start(self, tx: Transaction, now: int) -> int | None:
        self.starts += 1
        return self._start(tx, (), now) if self._start else None

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        self.seen += [f"{event.kind.name} {event.object.id}" for event in events]
        return self._act(tx, events, now) if self._act else None


def create_echo(tx: Transaction, events: Sequence[Event], now: int) -> int | None:
    """Create a second node for each node that was created."""
    for event in events:
        if event.kind is EventKind.CREATE and "-" not in event.object.id:
            tx.create(Node(id=f"{event.object.id}-echo"))
    return None


def take(runner: ControllerRunner, tx: Transaction, *node_ids: str, now: int = 0) -> int | None:
    mark = tx.mark
    for node_id in node_ids:
        tx.create(Node(id=node_id))
    return runner.run_turn(tx, tx.events_since(mark), now)


def started(*controllers: FakeController) -> tuple[ControllerRunner, Transaction]:
    runner, tx = ControllerRunner(controllers), Store().transaction()
    while not runner.started:
        take(runner, tx)
    return runner, tx


def test_one_controller_starts_in_each_turn() -> None:
    controllers = [FakeController(), FakeController()]
    runner, tx = ControllerRunner(controllers), Store().transaction()
    assert take(runner, tx, now=5) == 5, "the next turn must be due at once"
    assert [controller.starts for controller in controllers] == [1, 0]
    assert take(runner, tx, now=5) is None
    assert runner.started


def test_controller_receives_each_write_of_other_controllers_once() -> None:
    before, echo, after = FakeController(), FakeController(create_echo), FakeController()
    runner, tx = started(before, echo, after)
    take(runner, tx, "a")
    take(runner, tx, "b")
    everything = ["CREATE a", "CREATE a-echo", "CREATE b", "CREATE b-echo"]
    assert before.seen == everything
    assert after.seen == everything
    assert echo.seen == ["CREATE a", "CREATE b"]


def test_large_turn_is_continued_in_the_next_turn() -> None:
    serial = count()

    def flood(tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for _ in range(300):
            tx.create(Node(id=f"flood-{next(serial)}"))
        return now if next(serial) < 3_000 else None

    reader = FakeController()
    runner, tx = started(reader, FakeController(flood, start=lambda tx, events, now: now))
    wanted, writes = take(runner, tx, now=1), [tx.mark]
    while wanted is not None:
        wanted = take(runner, tx, now=1)
        writes.append(tx.mark)
    assert max(second - first for first, second in pairwise(writes)) <= 1_300
    assert reader.seen == [f"CREATE {node.id}" for node in tx.nodes()]


def test_controller_runs_at_its_requested_time() -> None:
    sleeper = FakeController(lambda tx, events, now: now + 10, start=lambda tx, events, now: 100)
    idle = FakeController()
    runner, tx = started(sleeper, idle)
    assert take(runner, tx, now=99) == 100
    assert take(runner, tx, now=100) == 110


class Leader:
    def __init__(self, *controllers: FakeController) -> None:
        self.clock = ManualClock()
        self.store = Store()
        self.consensus = LoneConsensus(self.store)
        self.replicator = Replicator(self.store, self.consensus, self.clock)
        self.controller_starts = 0
        self.controllers = controllers
        self.loop = LeaderLoop(self.store, self.replicator, self.clock, self._make)

    def _make(self) -> Sequence[FakeController]:
        self.controller_starts += 1
        return self.controllers

    async def create(self, node_id: str) -> None:
        await self.replicator.update(lambda tx: tx.create(Node(id=node_id)))

    async def until(self, condition: Callable[[], object]) -> None:
        async with asyncio.timeout(30):
            while not condition():  # noqa: ASYNC110 - there is no event to wait for
                await asyncio.sleep(0.001)


@pytest.fixture(autouse=True)
def _short_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leader, "_SHORTEST_PAUSE", 0.001)


async def test_loop_processes_every_change_exactly_once() -> None:
    reader, echo = FakeController(), FakeController(create_echo)
    running_leader = Leader(reader, echo)
    running = asyncio.create_task(running_leader.loop.run())
    names = [f"n{number}" for number in range(50)]
    await running_leader.until(lambda: echo.starts)
    await asyncio.gather(*(running_leader.create(name) for name in names))
    await running_leader.until(lambda: len(list(running_leader.store.nodes())) == 100)
    await running_leader.until(lambda: len(reader.seen) == 100)
    running.cancel()
    assert sorted(echo.seen) == sorted(f"CREATE {name}" for name in names)
    assert len(set(reader.seen)) == 100


async def test_controllers_are_replaced_after_a_failed_proposal() -> None:
    echo = FakeController(create_echo)
    running_leader = Leader(echo)
    refusals = [NoQuorum(1, 3)]
    propose = running_leader.consensus.propose

    async def fail_once(command: bytes, request_id: bytes) -> int:
        if running_leader.store.node("n1") is not None and refusals:
            raise refusals.pop()
        return await propose(command, request_id)

    running_leader.consensus.propose = fail_once  # type: ignore[method-assign]
    running = asyncio.create_task(running_leader.loop.run())
    await running_leader.until(lambda: echo.starts)
    await running_leader.create("n1")
    await running_leader.until(lambda: running_leader.controller_starts == 2)
    running.cancel()
    assert running_leader.store.node("n1-echo") is None, "the failed turn must have no effect"


async def test_controllers_are_replaced_after_an_exception() -> None:
    def fail(tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        tx.create(Node(id="half"))
        raise KeyError("a defect")

    running_leader = Leader(FakeController(create_echo), FakeController(fail))
    running = asyncio.create_task(running_leader.loop.run())
    await running_leader.until(lambda: running_leader.controllers[1].starts)
    await running_leader.create("n1")
    await running_leader.until(lambda: running_leader.controller_starts == 2)
    running.cancel()
    assert [node.id for node in running_leader.store.nodes()] == ["n1"]


async def test_loop_wakes_at_a_controllers_requested_time() -> None:
    woken = asyncio.Event()

    def wake(tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        woken.set()
        return None

    running_leader = Leader(FakeController(wake, start=lambda tx, events, now: now + SECOND // 100))
    running = asyncio.create_task(running_leader.loop.run())
    await running_leader.until(lambda: running_leader.controllers[0].starts)
    assert not woken.is_set()
    running_leader.clock.advance(SECOND)
    async with asyncio.timeout(30):
        await woken.wait()
    running.cancel()


async def test_controllers_are_replaced_after_a_snapshot_is_restored() -> None:
    running_leader = Leader(FakeController())
    running = asyncio.create_task(running_leader.loop.run())
    await running_leader.create("n1")
    running_leader.store.restore(7, running_leader.store.freeze()())
    await running_leader.until(lambda: running_leader.controller_starts == 2)
    running.cancel()


async def test_controller_receives_an_update_that_directly_follows_a_creation() -> None:
    reader = FakeController()
    running_leader = Leader(reader)
    running = asyncio.create_task(running_leader.loop.run())
    await running_leader.until(lambda: reader.starts)
    await running_leader.create("n1")
    node = running_leader.store.node("n1")
    assert node is not None
    await running_leader.replicator.update(lambda tx: tx.update(replace(node, role=node.role)))
    await running_leader.until(lambda: len(reader.seen) == 2)
    running.cancel()
    assert reader.seen == ["CREATE n1", "UPDATE n1"]
