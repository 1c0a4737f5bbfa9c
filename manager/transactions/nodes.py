"""Transactions that change nodes."""

from collections.abc import Sequence
from dataclasses import replace

from core.errors import FailedPrecondition, NotFound, OutOfSequence
from core.model import ManagerStatus, Node, NodeSpec, NodeState, Reachability, Role, TaskState, TaskStatus
from core.model.cluster import FormerManager
from manager.ca.cluster import with_removed_node
from manager.hazards.nodes import refusals_of_removal
from manager.hazards.quorum import refusals_of_update
from manager.rules.epochs import with_former_managers
from manager.rules.nodes import hostname_of
from manager.state.lookup import find_node
from manager.state.store import Transaction, View
from raft import Member


def with_manager_status(node: Node, member: Member | None) -> Node:
    """Return `node` with the status of `member`, the manager that runs on this node."""
    if member is None:
        return replace(node, manager=None) if node.manager is not None else node
    reachability = Reachability.REACHABLE if member.reachable else Reachability.UNREACHABLE
    status = ManagerStatus(member.addr, member.leader, reachability, member.has_same_version is False)
    return replace(node, manager=status, leader_fault=member.fault)


def update_node(
    tx: Transaction, node_id: str, version: int, spec: NodeSpec, members: Sequence[Member], force: bool = False
) -> None:
    """Replace the node's spec.

    Raise NotFound for an unknown node, OutOfSequence for an outdated `version`, and FailedPrecondition for a demotion
    that would lose the quorum, or a promotion of a node of another version. Without `force`, also raise it if a service
    would lose its own quorum.
    """
    node = tx.node(node_id)
    if node is None:
        raise NotFound(f"node {node_id} not found")
    if node.meta.version != version:
        raise OutOfSequence
    if not force and (hazard := next(refusals_of_update(tx, replace(node, spec=spec)), None)):
        raise FailedPrecondition(f"{hazard.message}. {hazard.refusal}")
    is_promotion = spec.role is Role.MANAGER and node.spec.role is Role.WORKER
    if is_promotion and node.other_version_since:
        raise FailedPrecondition(
            f"{hostname_of(node)} runs another version of pyswarm, so it cannot become a manager: "
            "run `pyswarm node upgrade` first"
        )
    role = node.role
    if spec.role is Role.WORKER and node.spec.role is Role.MANAGER:
        check_demotion(tx, node_id, members)
    elif spec.role is not node.spec.role and all(member.node_id != node_id for member in members):
        # An earlier demotion may not have changed the role yet. Change it now: only a worker can be promoted.
        role = Role.WORKER
    tx.update(replace(node, spec=spec, role=role))


def check_demotion(view: View, node_id: str, members: Sequence[Member]) -> None:
    """Raise FailedPrecondition if the managers would lose their quorum without `node_id`."""
    voters = [member for member in members if not member.learner]
    if all(member.node_id != node_id for member in voters):
        return
    staying = {node.id for node in view.nodes() if node.spec.role is Role.MANAGER and node.id != node_id}
    rest = [member for member in voters if member.node_id in staying]
    if not rest:
        raise FailedPrecondition("attempting to demote the last manager of the swarm")
    reachable, needed = sum(member.reachable for member in rest), len(rest) // 2 + 1
    if reachable < needed:
        raise FailedPrecondition(
            "can't remove member from the raft: this would result in a loss of quorum "
            f"(remaining managers: {len(rest)}, reachable: {reachable}, needed: {needed}); "
            "start or reconnect the unreachable managers first"
        )


def remove_node(tx: Transaction, ref: str, force: bool, members: Sequence[Member], now: int) -> None:
    """Remove a node. Its certificates are refused from now on, and its running tasks become orphaned.

    Raise FailedPrecondition for a manager, and unless `force` is set, for a ready node, the home of a volume or
    folder, and the last holder of an image that is needed. A manager that failed to join has no description, and can
    be removed.
    """
    node = find_node(tx, ref)
    is_member = any(member.node_id == node.id for member in members)
    if is_member or (Role.MANAGER in (node.role, node.spec.role) and node.description is not None):
        raise FailedPrecondition(
            f"node {node.id} is a cluster manager and is a member of the raft cluster. "
            f"It must be demoted to worker before removal"
        )
    if node.status.state is NodeState.READY and not force:
        raise FailedPrecondition(f"node {node.id} is not down and can't be removed")
    if not force and (hazard := next(refusals_of_removal(tx, node, ref), None)):
        raise FailedPrecondition(f"{hazard.message}. {hazard.refusal}")
    forget_node(tx, node, now)


def forget_node(tx: Transaction, node: Node, now: int) -> None:
    """Remove a node without the checks of `remove_node`."""
    cluster = tx.cluster
    assert cluster is not None, "a store with nodes has a cluster"
    if not node.never_manager:
        cluster = with_former_managers(cluster, [FormerManager(node.id, hostname_of(node))])
    tx.update(with_removed_node(cluster, node, now))
    for task in list(tx.tasks_of_node(node.id)):
        if TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING:
            status = TaskStatus(now, TaskState.ORPHANED, "the node was removed", container=task.status.container)
            tx.update(replace(task, status=status))
    tx.delete(Node, node.id)
