"""In a large cluster, new sessions start in batches."""

import asyncio
from types import SimpleNamespace

import pytest

from benchmarks import fleet
from core.model import Node
from manager.dispatcher.admission import SessionAdmission
from manager.distribution.change_log import LARGE_CLUSTER
from proto import dispatcher_pb2 as pb
from proto.dispatcher_pb2_grpc import DispatcherStub
from tests.support.clock import ManualClock
from tests.support.one_manager import OneManager
from tests.support.ports import free_port

FAKE_CHANNEL = SimpleNamespace(**dict.fromkeys(("stream_stream", "stream_unary"), lambda method, **_: method))
"""Each method of a stub on this channel is only the method's gRPC name."""
METHODS = DispatcherStub(FAKE_CHANNEL)


async def admission_with(nodes: int) -> SessionAdmission:
    manager = OneManager(ManualClock(1000))
    missing = nodes - manager.store.size()[0]
    await manager.replicator.update(lambda tx: [tx.create(Node(id=f"n{number}")) for number in range(missing)])
    return SessionAdmission(manager.store)


async def call(admission: SessionAdmission, method: str) -> asyncio.Task:
    """Start a call, and let it run until it waits or ends. Its result is the method's name."""

    async def handler_of(details):
        return details.method

    task = asyncio.create_task(admission.intercept_service(handler_of, SimpleNamespace(method=method)))
    await asyncio.sleep(0)
    return task


async def test_sessions_of_a_large_cluster_start_together(monkeypatch: pytest.MonkeyPatch) -> None:
    admission, timers = await admission_with(LARGE_CLUSTER), []
    monkeypatch.setattr(asyncio.get_running_loop(), "call_later", lambda _, callback: timers.append(callback))
    for _ in range(2):
        cancelled, *others = [await call(admission, METHODS.Session) for _ in range(4)]
        cancelled.cancel()
        await asyncio.sleep(0)
        assert not any(task.done() for task in others)
        timers.pop()()
        assert await asyncio.gather(*others) == [METHODS.Session] * 3
        assert not timers


async def test_session_starts_if_no_other_session_follows() -> None:
    task = await call(await admission_with(LARGE_CLUSTER), METHODS.Session)
    assert await task == METHODS.Session


@pytest.mark.parametrize(
    ("nodes", "method"),
    [(LARGE_CLUSTER - 1, METHODS.Session), (LARGE_CLUSTER, METHODS.PublishLogs)],
    ids=["small cluster", "other method"],
)
async def test_other_calls_do_not_wait(nodes: int, method: str) -> None:
    task = await call(await admission_with(nodes), method)
    assert task.result() == method


async def test_manager_answers_sessions_that_have_waited_for_their_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    admitted = []
    intercept = SessionAdmission.intercept_service

    async def record(self, continuation, details):
        admitted.append(details.method)
        return await intercept(self, continuation, details)

    monkeypatch.setattr(SessionAdmission, "intercept_service", record)
    monkeypatch.setattr(fleet, "PORT", free_port())
    async with (
        fleet.leader(LARGE_CLUSTER) as (_, authority, node_ids),
        authority.credentials(node_ids[0]).channel(f"127.0.0.1:{fleet.PORT}") as channel,
    ):
        session = DispatcherStub(channel).Session()
        await session.write(pb.AgentMessage(register=pb.Register()))
        assert (await session.read()).HasField("welcome")
    assert admitted == [METHODS.Session]
