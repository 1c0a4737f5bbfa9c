"""Concurrent requests are combined into log entries. Ids in test names refer to docs/internals/swarm-behaviour.md."""

import asyncio
import gc
from collections.abc import Callable
from dataclasses import replace

import pytest

from core.errors import AlreadyExists, NoQuorum, NotLeader, OutOfSequence, ResourceExhausted, UnknownOutcome
from core.model import (
    ContainerSpec,
    GenericResource,
    LogDriver,
    NetworkAddress,
    Node,
    Service,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskStatus,
)
from manager.state.replicator import Replicator
from manager.state.store import Store, Transaction
from raft import Leadership
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import LoneConsensus


class Log(LoneConsensus):
    """A log that can block or refuse proposals, or apply them after reporting an unknown outcome."""

    def __init__(self, store: Store) -> None:
        super().__init__(store)
        self.entries: list[int] = []
        self.open = asyncio.Event()
        self.open.set()
        self.limit = 1 << 20
        self.refusal: Exception | None = None
        self.late: list[tuple[bytes, bytes]] = []

    async def propose(self, command: bytes, request_id: bytes) -> int:
        self.entries.append(len(command))
        await self.open.wait()
        if len(command) > self.limit:
            raise ResourceExhausted("the command is too large")
        if isinstance(self.refusal, UnknownOutcome):
            self.late.append((command, request_id))
        if self.refusal is not None:
            refusal, self.refusal = self.refusal, None
            raise refusal
        for late in self.late:
            await super().propose(*late)
        self.late.clear()
        return await super().propose(command, request_id)


@pytest.fixture
def store() -> Store:
    return Store()


@pytest.fixture
async def log(store: Store) -> Log:
    return Log(store)


@pytest.fixture
async def replicator(store: Store, log: Log) -> Replicator:
    return Replicator(store, log, ManualClock())


def create(node_id: str) -> Callable[[Transaction], str]:
    def decide(tx: Transaction) -> str:
        tx.create(Node(id=node_id))
        return node_id

    return decide


def big_service(name: str, size: int) -> Service:
    return Service(id=name, spec=ServiceSpec(name, task=TaskSpec(container=ContainerSpec(env=("x" * size,)))))


async def test_update_returns_after_its_change_is_applied(store: Store, replicator: Replicator) -> None:
    assert await replicator.update(create("n1")) == "n1"
    assert store.node("n1") is not None


async def test_requests_during_a_proposal_share_the_next_entry(store: Store, log: Log, replicator: Replicator) -> None:
    log.open.clear()
    first = asyncio.create_task(replicator.update(create("n0")))
    await asyncio.sleep(0)
    others = [asyncio.create_task(replicator.update(create(f"n{number}"))) for number in range(1, 20)]
    await asyncio.sleep(0)
    log.open.set()
    await asyncio.gather(first, *others)
    assert len(log.entries) == 2
    assert len(list(store.nodes())) == 20


async def test_request_sees_the_writes_of_earlier_requests(replicator: Replicator) -> None:
    seen = await asyncio.gather(
        *(replicator.update(lambda tx: tx.create(Node(id=f"n{tx.mark}")) or len(list(tx.nodes()))) for _ in range(3))
    )
    assert sorted(seen) == [1, 2, 3]


async def test_RFT_09_second_update_of_the_same_version_is_refused(store: Store, replicator: Replicator) -> None:
    await replicator.update(create("n1"))
    read = store.node("n1")
    assert read is not None
    outcomes = await asyncio.gather(
        *(replicator.update(lambda tx: tx.update(replace(read, role=read.role))) for _ in range(2)),
        return_exceptions=True,
    )
    assert [type(outcome) for outcome in outcomes] == [type(None), OutOfSequence]


async def test_RFT_09_failed_request_does_not_affect_others(store: Store, replicator: Replicator) -> None:
    def fails(tx: Transaction) -> None:
        tx.create(Node(id="half"))
        raise AlreadyExists("no")

    outcomes = await asyncio.gather(
        replicator.update(create("n1")),
        replicator.update(fails),
        replicator.update(create("n2")),
        return_exceptions=True,
    )
    assert [outcomes[0], outcomes[2]] == ["n1", "n2"]
    assert isinstance(outcomes[1], AlreadyExists)
    assert [node.id for node in store.nodes()] == ["n1", "n2"]


async def test_request_without_changes_proposes_nothing(log: Log, replicator: Replicator) -> None:
    assert await replicator.update(lambda tx: 7) == 7
    assert not log.entries


async def test_all_requests_of_a_refused_entry_fail(store: Store, log: Log, replicator: Replicator) -> None:
    log.refusal = NoQuorum(1, 3)
    outcomes = await asyncio.gather(
        replicator.update(create("n1")), replicator.update(create("n2")), return_exceptions=True
    )
    assert all(isinstance(outcome, NoQuorum) for outcome in outcomes)
    assert not list(store.nodes())
    assert await replicator.update(create("n1")) == "n1"


async def test_follower_refuses_requests(log: Log, replicator: Replicator) -> None:
    log.leadership = Leadership(term=2, leader_id="two", leader_addr="two:2377")
    with pytest.raises(NotLeader, match="two:2377"):
        await replicator.update(create("n1"))


async def test_request_after_an_unknown_outcome_waits_until_the_outcome_is_known(
    store: Store, log: Log, replicator: Replicator
) -> None:
    log.refusal = UnknownOutcome()
    with pytest.raises(UnknownOutcome):
        await replicator.update(create("n1"))
    assert store.node("n1") is None, "the entry is applied later"
    with pytest.raises(AlreadyExists):
        await replicator.update(create("n1"))


async def test_RFT_10_many_requests_are_split_into_entries(store: Store, log: Log, replicator: Replicator) -> None:
    services = [big_service(f"s{number}", 60_000) for number in range(40)]
    await asyncio.gather(*(replicator.update(lambda tx, item=item: tx.create(item)) for item in services))
    assert len(list(store.services())) == 40
    assert max(log.entries) < 600_000
    assert len(log.entries) < 40


async def test_large_request_gets_its_own_entry(store: Store, log: Log, replicator: Replicator) -> None:
    runs = []

    def large(tx: Transaction) -> None:
        runs.append(len(list(tx.nodes())))
        tx.create(big_service("large", 400_000))

    await asyncio.gather(replicator.update(create("n1")), replicator.update(large), replicator.update(create("n2")))
    assert runs == [1, 2], "the request runs again on the newest state"
    assert len(log.entries) == 2
    assert store.service("large") is not None


async def test_too_large_request_fails(replicator: Replicator) -> None:
    with pytest.raises(ResourceExhausted):
        await replicator.update(lambda tx: tx.create(big_service("huge", 2_000_000)))
    assert await replicator.update(create("n1")) == "n1"


async def test_too_large_request_does_not_affect_others(store: Store, log: Log, replicator: Replicator) -> None:
    log.limit = 5_000
    results = await asyncio.gather(
        replicator.update(create("n1")),
        replicator.update(lambda tx: tx.create(big_service("huge", 10_000))),
        replicator.update(create("n2")),
        return_exceptions=True,
    )
    assert [type(result) for result in results] == [str, ResourceExhausted, str]
    assert [node.id for node in store.nodes()] == ["n1", "n2"]


@pytest.mark.parametrize(
    "task",
    [
        Task(status=TaskStatus(err="ж" * 200_000)),
        Task(addresses=(NetworkAddress("n" * 25, "10.0.0.2/24"),) * 9_000),
        Task(generic=(GenericResource("gpu", "GPU-0"),) * 25_000),
        Task(log_driver=LogDriver("json-file", {"labels": "x" * 400_000})),
    ],
    ids=["characters of several bytes", "addresses", "generic resources", "log driver"],
)
async def test_tasks_with_large_fields_get_separate_entries(log: Log, replicator: Replicator, task: Task) -> None:
    def report(number: int) -> Callable[[Transaction], None]:
        return lambda tx: tx.create(replace(task, id=f"t{number}"))

    await asyncio.gather(*(replicator.update(report(number)) for number in range(3)))
    assert len(log.entries) == 3
    assert max(log.entries) < 512 << 10


async def test_request_that_runs_last_sees_all_other_writes_of_its_entry(
    store: Store, log: Log, replicator: Replicator
) -> None:
    seen = await asyncio.gather(
        replicator.update(lambda tx: sorted(node.id for node in tx.nodes()), last=True),
        replicator.update(create("n1")),
        replicator.update(create("n2")),
    )
    assert seen[0] == ["n1", "n2"]
    assert len(log.entries) == 1


async def test_cancelled_request_does_not_affect_others(store: Store, log: Log, replicator: Replicator) -> None:
    log.open.clear()
    first = asyncio.create_task(replicator.update(create("n1")))
    second = asyncio.create_task(replicator.update(create("n2")))
    await asyncio.sleep(0)
    first.cancel()
    log.open.set()
    assert await second == "n2"
    assert [node.id for node in store.nodes()] == ["n1", "n2"]


async def test_cancelled_request_leaves_no_unhandled_error(log: Log, replicator: Replicator) -> None:
    unhandled: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: unhandled.append(context))
    log.open.clear()
    log.refusal = NoQuorum(1, 3)
    first, second = (asyncio.create_task(replicator.update(create(name))) for name in ("n1", "n2"))
    await asyncio.sleep(0)
    first.cancel()
    await asyncio.wait([first])
    log.open.set()
    await asyncio.wait([second])
    assert isinstance(second.exception(), NoQuorum)
    del first, second
    log.refusal = None
    gc.collect()
    assert unhandled == []
