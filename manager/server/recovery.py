"""Creates a cluster of one manager from the log of a lost cluster or from a backup.

Call the functions only while no manager runs on this node. They block the calling thread.
"""

from collections.abc import Callable, Sequence, Set
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO

from core.errors import FailedPrecondition
from core.ids import new_id
from core.model import Availability, Cluster, Image, ImageHolder, Node, NodeStatus, Role, Task
from identity.credentials import Credentials
from identity.keys import new_key_and_csr
from identity.model import NodeIdentity
from manager.ca import first_manager, rotate_tokens, with_removed_node
from manager.control.nodes import forget_node
from manager.state.backup import BlobData, read_copy
from manager.state.log_keys import with_log_key
from manager.state.store import Change, Store, Transaction, View, encode_entry
from manager.workloads.cron_runs import restored
from raft import MAX_COMMAND, create_from_copy, force_new_cluster


def remove_other_managers(
    folder: Path, addr: str, identity: NodeIdentity, now: int, log_keys: Sequence[bytes] = (b"",)
) -> None:
    """Remove all other managers from the cluster whose log is in `folder`. The change is atomic.

    One of `log_keys` must open the log. Raises FailedPrecondition if the log cannot be used.
    """
    store = Store()

    def last_changes() -> list[bytes]:
        return _entries(_changes(store, lambda tx: without_other_managers(tx, identity.node_id, now)), now, store)

    with_log_key(log_keys, lambda key: force_new_cluster(folder, addr, identity, store, last_changes, key))


def without_other_managers(tx: Transaction, own_id: str, now: int) -> None:
    """Remove the other managers from the cluster. If they start again, they are refused.

    They are not demoted, because a demoted manager deletes its log. That log may have more entries than this manager's
    log. Raises FailedPrecondition if this manager is not in the store.
    """
    own = tx.node(own_id)
    if own is None:
        raise FailedPrecondition(
            "the log on this node does not contain the cluster's state; run the command on "
            "another manager, or restore a backup"
        )
    for node in list(tx.nodes()):
        if node.role is Role.MANAGER and node.id != own_id:
            forget_node(tx, node, now)
    if Role.WORKER in (own.role, own.spec.role):
        tx.update(replace(own, role=Role.MANAGER, spec=replace(own.spec, role=Role.MANAGER)))


def restore(
    file: BinaryIO,
    passphrase: str,
    folder: Path,
    addr: str,
    host: str,
    now: int,
    keep_blob: Callable[[BlobData], None] = lambda _: None,
) -> Credentials:
    """Create the log of a new first manager from a backup. `folder` must not exist. `addr` is host:port.

    `keep_blob` must store a blob of an image on this node. Raises OSError, and the errors of `read_copy`.
    """
    digests: set[str] = set()

    def keep(data: BlobData) -> None:
        keep_blob(data)
        digests.add(data.blob.digest)

    store = read_copy(file, passphrase, keep)
    key, csr = new_key_and_csr()
    node, issued = first_manager(_cluster(store), new_id(), csr, Availability.ACTIVE, now)
    node = replace(node, status=NodeStatus(addr=host))
    changes = _changes(store, lambda tx: with_first_node(tx, node, now, digests))
    store.apply(store.index + 1, b"", encode_entry(changes, now, store.spec))
    credentials = Credentials(key, issued.certificate, issued.root)
    create_from_copy(folder, addr, credentials.identity, store.index, store.freeze()())
    return credentials


def with_first_node(tx: Transaction, first: Node, now: int, blobs: Set[str] = frozenset()) -> None:
    """Replace all nodes by `first`. Delete all tasks, so that the orchestrators create new tasks.

    Refuse the old nodes, so that no node belongs to two clusters. The join tokens in the backup may have leaked, so
    replace them. `first` becomes the holder of the images whose digests are all in `blobs`.
    """
    cluster = rotate_tokens(_cluster(tx), worker=True, manager=True)
    for task in list(tx.tasks()):
        tx.delete(Task, task.id)
    for job in [service for service in tx.services() if service.cron is not None]:
        tx.update(restored(job, now))
    for node in list(tx.nodes()):
        cluster = with_removed_node(cluster, node, now)
        tx.delete(Node, node.id)
    for image in tx.all(Image):
        is_restored = all(blob.digest in blobs for blob in image.spec.blobs)
        tx.update(replace(image, holders=(ImageHolder(first.id, now),) if is_restored else ()))
    tx.update(cluster)
    tx.create(first)


def _cluster(view: View) -> Cluster:
    assert view.cluster is not None
    return view.cluster


def _changes(store: Store, decide: Callable[[Transaction], None]) -> list[Change]:
    transaction = store.transaction()
    try:
        decide(transaction)
        return transaction.changes()
    finally:
        transaction.rollback()


def _entries(changes: Sequence[Change], now: int, store: Store) -> list[bytes]:
    entry = encode_entry(changes, now, store.spec)
    if len(entry) <= MAX_COMMAND or len(changes) == 1:
        return [entry]
    half = len(changes) // 2
    return [*_entries(changes[:half], now, store), *_entries(changes[half:], now, store)]
