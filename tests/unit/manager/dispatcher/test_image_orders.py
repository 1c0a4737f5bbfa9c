"""Orders and reports about images, over real sessions."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from core.codec import decode, encode
from core.docker.images import engine_name, reference_of, ticket_for
from core.model import ContainerSpec, Image, ImageOrders, ImageStatus, NodeImages, TaskSpec, TaskState
from tests.support.memory.leading import FakeAgent, Leader, leading, make_service, make_task
from tests.support.memory.stored_images import image_spec, push_to
from tests.support.waiting import eventually

SPEC = image_spec("web", 1)


@pytest.fixture
async def leader() -> AsyncIterator[Leader]:
    async with leading() as found:
        yield found


async def orders(agent: FakeAgent) -> ImageOrders:
    return decode(ImageOrders, await agent.next("images"))


def push(leader: Leader, node_id: str) -> Image:
    leader.apply(lambda tx: push_to(tx, SPEC, node_id, 1))
    return leader.store.all(Image)[0]


async def test_only_the_holder_gets_an_order_and_its_report_is_stored(leader):
    async with leader.agent("n1") as one, leader.agent("n2") as two:
        assert await orders(one) == await orders(two) == ImageOrders(complete=True)
        image = push(leader, "n1")
        (order,) = (await orders(one)).orders
        assert (order.reference, order.blobs, order.key) == (reference_of(SPEC), SPEC.blobs, image.key)
        await two.send(images=encode(NodeImages((ImageStatus(image.id, order.held_since, error="no holder"),))))
        await one.send(images=encode(NodeImages((ImageStatus(image.id, order.held_since, error="x" * 9999),))))
        await eventually("the report is stored", lambda: leader.store.all(Image)[0].holders[0].error == "x" * 500)
        assert order.is_last_copy
        assert not (await orders(one)).orders[0].is_last_copy
        leader.apply(lambda tx: tx.delete(Image, image.id))
        assert await orders(one) == ImageOrders(removed=(image.id,))
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(orders(two), 0.05)


async def test_node_gets_a_ticket_without_the_key_while_its_task_is_unfinished(leader):
    async with leader.agent("n1"), leader.agent("n2") as two:
        await orders(two)
        image = push(leader, "n1")
        spec = TaskSpec(container=ContainerSpec(image=reference_of(SPEC).replace("@", ":1@")))
        service = make_service()
        await leader.put(
            replace(service, spec=replace(service.spec, task=spec)), replace(make_task("a", "n2"), spec=spec)
        )
        (order,) = (await orders(two)).orders
        assert (order.ticket, order.key, order.held_since) == (ticket_for(image.key, "n2"), b"", 0)
        assert [source.node_id for source in order.sources] == ["n1"]
        leader.apply(lambda tx: tx.change(tx.get(Image, image.id), holders=()))
        assert (await orders(two)).orders == (replace(order, sources=()),)
        await two.report(1, a=TaskState.FAILED)
        assert await orders(two) == ImageOrders(removed=(image.id,))


async def test_node_learns_which_images_of_its_engine_are_deleted(leader):
    image, name, gone = push(leader, "n1"), engine_name(reference_of(SPEC)), "pyswarm.invalid/web:000000000000"
    async with leader.agent("n2") as two:
        await orders(two)
        await two.send(images=encode(NodeImages(in_engine=(name, gone))))
        assert (await orders(two)).deleted == (gone,)
        leader.apply(lambda tx: tx.delete(Image, image.id))
        assert (await orders(two)).deleted == (gone, name)
