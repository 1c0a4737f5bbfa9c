"""New sessions start in batches."""

import asyncio
from types import SimpleNamespace

import pytest

from benchmarks import fleet
from manager.dispatcher.admission import SessionAdmission
from proto import dispatcher_pb2 as pb
from proto.dispatcher_pb2_grpc import DispatcherStub
from tests.support.ports import free_port

FAKE_CHANNEL = SimpleNamespace(
    **dict.fromkeys(("stream_stream", "stream_unary", "unary_unary"), lambda method, **_: method)
)
"""Each method of a stub on this channel is only the method's gRPC name."""
METHODS = DispatcherStub(FAKE_CHANNEL)


async def call(admission: SessionAdmission, method: str) -> asyncio.Task:
    """Start a call, and let it run until it waits or ends. Its result is the method's name."""

    async def handler_of(details):
        return details.method

    task = asyncio.create_task(admission.intercept_service(handler_of, SimpleNamespace(method=method)))
    await asyncio.sleep(0)
    return task


async def test_first_session_starts_at_once_and_later_ones_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    admission, timers = SessionAdmission(), []
    monkeypatch.setattr(asyncio.get_running_loop(), "call_later", lambda _, callback: timers.append(callback))
    assert (await call(admission, METHODS.Session)).done()
    for _ in range(2):
        cancelled, *others = [await call(admission, METHODS.Session) for _ in range(4)]
        cancelled.cancel()
        await asyncio.sleep(0)
        assert not any(task.done() for task in others)
        timers.pop()()
        assert await asyncio.gather(*others) == [METHODS.Session] * 3
    timers.pop()()
    assert not timers
    assert (await call(admission, METHODS.Session)).done()


async def test_other_calls_do_not_wait() -> None:
    admission = SessionAdmission()
    await call(admission, METHODS.Session)
    assert (await call(admission, METHODS.PublishLogs)).done()


async def test_manager_passes_sessions_through_the_admission(monkeypatch: pytest.MonkeyPatch) -> None:
    admitted = []
    intercept = SessionAdmission.intercept_service

    async def record(self, continuation, details):
        admitted.append(details.method)
        return await intercept(self, continuation, details)

    monkeypatch.setattr(SessionAdmission, "intercept_service", record)
    monkeypatch.setattr(fleet, "PORT", free_port(2))
    async with (
        fleet.leader(1) as (_, authority, node_ids),
        authority.credentials(node_ids[0]).channel(f"127.0.0.1:{fleet.PORT}") as channel,
    ):
        session = DispatcherStub(channel).Session()
        await session.write(pb.AgentMessage(register=pb.Register()))
        assert (await session.read()).HasField("welcome")
    assert admitted == [METHODS.Session]
