"""Transactions that fill several log entries, or that run in a thread."""

import asyncio
import threading
from collections.abc import Callable
from dataclasses import replace
from random import Random

import pytest

from core.errors import NotFound, NotLeader, ResourceExhausted, UnknownOutcome
from core.model import Config, ConfigSpec, Node, NodeSpec, Release
from manager.state.replicator import Replicator
from manager.state.store import Store, Transaction
from raft import MAX_CHUNK, MAX_COMMAND
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import LoneConsensus

SPECS = Random(0).randbytes(3 * MAX_COMMAND)


class Managers(LoneConsensus):
    """A leader and a follower. The follower restarts from a snapshot after each entry."""

    def __init__(self) -> None:
        self.store, self.follower = Store(), Store()
        super().__init__(self.store)
        self.replicator = Replicator(self.store, self, ManualClock(1))
        self.after_entry: Callable[[], None] = lambda: None
        self.snapshot_size = 0

    async def propose(self, command: bytes, request_id: bytes) -> int:
        index = await super().propose(command, request_id)
        self.follower.apply(index, request_id, command)
        chunks = list(self.follower.freeze()())
        assert max(map(len, chunks)) <= MAX_CHUNK
        self.snapshot_size = sum(map(len, chunks))
        self.follower = Store()
        self.follower.restore(index, iter(chunks))
        self.after_entry()
        return index

    def begin_term(self) -> None:
        self.leadership = replace(self.leadership, term=self.leadership.term + 1)


def store_release(tx: Transaction) -> None:
    tx.create(Config("config", spec=ConfigSpec("shop_page", {}, b"page")))
    tx.create(Release("release", stack="shop", number=1, specs=SPECS, has_specs=True))


@pytest.mark.parametrize("in_thread", [False, True])
async def test_large_release_appears_with_its_other_objects_at_the_last_entry(in_thread: bool) -> None:
    managers, counts = Managers(), []
    managers.after_entry = lambda: counts.append(len([*managers.follower.all(Release), *managers.follower.configs()]))
    await managers.replicator.update(store_release, in_thread=in_thread)
    assert counts == [0, 0, 0, 0, 0, 0, 2]
    assert managers.follower.all(Release) == managers.store.all(Release)
    assert managers.follower.get(Release, "release").specs == SPECS


@pytest.mark.parametrize("is_repeated", [False, True])
@pytest.mark.parametrize("error", [NotLeader, UnknownOutcome])
async def test_interrupted_transaction_leaves_nothing_after_the_next_entry(error: type, is_repeated: bool) -> None:
    managers = Managers()

    def interrupt() -> None:
        if managers.store.index != 3:
            return
        managers.begin_term()
        if error is UnknownOutcome:
            raise UnknownOutcome("the leader has changed")

    managers.after_entry = interrupt
    with pytest.raises(error):
        await managers.replicator.update(store_release)
    assert (managers.store.index, managers.store.all(Release), managers.store.all(Config)) == (3, [], [])
    await managers.replicator.update(store_release if is_repeated else lambda tx: tx.create(Node("node")))
    assert [release.specs for release in managers.follower.all(Release)] == [SPECS] * is_repeated
    assert managers.snapshot_size < len(SPECS) * is_repeated + 1000


@pytest.mark.parametrize(
    "items",
    [
        [Config("config", spec=ConfigSpec("large", {}, SPECS))],
        [Node(name, spec=NodeSpec(labels={"text": "x" * (MAX_COMMAND // 2)})) for name in "abc"],
    ],
    ids=["one large object", "objects outside stacks"],
)
async def test_other_changes_must_fit_into_one_entry(items: list) -> None:
    managers = Managers()
    with pytest.raises(ResourceExhausted):
        await managers.replicator.update(lambda tx: [tx.create(item) for item in items])
    assert managers.store.index == 0


@pytest.mark.parametrize("has_new_term", [False, True])
async def test_nothing_else_is_written_while_a_thread_decides(has_new_term: bool) -> None:
    managers, has_begun, may_end = Managers(), threading.Event(), threading.Event()

    def decide(tx: Transaction) -> None:
        tx.create(Node("slow"))
        has_begun.set()
        may_end.wait(10)

    slow = asyncio.create_task(managers.replicator.update(decide, in_thread=True))
    await asyncio.to_thread(has_begun.wait, 10)
    later = asyncio.create_task(managers.replicator.update(lambda tx: tx.delete(Node, "slow")))
    await asyncio.sleep(0.01)
    assert (later.done(), managers.store.all(Node)) == (False, [])
    if has_new_term:
        managers.begin_term()
    may_end.set()
    results = await asyncio.gather(slow, later, return_exceptions=True)
    assert [type(result) for result in results] == ([NotLeader, NotFound] if has_new_term else [type(None)] * 2)
