"""Nodes through the control API: lists, updates and removal.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition, NotFound, OutOfSequence
from core.model import Availability, ManagerStatus, Node, NodeSpec, NodeState, Reachability, Role, TaskState
from tests.support.memory.control_world import ControlWorld

DAY = 86_400 * SECOND


@pytest.fixture
async def world() -> ControlWorld:
    made = ControlWorld()
    await made.create_cluster()
    return made


async def set_role(world: ControlWorld, node_id: str, role: Role) -> None:
    node = await world.control.get_node(node_id)
    await world.control.update_node(node_id, node.meta.version, replace(node.spec, role=role))


async def test_manager_status_comes_from_the_raft_members(world: ControlWorld):
    for name in ("m1", "m2", "m3"):
        await world.add_node(name, Role.MANAGER)
    await world.add_node("w1")
    await world.add_node("joining", Role.MANAGER)
    world.members.pop()
    world.unreachable("m3")
    shown = {node.id: node.manager for node in await world.control.list_nodes({})}
    assert shown == {
        "m1": ManagerStatus("m1:2377", True, Reachability.REACHABLE),
        "m2": ManagerStatus("m2:2377", False, Reachability.REACHABLE),
        "m3": ManagerStatus("m3:2377", False, Reachability.UNREACHABLE),
        "w1": None,
        "joining": None,
    }


async def test_node_update_changes_availability_and_labels(world: ControlWorld):
    node = await world.add_node("w1")
    spec = replace(node.spec, availability=Availability.DRAIN, labels={"disk": "ssd"})
    updated = await world.control.update_node("w1", node.meta.version, spec)
    assert updated.spec == spec
    with pytest.raises(OutOfSequence):
        await world.control.update_node("w1", node.meta.version, node.spec)
    with pytest.raises(NotFound, match="node gone not found"):
        await world.control.update_node("gone", 1, spec)
    again = await world.control.update_node("w1", updated.meta.version, spec)
    assert again.meta.version > updated.meta.version, "every accepted update raises the version"


async def test_ROL_01_promotion_changes_only_the_requested_role(world: ControlWorld):
    await world.add_node("w1")
    await set_role(world, "w1", Role.MANAGER)
    node = world.node("w1")
    assert (node.spec.role, node.role) == (Role.MANAGER, Role.WORKER)


async def test_ROL_01_promoted_node_that_has_left_raft_becomes_a_worker_first(world: ControlWorld):
    """The node can join Raft again only after it has become a worker."""
    for name in ("m1", "m2"):
        await world.add_node(name, Role.MANAGER)
    await set_role(world, "m2", Role.WORKER)
    await set_role(world, "m2", Role.MANAGER)
    assert world.node("m2").role is Role.MANAGER
    await set_role(world, "m2", Role.WORKER)
    world.members.pop()
    await set_role(world, "m2", Role.MANAGER)
    assert (world.node("m2").spec.role, world.node("m2").role) == (Role.MANAGER, Role.WORKER)


async def test_ROL_01_last_manager_cannot_be_demoted(world: ControlWorld):
    await world.add_node("m1", Role.MANAGER)
    with pytest.raises(FailedPrecondition, match="attempting to demote the last manager of the swarm"):
        await set_role(world, "m1", Role.WORKER)


async def test_ROL_01_managers_cannot_all_be_demoted_at_once(world: ControlWorld):
    for name in ("m1", "m2", "m3"):
        await world.add_node(name, Role.MANAGER)
    await set_role(world, "m1", Role.WORKER)
    await set_role(world, "m2", Role.WORKER)
    # Nodes m1 and m2 are still Raft members, but their demotion has begun.
    with pytest.raises(FailedPrecondition, match="last manager"):
        await set_role(world, "m3", Role.WORKER)


async def test_ROL_01_unreachable_manager_can_be_demoted(world: ControlWorld):
    for name in ("m1", "m2", "m3"):
        await world.add_node(name, Role.MANAGER)
    world.unreachable("m3")
    await set_role(world, "m3", Role.WORKER)


async def test_ROL_01_demotion_that_would_lose_the_quorum_is_refused(world: ControlWorld):
    for name in ("m1", "m2", "m3"):
        await world.add_node(name, Role.MANAGER)
    world.unreachable("m3")
    with pytest.raises(FailedPrecondition, match="remaining managers: 2, reachable: 1, needed: 2"):
        await set_role(world, "m2", Role.WORKER)
    assert world.node("m2").spec.role is Role.MANAGER


async def test_ROL_01_demotion_that_leaves_only_an_unreachable_manager_is_refused(world: ControlWorld):
    for name in ("m1", "m2"):
        await world.add_node(name, Role.MANAGER)
    world.unreachable("m2")
    with pytest.raises(FailedPrecondition, match="remaining managers: 1, reachable: 0, needed: 1"):
        await set_role(world, "m1", Role.WORKER)


async def test_ROL_01_manager_that_is_no_raft_member_can_be_demoted(world: ControlWorld):
    await world.add_node("m1", Role.MANAGER)
    await world.add_node("m2", Role.MANAGER)
    world.members.pop()
    await set_role(world, "m2", Role.WORKER)


async def test_ROL_01_learners_do_not_count_for_the_quorum(world: ControlWorld):
    await world.add_node("m1", Role.MANAGER)
    await world.add_node("m2", Role.MANAGER)
    world.members[1] = replace(world.members[1], learner=True, reachable=False)
    with pytest.raises(FailedPrecondition, match="last manager"):
        await set_role(world, "m1", Role.WORKER)
    await set_role(world, "m2", Role.WORKER)


async def test_ROL_02_removing_a_ready_node_needs_force(world: ControlWorld):
    await world.add_node("w1")
    with pytest.raises(FailedPrecondition, match="node w1 is not down and can't be removed"):
        await world.control.remove_node("w1", force=False)
    await world.control.remove_node("w1", force=True)
    assert world.store.node("w1") is None


@pytest.mark.parametrize("state", [NodeState.DOWN, NodeState.UNKNOWN, NodeState.DISCONNECTED])
async def test_ROL_02_unavailable_node_is_removed_without_force(world: ControlWorld, state: NodeState):
    await world.add_node("w1", state=state)
    await world.control.remove_node("host-w1", force=False)
    assert world.store.node("w1") is None


async def test_ROL_02_manager_has_to_be_demoted_before_its_removal(world: ControlWorld):
    for name in ("m1", "m2"):
        await world.add_node(name, Role.MANAGER, NodeState.DOWN)
    words = "node m2 is a cluster manager and is a member of the raft cluster. It must be demoted to worker before"
    with pytest.raises(FailedPrecondition, match=words):
        await world.control.remove_node("m2", force=True)
    await set_role(world, "m2", Role.WORKER)
    with pytest.raises(FailedPrecondition, match=words):
        await world.control.remove_node("m2", force=True)
    world.members.pop()
    await world.change(lambda tx: tx.update(replace(tx.node("m2"), role=Role.WORKER)))
    await world.control.remove_node("m2", force=False)
    assert world.store.node("m2") is None


async def test_ROL_02_manager_that_never_joined_can_be_removed(world: ControlWorld):
    await world.add_node("m1", Role.MANAGER)
    await world.change(lambda tx: tx.create(Node(id="m2", role=Role.MANAGER, spec=NodeSpec(role=Role.MANAGER))))
    await world.control.remove_node("m2", force=True)
    assert world.store.node("m2") is None


async def test_ROL_02_removed_node_is_recorded_and_its_tasks_are_orphaned(world: ControlWorld):
    service = await world.create()
    node = await world.add_node("w1", state=NodeState.DOWN)
    expires = world.clock.now() + 30 * DAY
    await world.change(lambda tx: tx.update(replace(node, certificate_expires_at=expires, never_manager=True)))
    await world.add_task("running", service, "w1")
    await world.add_task("done", service, "w1", TaskState.COMPLETE)
    await world.add_task("elsewhere", service, "w2")
    await world.control.remove_node("w1", force=False)
    assert world.cluster.removed_nodes == {"w1": expires + 7 * DAY}
    states = {task.id: task.status.state for task in world.store.tasks()}
    assert states == {
        "running": TaskState.ORPHANED,
        "done": TaskState.COMPLETE,
        "elsewhere": TaskState.RUNNING,
    }
