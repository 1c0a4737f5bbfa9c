"""Changes that nodes report about themselves are combined into few writes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from core.errors import NotLeader, Unavailable
from core.model import Node, NodeDescription, NodeVolumes
from manager.dispatcher import nodes
from manager.dispatcher.writes import OBJECT_SIZE, Decide, NodeWriter, WriteQueue
from proto import dispatcher_pb2 as pb
from tests.support.fakes.clock import ManualClock
from tests.support.memory.leading import leading
from tests.support.memory.one_manager import OneManager
from tests.support.waiting import eventually


class Counted(WriteQueue):
    count = 0

    def submit(self, decide: Decide, size: int = OBJECT_SIZE, *, urgent: bool = False) -> asyncio.Future[None]:
        self.count += 1
        return super().submit(decide, size, urgent=urgent)


class World(OneManager):
    def __init__(self) -> None:
        super().__init__(ManualClock(1000))
        self.writes = Counted(self.replicator)
        self.writer = NodeWriter(self.store, self.writes)

    def report(self, issuer: str) -> None:
        self.writer.update("n1", "certificate", lambda _, node: nodes.with_certificate(node, issuer, "r"))

    def has_stored(self, issuer: str) -> bool:
        node = self.store.node("n1")
        return node is not None and node.description is not None and node.description.certificate_issuer == issuer


@asynccontextmanager
async def world_with_node() -> AsyncIterator[World]:
    world = World()
    described = NodeDescription(hostname="host", certificate_issuer="first", trust_root="r")
    await world.change(lambda tx: tx.create(Node(id="n1", description=described)))
    running = asyncio.create_task(world.writes.run())
    try:
        yield world
    finally:
        running.cancel()
        await asyncio.wait([running])


async def test_changes_reported_during_a_write_are_combined() -> None:
    async with world_with_node() as world:
        for number in range(100):
            world.report(f"issuer {number}")
        assert world.writes.count == 1
        await eventually("the newest change is stored", lambda: world.has_stored("issuer 99"))
        assert world.writes.count == 2


async def test_change_with_another_topic_does_not_replace_a_waiting_one() -> None:
    async with world_with_node() as world:
        world.report("second")
        world.report("third")
        world.writer.update("n1", "volumes", lambda _, node: replace(node, volumes=NodeVolumes()))
        await eventually("both are stored", lambda: world.has_stored("third") and world.node("n1").volumes)


async def test_unchanged_node_is_not_written() -> None:
    async with world_with_node() as world:
        world.report("first")
        assert world.writes.count == 0
        world.report("second")
        world.report("first")
        await eventually(
            "the first issuer is stored again", lambda: world.writes.count == 2 and world.has_stored("first")
        )


async def test_write_succeeds_after_a_failed_write(monkeypatch: pytest.MonkeyPatch) -> None:
    async with world_with_node() as world:
        propose = world.consensus.propose

        async def refuse_once(command: bytes, request_id: bytes) -> int:
            monkeypatch.setattr(world.consensus, "propose", propose)
            raise NotLeader

        monkeypatch.setattr(world.consensus, "propose", refuse_once)
        world.report("lost")
        world.report("second")
        await eventually("the second change is stored", lambda: world.has_stored("second"))
        assert world.writes.count == 2


async def test_repeated_certificate_message_is_not_written(monkeypatch: pytest.MonkeyPatch) -> None:
    submitted: list[Decide] = []
    submit = WriteQueue.submit

    def counted(queue: WriteQueue, decide: Decide, size: int, urgent: bool) -> asyncio.Future[None]:
        submitted.append(decide)
        return submit(queue, decide, size, urgent=urgent)

    async with leading() as leader:
        described = NodeDescription(hostname="host", certificate_issuer="a" * 64, trust_root="b" * 64)
        async with leader.agent("n1", description=described) as agent:
            await agent.welcomed()
            monkeypatch.setattr(WriteQueue, "submit", counted)
            for _ in range(20):
                await agent.send(certificate=pb.HeldCertificate(issuer="a" * 64, trust_root="b" * 64))
            await agent.send(certificate=pb.HeldCertificate(issuer="a" * 64, trust_root="c" * 64))
            reported = NodeDescription(hostname="host", certificate_issuer="a" * 64, trust_root="c" * 64)
            await eventually("the new trust root is stored", lambda: leader.node("n1").description == reported)
            assert len(submitted) == 1


async def test_write_after_the_end_of_the_term_fails_at_once() -> None:
    async with world_with_node() as world:
        await world.writes.submit(lambda tx: None)
    assert isinstance(world.writes.submit(lambda tx: None).exception(), Unavailable)
