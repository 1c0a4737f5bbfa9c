"""Tests how the leader sends published ports to the nodes, and when it releases backends.

A backend is a task that serves a published port. A released backend may stop.
"""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.codec import decode, encode
from core.model import (
    IngressAck,
    IngressChange,
    PortError,
    TaskSpec,
    TaskState,
)
from core.settings.routes import ROUTER_RUNTIME
from manager.networks import acks
from manager.networks.port_feed import PortFeed
from proto import dispatcher_pb2 as pb
from tests.support.memory.leading import WEB, leading, make_service, make_task
from tests.support.waiting import eventually


async def test_backend_is_released_after_all_nodes_acknowledge_the_new_routes() -> None:
    async with leading() as leader:
        await leader.put(make_service(ports=WEB), make_task("a", "n1", TaskState.RUNNING, ports=WEB))
        async with leader.agent("n1") as one, leader.agent("n2") as two:
            for agent in (one, two):
                change = decode(IngressChange, await agent.next("ingress_change"))
                assert [backend.task_id for port in change.ports for backend in port.backends] == ["a"]
                assert sorted(change.nodes) == (["n1", "n2"] if agent is one else [])
            await one.until_assigned()
            await leader.put(make_task("a", "n1", TaskState.RUNNING, TaskState.SHUTDOWN, ports=WEB))
            stop = await one.next("assignments")
            while not stop.tasks.tasks or stop.kind == pb.Assignments.COMPLETE:
                stop = await one.next("assignments")
            assert not stop.released
            version = (await two.next("ingress_change")).version  # `one` may have skipped this message
            await one.send(ingress_ack=encode(IngressAck(version)))
            await two.send(ingress_ack=encode(IngressAck(version)))
            assert list((await one.next("assignments")).released) == ["a"]


async def test_backend_is_released_after_the_time_limit_if_a_node_does_not_acknowledge(monkeypatch) -> None:
    monkeypatch.setattr(acks, "STOP_LIMIT", SECOND)
    async with leading() as leader:
        await leader.put(make_service(ports=WEB), make_task("a", "n1", TaskState.RUNNING, ports=WEB))
        async with leader.agent("n1") as one:
            await one.next("ingress_change")
            await leader.put(make_task("a", "n1", TaskState.RUNNING, TaskState.SHUTDOWN, ports=WEB))
            released = await one.next("assignments")
            while not released.released:
                released = await one.next("assignments")
            assert list(released.released) == ["a"]


@pytest.mark.parametrize(("runtime", "draining"), [(ROUTER_RUNTIME, ["a"]), ("", [])])
async def test_agent_of_a_router_waits_longer_for_slow_nodes(runtime: str, draining: list[str]) -> None:
    task = replace(make_task("a", "n1", TaskState.RUNNING, ports=WEB), spec=TaskSpec(runtime=runtime))
    async with leading() as leader:
        await leader.put(make_service(ports=WEB), task)
        async with leader.agent("n1") as one:
            await one.until_assigned()
            await leader.put(replace(task, desired_state=TaskState.SHUTDOWN))
            stop = await one.next("assignments")
            while not stop.tasks.tasks or stop.kind == pb.Assignments.COMPLETE:
                stop = await one.next("assignments")
            assert (list(stop.draining), list(stop.released)) == (draining, [])


async def test_error_in_a_broadcast_ends_the_term_so_that_the_dispatcher_is_restarted(monkeypatch) -> None:
    monkeypatch.setattr(PortFeed, "_broadcast", lambda self: 1 / 0)
    async with leading() as leader:
        await leader.put(make_service(ports=WEB), make_task("a", "n1", TaskState.RUNNING, ports=WEB))
        await eventually("the dispatcher has ended", leader.running[0].done)
        with pytest.raises(ExceptionGroup) as caught:
            leader.running[0].result()
        assert caught.group_contains(ZeroDivisionError)


async def test_task_without_routes_is_released_at_once() -> None:
    async with leading() as leader:
        await leader.put(make_service(ports=WEB), make_task("a", "n1", TaskState.PREPARING, ports=WEB))
        async with leader.agent("n1") as one:
            await one.next("assignments")
            await leader.put(make_task("a", "n1", TaskState.PREPARING, TaskState.SHUTDOWN, ports=WEB))
            both = await one.next("assignments")
            assert list(both.released) == ["a"]
            assert both.tasks.tasks[0].desired_state == TaskState.SHUTDOWN


async def test_port_error_is_stored_in_the_node_object() -> None:
    async with leading() as leader:
        await leader.put(make_service(ports=WEB))
        async with leader.agent("n1") as agent:
            version = (await agent.next("ingress_change")).version
            errors = (PortError(8080, "address already in use"), PortError(9999, "is not published"))
            await agent.send(ingress_ack=encode(IngressAck(version, errors)))
            await eventually("the error is stored", lambda: leader.node("n1").port_errors == errors[:1])
            await agent.send(ingress_ack=encode(IngressAck(version)))
            await eventually("the error is removed", lambda: not leader.node("n1").port_errors)
