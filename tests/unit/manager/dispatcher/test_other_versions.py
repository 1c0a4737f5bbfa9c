"""A node of another version gets only the session's information."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition
from core.formats import FORMAT
from core.model import NodeDescription, NodeState, NodeStatus, TaskState
from manager.dispatcher import leader_term
from proto.streams_pb2 import StreamInvitation
from tests.support.memory.leading import WEB, Leader, leading, make_service, make_task
from tests.support.waiting import eventually


async def with_known_node(leader: Leader) -> None:
    status = NodeStatus(NodeState.READY, addr="127.0.0.1")
    await leader.change(lambda tx: tx.change(leader.node("n1"), description=NodeDescription("w1"), status=status))
    await leader.put(make_service(ports=WEB), make_task("a", "n1", ports=WEB))


@pytest.mark.parametrize("other", [0, FORMAT - 1, FORMAT + 1])
async def test_node_gets_no_task_and_its_reports_are_ignored(other: int) -> None:
    description = NodeDescription("w1", format=other)
    async with leading(prepare=with_known_node) as leader, leader.agent("n1", description=description) as agent:
        assert not (await agent.next("welcome")).has_same_version
        await agent.report(1, a=TaskState.FAILED)
        await agent.send(certificate={"issuer": "renewed"})
        await eventually("the certificate is stored", lambda: leader.node("n1").description.certificate_issuer)
        await leader.put(make_task("b", "n1"))
        await leader.change(lambda tx: tx.change(leader.node("n1"), certificate_due=True))
        assert (await agent.next("info")).certificate_issuer

        assert {message.WhichOneof("body") for message in agent.seen} == {"welcome", "info"}
        assert leader.store.task("a").status.state is TaskState.ASSIGNED
        assert (leader.node("n1").status.state, leader.node("n1").other_version_since > 0) == (NodeState.READY, True)
        with pytest.raises(FailedPrecondition, match="node w1 runs another version of pyswarm"):
            leader.dispatcher.invite("n1", StreamInvitation())


async def test_upgraded_node_gets_its_tasks_and_soon_holds_nothing_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leader_term, "_CATCH_UP", 0.01)
    old = NodeDescription("w1", format=FORMAT - 1)
    async with leading(prepare=with_known_node) as leader, leader.agent("n1", description=old) as before:
        await before.welcomed()
        async with leader.agent("n1", description=replace(old, format=FORMAT)) as after:
            assert (await after.next("welcome")).has_same_version
            assert [task.id for task in (await after.next("assignments")).tasks.tasks] == ["a"]
            assert "another session" in str(await before.end())
            await eventually("the node counts as upgraded", lambda: not leader.node("n1").other_version_since)
