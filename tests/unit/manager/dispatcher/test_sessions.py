"""Sessions of agents with the leader, over real gRPC streams with real certificates.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
import gc
import time
import weakref
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import InvalidArgument, NotLeader, PermissionDenied, Removed, Unavailable
from core.model import (
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Role,
    Task,
    TaskState,
)
from identity.certificates import root_fingerprint
from identity.root import create_root
from manager.ca import begin_rotation
from manager.ca.rotation import finish_rotation
from manager.dispatcher import leader_term
from manager.state.store import Transaction
from proto import dispatcher_pb2 as pb
from raft import Leadership, Member
from tests.support.fakes.clock import ManualClock
from tests.support.memory.leading import Leader, leading, make_task
from tests.support.waiting import eventually


def state_of(leader: Leader, node_id: str) -> NodeState:
    return leader.node(node_id).status.state


async def becomes(leader: Leader, node_id: str, state: NodeState) -> None:
    await eventually(f"{node_id} is {state.name}", lambda: state_of(leader, node_id) is state)


async def test_DSP_01_new_registration_replaces_the_previous_session() -> None:
    async with leading() as leader, leader.agent("n1") as first:
        await first.welcomed()
        async with leader.agent("n1") as second:
            await second.welcomed()
            assert first.session_id
            assert second.session_id not in ("", first.session_id)
            assert isinstance(await first.end(), Unavailable)
            assert leader.dispatcher.sessions["n1"].id == second.session_id
        await eventually("the session has ended", lambda: not leader.dispatcher.sessions)


async def test_DSP_01_call_with_old_or_empty_session_id_is_refused() -> None:
    async with leading() as leader, leader.agent("n1") as first:
        await first.welcomed()
        async with leader.agent("n1") as second:
            await second.welcomed()
            for session_id in ("", first.session_id, "nonsense"):
                with pytest.raises(InvalidArgument, match="current session"):
                    await second.publish(pb.PublishLogsRequest(session_id=session_id))


async def test_DSP_01_unknown_or_removed_node_gets_no_session() -> None:
    async with leading() as leader:
        # The server refuses the agent before the agent sends a message. Sending a message could hide the error.
        async with leader.silent_agent("stranger") as stranger:
            assert isinstance(await stranger.end(), Unavailable)
        async with leader.agent("n1") as agent:
            await agent.welcomed()
            await leader.change(lambda tx: tx.delete(Node, "n1"))
            assert isinstance(await agent.end(), Removed)


async def test_first_message_must_be_a_registration() -> None:
    async with leading() as leader, leader.silent_agent("n1") as agent:
        await agent.send(heartbeat=pb.Heartbeat())
        assert isinstance(await agent.end(), InvalidArgument)


async def test_DSP_02_fourth_registration_in_eight_seconds_is_refused() -> None:
    clock = ManualClock()
    async with leading(clock) as leader:
        for _ in range(3):
            async with leader.agent("n1") as agent:
                await agent.welcomed()
        async with leader.agent("n1") as agent:
            assert "too many sessions" in str(await agent.end())
        clock.advance(8 * SECOND)
        async with leader.agent("n1") as agent:
            await agent.welcomed()


async def test_registration_stores_state_description_and_address() -> None:
    async with leading() as leader:
        async with leader.agent("n1", description=NodeDescription(hostname="vm1"), addr="10.0.0.1") as agent:
            await agent.welcomed()
            node = leader.node("n1")
            assert node.status == NodeStatus(NodeState.READY, "", "10.0.0.1")
            assert node.description == NodeDescription(hostname="vm1")
        async with leader.agent("n2") as agent:
            await agent.welcomed()
            assert leader.node("n2").status.addr == "127.0.0.1"


@pytest.mark.parametrize("addr", ["0.0.0.0", "224.0.0.1", "a b", "x" * 300, "-"])
async def test_unreachable_address_is_refused(addr: str) -> None:
    async with leading() as leader, leader.agent("n1", addr=addr) as agent:
        assert isinstance(await agent.end(), InvalidArgument)
        assert state_of(leader, "n1") is not NodeState.READY


async def test_node_without_engine_is_down_but_keeps_its_session() -> None:
    async with leading() as leader, leader.agent("n1", description=NodeDescription(engine_error="no engine")) as agent:
        await agent.welcomed()
        status = leader.node("n1").status
        assert (status.state, status.message, status.addr) == (NodeState.DOWN, "no engine", "127.0.0.1")
        assert "n1" in leader.dispatcher.sessions


async def test_returning_node_is_not_suspect_when_it_becomes_ready() -> None:
    """Controllers react to that change at once, and would give the node's share of tasks to other nodes."""
    async with leading() as leader:
        async with leader.agent("n1", description=NodeDescription(engine_error="no engine")) as agent:
            await agent.welcomed()
        await eventually("node n1 is suspect", lambda: leader.dispatcher.is_suspect("n1"))
        seen = set()
        leader.store.watch(lambda *_: seen.add((state_of(leader, "n1"), leader.dispatcher.is_suspect("n1"))))
        async with leader.agent("n1") as agent:
            await agent.welcomed()
            assert seen == {(NodeState.READY, False)}


async def test_follower_returns_the_address_of_the_leader() -> None:
    async with leading() as leader:
        async with leader.agent("n1") as agent:
            await agent.welcomed()
            await leader.resign("two:2377")
            error = await agent.end()
            assert isinstance(error, NotLeader)
            assert error.leader == "two:2377"
        async with leader.agent("n1") as agent:
            error = await agent.end()
            assert isinstance(error, NotLeader)
            assert error.leader == "two:2377"


async def test_DSP_03_disconnected_node_becomes_suspect_and_then_down() -> None:
    clock = ManualClock()
    async with leading(clock) as leader:
        async with leader.agent("n1") as agent:
            await agent.welcomed()
            assert not leader.dispatcher.is_suspect("n1")
        await eventually("node n1 is suspect", lambda: leader.dispatcher.is_suspect("n1"))
        assert leader.suspicions
        assert state_of(leader, "n1") is NodeState.READY
        clock.advance(3 * SECOND)
        await becomes(leader, "n1", NodeState.DOWN)
        assert leader.node("n1").status.message == "heartbeat failure"
        assert not leader.dispatcher.is_suspect("n1")


async def test_DSP_03_heartbeats_keep_a_node_ready_and_write_no_log_entries() -> None:
    clock = ManualClock()
    async with leading(clock) as leader, leader.agent("n1") as agent, leader.agent("n2") as silent:
        await agent.welcomed()
        await silent.welcomed()
        for _ in range(2):
            clock.advance(2 * SECOND)
            index = leader.store.index
            await agent.send(heartbeat=pb.Heartbeat())
            await agent.report(1, unknown=TaskState.RUNNING)
            await agent.next("status_ack")
        await becomes(leader, "n2", NodeState.DOWN)
        assert isinstance(await silent.end(), Unavailable)
        assert state_of(leader, "n1") is NodeState.READY
        assert leader.store.index == index + 1


async def test_report_after_a_shorter_period_leaves_time_for_the_scheduled_heartbeat() -> None:
    clock = ManualClock()
    async with leading(clock) as leader, leader.agent("n1") as agent, leader.agent("n2") as silent:
        await agent.welcomed()
        await silent.welcomed()
        for seconds in (4, 1):
            spec = replace(leader.cluster.spec, heartbeat_period=seconds * SECOND)
            await leader.change(lambda tx, spec=spec: tx.update(replace(tx.cluster, spec=spec)))
            await agent.next("info")
        await agent.report(1, unknown=TaskState.RUNNING)
        await agent.next("status_ack")
        clock.advance(4 * SECOND)
        await becomes(leader, "n2", NodeState.DOWN)
        assert state_of(leader, "n1") is NodeState.READY
        clock.advance(3 * SECOND)
        await becomes(leader, "n1", NodeState.DOWN)


async def ready(leader: Leader) -> None:
    def write(tx: Transaction) -> None:
        for node in list(tx.nodes()):
            tx.update(replace(node, status=NodeStatus(NodeState.READY)))

    await leader.change(write)


async def test_DSP_04_new_leader_marks_nodes_as_unknown_until_they_register() -> None:
    clock = ManualClock()
    async with leading(clock, prepare=ready) as leader:
        await becomes(leader, "n1", NodeState.UNKNOWN)
        await becomes(leader, "n2", NodeState.UNKNOWN)
        async with leader.agent("n1") as agent:
            await agent.welcomed()
            assert state_of(leader, "n1") is NodeState.READY
            clock.advance(2 * SECOND)
            await agent.send(heartbeat=pb.Heartbeat())
            for sequence in (1, 2):
                await agent.report(sequence)
                await agent.next("status_ack")
                assert state_of(leader, "n2") is NodeState.UNKNOWN
                clock.advance(1 * SECOND)
            await becomes(leader, "n2", NodeState.DOWN)
            assert state_of(leader, "n1") is NodeState.READY


async def test_DSP_04_down_node_stays_down_after_a_leader_change() -> None:
    async def down(leader: Leader) -> None:
        await ready(leader)
        await leader.change(lambda tx: tx.update(replace(tx.node("n2"), status=NodeStatus(NodeState.DOWN, "off"))))

    async with leading(prepare=down) as leader:
        await becomes(leader, "n1", NodeState.UNKNOWN)
        assert leader.node("n2").status == NodeStatus(NodeState.DOWN, "off")


async def test_DSP_05_first_assignments_are_complete_and_later_ones_incremental() -> None:
    async with leading() as leader:
        await leader.put(make_task("a", "n1"), make_task("b", "n2"), make_task("new", "n1", TaskState.PENDING))
        async with leader.agent("n1") as agent:
            first = await agent.next("assignments")
            assert first.kind == pb.Assignments.COMPLETE
            assert [task.id for task in first.tasks.tasks] == ["a"]
            await leader.put(make_task("c", "n1"))
            second = await agent.next("assignments")
            assert second.kind == pb.Assignments.INCREMENTAL
            assert [task.id for task in second.tasks.tasks] == ["c"]
            assert second.applies_to == first.results_in
            await leader.change(lambda tx: tx.delete(Task, "a"))
            third = await agent.next("assignments")
            assert list(third.removed) == ["a"]
            assert third.applies_to == second.results_in < third.results_in


async def test_DSP_08_simultaneous_changes_are_sent_in_one_message() -> None:
    async with leading() as leader, leader.agent("n1") as agent:
        await agent.next("assignments")

        leader.apply(lambda tx: [tx.create(make_task(task_id, "n1")) for task_id in ("x", "y")])
        leader.apply(lambda tx: tx.delete(Task, "x"))
        only = await agent.next("assignments")
        assert [task.id for task in only.tasks.tasks] == ["y"]
        assert not only.removed


async def test_DSP_09_reports_are_acknowledged_after_their_commit() -> None:
    async with leading() as leader:
        await leader.put(make_task("a", "n1"))
        async with leader.agent("n1") as agent:
            await agent.next("assignments")
            await agent.report(7, a=TaskState.RUNNING)
            assert (await agent.next("status_ack")).sequence == 7
            assert leader.store.task("a").status.state is TaskState.RUNNING
            assert sum(message.HasField("assignments") for message in agent.seen) == 1, (
                "the agent's own status must not be sent back"
            )


async def test_DSP_09_session_ends_if_an_agent_reports_on_a_task_of_another_node() -> None:
    async with leading() as leader:
        await leader.put(make_task("b", "n2"))
        async with leader.agent("n1") as agent:
            await agent.welcomed()
            await agent.report(1, b=TaskState.RUNNING)
            assert isinstance(await agent.end(), PermissionDenied)
        assert leader.store.task("b").status.state is TaskState.ASSIGNED


async def test_DSP_10_agents_receive_changes_of_the_session_info() -> None:
    async with leading() as leader, leader.agent("n1") as agent:
        info = await agent.welcomed()
        assert info.node.id == "n1"
        assert info.root_ca == leader.cluster.root_ca.cert
        assert info.heartbeat_period == SECOND
        assert [peer.addr for peer in info.managers] == [leader.addr]
        spec = replace(leader.cluster.spec, heartbeat_period=2 * SECOND)
        await leader.change(lambda tx: tx.update(replace(tx.cluster, spec=spec)))
        assert (await agent.next("info")).heartbeat_period == 2 * SECOND
        leader.members.append(Member("two", "two:2377", reachable=True, leader=False))
        assert [peer.addr for peer in (await agent.next("info")).managers] == [leader.addr, "two:2377"]
        await leader.change(lambda tx: tx.update(replace(tx.node("n1"), role=Role.MANAGER)))
        assert (await agent.next("info")).node.role == Role.MANAGER


async def test_DSP_10_agents_receive_a_new_root_before_they_renew_certificates() -> None:
    async with leading() as leader, leader.agent("n1") as agent:
        old = leader.cluster.root_ca
        assert (await agent.welcomed()).root_ca == old.cert
        now = time.time_ns()
        cert, key = create_root(now)
        await leader.change(lambda tx: tx.update(begin_rotation(leader.cluster, cert, key, now)))
        expected = await agent.next("info")
        assert (expected.root_ca, expected.certificate_issuer) == (old.cert + cert, "")
        await leader.change(lambda tx: tx.update(replace(tx.node("n1"), certificate_due=True)))
        assert (await agent.next("info")).certificate_issuer == root_fingerprint(cert)
        await leader.change(lambda tx: tx.update(replace(tx.node("n1"), certificate_due=False)))
        assert (await agent.next("info")).certificate_issuer == ""
        await leader.change(lambda tx: tx.update(finish_rotation(leader.cluster)))
        assert (await agent.next("info")).root_ca == cert


async def test_CA_06_node_reports_its_certificate_issuer_and_trusted_root() -> None:
    async with leading() as leader:
        described = NodeDescription(hostname="host", certificate_issuer="a" * 64, trust_root="b" * 64)
        async with leader.agent("n1", description=described) as agent:
            await agent.welcomed()
            assert leader.node("n1").description == described
            await agent.send(certificate=pb.HeldCertificate(issuer="a" * 64, trust_root="c" * 64))
            expected = replace(described, trust_root="c" * 64)
            await eventually("the new trusted root is stored", lambda: leader.node("n1").description == expected)
            await agent.send(certificate=pb.HeldCertificate(issuer="x" * 65))
            assert isinstance(await agent.end(), InvalidArgument)
            assert leader.node("n1").description == expected


async def test_failed_registrations_do_not_count_towards_the_limit() -> None:
    async with leading() as leader:
        leads = leader.consensus.leadership
        leader.consensus.leadership = Leadership()
        for _ in range(4):
            async with leader.agent("n1") as agent:
                assert isinstance(await agent.end(), Unavailable)
        leader.consensus.leadership = leads
        async with leader.agent("n1") as agent:
            await agent.welcomed()


async def test_report_is_not_acknowledged_if_its_write_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    refusal = asyncio.Event()

    async def refuse(command: bytes, request_id: bytes) -> int:
        await refusal.wait()
        raise NotLeader

    async with leading() as leader:
        await leader.put(make_task("a", "n1"))
        async with leader.agent("n1") as agent:
            await agent.welcomed()
            inbox = leader.dispatcher.sessions["n1"].inbox
            with monkeypatch.context() as patch:
                patch.setattr(leader.consensus, "propose", refuse)
                await agent.report(1, a=TaskState.RUNNING)
                await eventually("the report is being written", lambda: inbox.writing)
                refusal.set()
                await eventually("the write has failed", lambda: not inbox.writing)
            await agent.report(2, a=TaskState.RUNNING)
            assert (await agent.next("status_ack")).sequence == 2
            assert leader.store.task("a").status.state is TaskState.RUNNING


async def test_session_ends_if_a_demoted_manager_does_not_reconnect(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(leader_term, "_ROLE_LIMIT", 1.0)
    async with leading() as leader:
        await leader.add_node("m1", Role.MANAGER)
        old = leader.issuer.credentials("m1", Role.MANAGER, cluster_id=leader.cluster.id)
        async with leader.silent_agent("m1", old) as agent:
            await agent.register()
            assert (await agent.welcomed()).node.role == Role.MANAGER
            await leader.change(lambda tx: tx.update(replace(tx.node("m1"), role=Role.WORKER)))
            assert (await agent.next("info")).node.role == Role.WORKER
            assert "no longer a manager" in str(await agent.end())


async def test_ended_session_is_freed_without_the_garbage_collector() -> None:
    async with leading() as leader, leader.agent("n1") as agent:
        await agent.welcomed()
        session = weakref.ref(leader.dispatcher.sessions["n1"])
        gc.disable()
        try:
            await leader.change(lambda tx: tx.delete(Node, "n1"))
            await agent.end()
            await eventually("the session is freed", lambda: session() is None)
        finally:
            gc.enable()
