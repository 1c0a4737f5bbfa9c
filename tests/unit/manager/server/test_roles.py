"""The ids in the test names refer to docs/internals/swarm-behaviour.md."""

import asyncio
from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, NotLeader
from core.model import Node, NodeSpec, Role
from manager.server import roles
from manager.server.roles import RoleManager, Step, next_steps
from raft import Member
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import OneManager
from tests.support.waiting import eventually


def node(node_id: str, wanted: Role, role: Role) -> Node:
    return Node(id=node_id, spec=NodeSpec(role=wanted), role=role)


def member(node_id: str, leader: bool = False) -> Member:
    return Member(node_id, f"{node_id}:2377", reachable=True, leader=leader)


def test_ROL_01_nodes_with_the_wanted_role_need_no_step():
    nodes = [node("m", Role.MANAGER, Role.MANAGER), node("w", Role.WORKER, Role.WORKER)]
    assert next_steps(nodes, [member("m", True)]) == []


def test_ROL_01_promotion_only_changes_the_role():
    """The node joins the Raft group by itself."""
    assert next_steps([node("w", Role.MANAGER, Role.WORKER)], [member("m", True)]) == [Step("w", Role.MANAGER)]


def test_ROL_01_demoted_node_first_leaves_the_raft_group():
    members = [member("a", True), member("b")]
    assert next_steps([node("b", Role.WORKER, Role.MANAGER)], members) == [Step("b", Role.WORKER, leave_raft=True)]
    assert next_steps([node("b", Role.WORKER, Role.MANAGER)], members[:1]) == [Step("b", Role.WORKER)]


def test_ROL_01_worker_must_leave_the_raft_group():
    """If a node was demoted while it joined the group, it can be a worker and a member of the group."""
    members = [member("a", True), member("b")]
    assert next_steps([node("b", Role.WORKER, Role.WORKER)], members) == [Step("b", Role.WORKER, leave_raft=True)]


def test_ROL_01_worker_leaves_the_raft_group_before_its_promotion():
    """A node that was demoted while it joined has deleted its log. So it must join the group again."""
    members = [member("a", True), member("b")]
    assert next_steps([node("b", Role.MANAGER, Role.WORKER)], members) == [Step("b", Role.WORKER, leave_raft=True)]


def test_ROL_01_promotions_precede_demotions():
    nodes = [node("old", Role.WORKER, Role.MANAGER), node("new", Role.MANAGER, Role.WORKER)]
    assert [step.node_id for step in next_steps(nodes, [])] == ["new", "old"]


class World:
    """A role manager with simulated Raft members. Removing a member raises the next error in `refusals`, if any."""

    def __init__(self) -> None:
        self.manager = OneManager(ManualClock())
        self.members: dict[str, Member] = {}
        self.refusals: list[Exception] = []
        self.removed: list[tuple[str, Role]] = []
        self.away: set[str] = set()
        """Nodes that have not connected as workers yet."""
        consensus = self.manager.consensus
        consensus.members = lambda: tuple(self.members.values())  # type: ignore[method-assign]
        consensus.remove_member = self._remove  # type: ignore[method-assign]
        self.roles = RoleManager(
            self.manager.store, self.manager.replicator, consensus, lambda node_id: node_id not in self.away
        )

    async def add(self, node_id: str, role: Role) -> None:
        await self.manager.add_node(node_id, role)
        if role is Role.MANAGER:
            self.members[node_id] = member(node_id, leader=not self.members)

    async def want(self, node_id: str, role: Role) -> None:
        wanted = replace(self.manager.node(node_id), spec=NodeSpec(role=role))
        await self.manager.change(lambda tx: tx.update(wanted))

    async def _remove(self, node_id: str) -> None:
        if self.refusals:
            raise self.refusals.pop(0)
        self.removed.append((node_id, self.manager.node(node_id).role))
        del self.members[node_id]


@pytest.fixture
async def world(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(roles, "RETRY", 10_000_000)
    made = World()
    await made.manager.create_cluster()
    await made.add("a", Role.MANAGER)
    await made.add("b", Role.MANAGER)
    await made.add("c", Role.MANAGER)
    await made.add("w", Role.WORKER)
    running = asyncio.create_task(made.roles.run())
    await asyncio.sleep(0)
    yield made
    running.cancel()


async def test_ROL_01_worker_becomes_a_manager(world: World):
    await world.want("w", Role.MANAGER)
    await eventually("w is a manager", lambda: world.manager.node("w").role is Role.MANAGER)
    assert world.removed == []


async def test_ROL_01_manager_leaves_the_raft_group_before_its_role_changes(world: World):
    await world.want("b", Role.WORKER)
    await eventually("b is a worker", lambda: world.manager.node("b").role is Role.WORKER)
    assert world.removed == [("b", Role.MANAGER)]


async def test_ROL_01_several_managers_can_be_demoted(world: World):
    await world.want("b", Role.WORKER)
    await world.want("c", Role.WORKER)
    await eventually(
        "b and c are workers", lambda: [world.manager.node(name).role for name in "bc"] == [Role.WORKER, Role.WORKER]
    )
    assert list(world.members) == ["a"]


@pytest.mark.parametrize("refusal", [FailedPrecondition("a change is under way"), NotLeader("b:2377")])
async def test_ROL_01_refused_removal_is_retried(world: World, refusal: Exception):
    world.refusals.append(refusal)
    await world.want("b", Role.WORKER)
    await eventually("b is a worker", lambda: world.manager.node("b").role is Role.WORKER)
    assert world.removed == [("b", Role.MANAGER)]


async def test_ROL_01_refused_demotion_does_not_delay_a_promotion(world: World):
    world.refusals += [FailedPrecondition("no quorum without it")] * 1_000
    await world.want("b", Role.WORKER)
    await world.want("w", Role.MANAGER)
    await eventually("w is a manager", lambda: world.manager.node("w").role is Role.MANAGER)
    assert world.manager.node("b").role is Role.MANAGER


async def test_ROL_01_demotion_is_completed_before_a_new_promotion(world: World):
    """The node has left the Raft group, so it must become a worker before it can join again."""
    step = Step("b", Role.WORKER, leave_raft=True)
    await world.manager.change(lambda tx: roles.set_role(tx, step))
    await eventually("b is a manager", lambda: world.manager.node("b").role is Role.MANAGER)
    versions = world.manager.node("b").meta.version
    assert versions > world.manager.node("c").meta.version


async def test_ROL_01_promotion_waits_until_a_demoted_node_has_connected(world: World):
    """A demoted node deletes its old log before it connects as a worker."""
    world.away.add("b")
    await world.want("b", Role.WORKER)
    await eventually("b is a worker", lambda: world.manager.node("b").role is Role.WORKER)
    await world.want("b", Role.MANAGER)
    await world.want("w", Role.MANAGER)
    await eventually("w is a manager", lambda: world.manager.node("w").role is Role.MANAGER)
    assert world.manager.node("b").role is Role.WORKER
    world.away.clear()
    await eventually("b is a manager", lambda: world.manager.node("b").role is Role.MANAGER)


async def test_ROL_01_raft_join_by_a_worker_is_undone(world: World):
    """A worker can join the group with an old manager certificate. The leader's next check undoes this."""
    world.members["w"] = member("w")
    await eventually("w is removed from the Raft group", lambda: world.removed == [("w", Role.WORKER)])
    world.members["w"] = member("w")
    await world.want("w", Role.MANAGER)
    await eventually("w is a manager", lambda: world.manager.node("w").role is Role.MANAGER)
    assert world.removed == [("w", Role.WORKER)] * 2


def test_ROL_01_outdated_promotion_is_skipped():
    manager = OneManager(ManualClock())
    tx = manager.store.transaction()
    tx.create(node("w", Role.WORKER, Role.WORKER))
    roles.set_role(tx, Step("w", Role.MANAGER))
    roles.set_role(tx, Step("gone", Role.MANAGER))
    assert tx.node("w").role is Role.WORKER
