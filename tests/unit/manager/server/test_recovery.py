"""Tests the cluster's objects after `--force-new-cluster` and after the restore of a backup.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace
from io import BytesIO
from pathlib import Path

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument, PermissionDenied
from core.ids import new_id
from core.model import Cluster, Node, NodeSpec, NodeState, NodeStatus, Role, Task, TaskState, TaskStatus
from identity.model import NodeIdentity
from identity.root import root_digest
from identity.tokens import parse_token
from manager.ca import authorize, new_cluster
from manager.server.recovery import (
    read_backup,
    remove_other_managers,
    start_from,
    with_first_node,
    without_other_managers,
)
from manager.state.backup import sealed, write_copy
from manager.state.store import Store, Transaction, encode_entry
from proto.access_pb2 import MEMBERS
from pyswarm.daemon.wire.service import read_service_spec
from raft import MAX_COMMAND, codec, create_from_copy
from raft.storage import state
from tests.support.memory.small_cluster import SmallCluster, spec

NOW = 1_700_000_000 * SECOND
PASSPHRASE = "correct horse battery staple"


def manager(node_id: str, role: Role = Role.MANAGER, wanted: Role = Role.MANAGER) -> Node:
    return Node(id=node_id, role=role, spec=NodeSpec(role=wanted), status=NodeStatus(NodeState.READY))


@pytest.fixture
def cluster() -> SmallCluster:
    """A cluster with three managers, two workers and a worker that is being promoted."""
    made = SmallCluster(nodes=2)
    for node in (manager("m1"), manager("m2"), manager("m3"), manager("promoted", role=Role.WORKER)):
        made.put_node(node)
    return made


def test_RFT_05_other_managers_are_removed_and_refused(cluster: SmallCluster) -> None:
    web = cluster.create(spec(6))
    cluster.run_agents()
    workers = {node.id: node for node in cluster.store.nodes() if node.role is Role.WORKER}
    cluster.write(lambda tx: without_other_managers(tx, "m2", NOW))
    left = {node.id: node for node in cluster.store.nodes()}
    assert left.keys() == {"m2", "promoted", "node-0", "node-1"}
    assert {node_id: left[node_id] for node_id in workers} == workers
    for node_id in ("m1", "m3"):
        with pytest.raises(PermissionDenied, match="leave --force` on it and join again"):
            authorize(cluster.store, NodeIdentity(node_id, Role.MANAGER, "cluster"), MEMBERS)
    cluster.lead()
    cluster.settle()
    cluster.run_agents()
    assert len(cluster.running(web.id)) == 6
    assert {task.node_id for task in cluster.running(web.id)} <= left.keys()


@pytest.mark.parametrize("role", Role)
def test_remaining_manager_is_not_demoted(cluster: SmallCluster, role: Role) -> None:
    cluster.put_node(manager("m2", wanted=Role.WORKER, role=role))
    cluster.write(lambda tx: without_other_managers(tx, "m2", NOW))
    assert cluster.node("m2").spec.role is cluster.node("m2").role is Role.MANAGER


def test_removal_of_lost_managers_may_need_several_log_entries(tmp_path: Path) -> None:
    cluster, folder = SmallCluster(), tmp_path / "raft"
    own, lost = manager(new_id()), manager(new_id())
    for node in (own, lost):
        cluster.put_node(node)
    web = cluster.create(spec(0))
    running = TaskStatus(NOW, TaskState.RUNNING, "started")

    def run(tx: Transaction) -> None:
        for slot in range(1, 3001):
            task = Task(id=new_id(), service_id=web.id, slot=slot, node_id=lost.id, spec=web.spec.task, status=running)
            tx.create(replace(task, spec_version=web.spec_version))

    for _ in range(3):
        cluster.write(run)
    identity = NodeIdentity(own.id, Role.MANAGER, new_id())
    create_from_copy(folder, "192.0.2.1:2377", identity, cluster.store.index, cluster.store.freeze()())
    remove_other_managers(folder, "192.0.2.1:2377", identity, NOW)
    held = state.load(folder, identity.cluster_id, identity.node_id)
    held.journal.close()
    store = cluster.store
    bodies = [(entry.idx, codec.decode_command(entry.command)[1]) for entry in held.journal.entries]
    entries = [(index, body) for index, body in bodies if isinstance(body, bytes)]
    assert len(entries) > 1
    for index, entry in entries:
        assert len(entry) <= MAX_COMMAND
        store.apply(index, b"", entry)
    assert [node.id for node in store.nodes()] == [own.id]
    assert [task.status.state for task in store.tasks()] == [TaskState.ORPHANED] * 9000


def test_log_without_the_clusters_state_is_refused() -> None:
    transaction = Store().transaction()
    with pytest.raises(FailedPrecondition, match="run the command on another manager, or restore a backup"):
        without_other_managers(transaction, "m1", NOW)


def test_restored_cluster_keeps_settings_and_services_and_replaces_the_tasks(cluster: SmallCluster) -> None:
    web = cluster.create(spec(3))
    cluster.run_agents()
    before, old_tasks = cluster.store.cluster, {task.id for task in cluster.tasks(web.id)}
    assert before is not None
    assert len(cluster.running(web.id)) == 3
    cluster.write(lambda tx: with_first_node(tx, manager("first"), NOW))
    assert [node.id for node in cluster.store.nodes()] == ["first"]
    assert cluster.tasks(web.id) == []
    after = cluster.store.cluster
    assert after is not None
    assert (after.id, after.spec, after.root_ca.cert) == (before.id, before.spec, before.root_ca.cert)
    assert cluster.service(web.id).spec == web.spec
    cluster.lead()
    cluster.settle()
    cluster.run_agents()
    assert [task.node_id for task in cluster.running(web.id)] == ["first"] * 3
    assert not old_tasks & {task.id for task in cluster.tasks(web.id)}


def test_nodes_of_the_lost_cluster_are_refused(cluster: SmallCluster) -> None:
    cluster.write(lambda tx: with_first_node(tx, manager("first"), NOW))
    for node_id in ("m1", "node-0"):
        with pytest.raises(PermissionDenied, match="leave --force` on it and join again"):
            authorize(cluster.store, NodeIdentity(node_id, Role.MANAGER, "cluster"), MEMBERS)


@pytest.fixture
def backup(monkeypatch: pytest.MonkeyPatch) -> bytes:
    """A backup of a cluster with one node and one service."""
    monkeypatch.setattr(sealed, "_SCRYPT_N", 2)
    store = Store()
    small = SmallCluster(nodes=1)
    small.create(spec(2))
    made = small.store.transaction()
    made.delete(Cluster, "cluster")
    made.create(new_cluster(NOW, new_id))
    changes = made.changes()
    made.rollback()
    store.restore(small.store.index, small.store.freeze()())
    store.apply(store.index + 1, b"", encode_entry(changes, NOW, store.spec))
    return b"".join(write_copy(store, PASSPHRASE))


def test_restored_manager_has_the_root_certificate_of_the_backup(tmp_path: Path, backup: bytes) -> None:
    folder = tmp_path / "raft"
    store, blobs = read_backup(BytesIO(backup), PASSPHRASE, lambda blob: None)
    credentials = start_from(store, blobs, folder, "192.0.2.1:2377", "192.0.2.1", NOW, read_service_spec)
    identity = credentials.identity
    held = state.load(folder, identity.cluster_id, identity.node_id)
    held.journal.close()
    assert list(held.membership.current.voters) == [identity.node_id]
    assert held.snapshot is not None
    store = Store()
    store.restore(held.snapshot.index, held.snapshot.chunks())
    assert store.cluster is not None
    assert (identity.role, identity.cluster_id) == (Role.MANAGER, store.cluster.id)
    assert credentials.bundle.root == store.cluster.root_ca.cert
    (own,) = store.nodes()
    assert (own.id, own.role, own.status.addr) == (identity.node_id, Role.MANAGER, "192.0.2.1")
    assert [service.spec.name for service in store.services()] == ["web"]


def test_join_tokens_of_the_backup_are_replaced(cluster: SmallCluster) -> None:
    before = new_cluster(NOW, lambda: "cluster")
    cluster.write(lambda tx: tx.update(replace(before, meta=tx.cluster.meta)))
    cluster.write(lambda tx: with_first_node(tx, manager("first"), NOW))
    after = cluster.store.cluster
    assert after is not None
    old = {before.root_ca.worker_token, before.root_ca.manager_token}
    new = {after.root_ca.worker_token, after.root_ca.manager_token}
    assert not old & new
    digests = {parse_token(token).digest for token in new}
    assert digests == {root_digest(after.root_ca.cert)}


@pytest.mark.parametrize("keep", [0.0, 0.5, 0.99])
def test_truncated_backup_is_refused(backup: bytes, keep: float) -> None:
    with pytest.raises(InvalidArgument, match="backup"):
        read_backup(BytesIO(backup[: int(keep * len(backup))]), PASSPHRASE, lambda blob: None)
