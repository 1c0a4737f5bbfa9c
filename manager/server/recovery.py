"""Creates a cluster of one manager from the log of a lost cluster or from a backup.

Call the functions only while no manager runs on this node. They block the calling thread.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import replace
from itertools import accumulate
from pathlib import Path
from typing import BinaryIO

from core.codec import encode
from core.errors import FailedPrecondition
from core.host_port import HostPort, parse_host_port
from core.ids import new_id
from core.model import (
    Availability,
    BackupSnapshot,
    Certificate,
    Cluster,
    Gateway,
    Image,
    ImageHolder,
    Node,
    NodeSpec,
    NodeStatus,
    Notifier,
    Release,
    Role,
    Router,
    Secret,
    Service,
    User,
    Volume,
)
from core.model.cluster import FormerManager
from core.settings.labels import TRIAL
from core.settings.volumes import BACKUP, STANDBY
from identity.credentials import Credentials
from identity.keys import new_key_and_csr
from identity.model import NodeIdentity
from manager.ca import first_manager, rotate_tokens, with_removed_node
from manager.releases.restored import delete_unfinished_tasks, repeat_migrations
from manager.rules.epochs import with_new_epoch
from manager.rules.nodes import hostname_of
from manager.rules.releases import newest_release
from manager.state.backup import BlobData, read_copy
from manager.state.log_keys import with_log_key
from manager.state.store import Change, Store, Transaction, View, encode_entry
from manager.state.store.entry import split_changes
from manager.state_migrations import Step, migration_steps
from manager.state_migrations.stack_records import ReadSpec
from manager.storage import targets
from manager.storage.volumes.recovery import awaiting_restore
from manager.transactions.nodes import forget_node
from manager.transactions.secrets_and_configs import add_version
from manager.transactions.superseding import set_expiry
from manager.workloads.cron_runs import restored
from raft import MAX_COMMAND, create_from_copy, force_new_cluster, voters

_MOST_LABELS = MAX_COMMAND // 4
"""In bytes. The cluster's object, which keeps the labels of former nodes, must fit into one Raft entry."""


def remove_other_managers(
    folder: Path, addr: str, identity: NodeIdentity, now: int, log_keys: Sequence[bytes] = (b"",), known_epoch: int = 0
) -> None:
    """Remove all other managers from the cluster whose log is in `folder`. The change is atomic.

    The new epoch comes after `known_epoch`. One of `log_keys` must open the log. Raises FailedPrecondition if the log
    cannot be used.
    """
    store, own_id = Store(), identity.node_id
    addresses = with_log_key(log_keys, lambda key: voters(folder, identity, key)).values()

    def decide(tx: Transaction) -> None:
        lost = [manager for manager in managers_of(tx, addr, addresses) if manager.id != own_id]
        without_other_managers(tx, own_id, now)
        tx.update(with_new_epoch(_cluster(tx), own_id, lost, max(now, known_epoch + 1)))

    def last_changes() -> list[bytes]:
        changes = _changes(store, decide)
        return [encode_entry(part, now, store.spec) for part in split_changes(changes, MAX_COMMAND, store.spec)]

    with_log_key(log_keys, lambda key: force_new_cluster(folder, addr, identity, store, last_changes, key))


def managers_of(view: View, own_addr: str, addresses: Iterable[str] = ()) -> list[FormerManager]:
    """Return the managers. The store lacks their ports, so these come from `addresses`, or else from `own_addr`."""
    ports = {address.host: address.port for address in map(parse_host_port, addresses)}
    own_port = parse_host_port(own_addr).port

    def address_of(host: str) -> str:
        return str(HostPort(host, ports.get(host, own_port))) if host else ""

    managers = (node for node in view.nodes() if node.role is Role.MANAGER)
    return [FormerManager(node.id, hostname_of(node), address_of(node.status.addr)) for node in managers]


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


def read_backup(file: BinaryIO, passphrase: str, keep_blob: Callable[[BlobData], None]) -> tuple[Store, set[str]]:
    """Return the backup's store, and the digests of its blobs.

    `keep_blob` must store a blob of an image on this node. Raises OSError, and the errors of `read_copy`.
    """
    digests: set[str] = set()

    def keep(data: BlobData) -> None:
        keep_blob(data)
        digests.add(data.blob.digest)

    return read_copy(file, passphrase, keep), digests


def start_from(
    store: Store,
    blobs: Set[str],
    folder: Path,
    addr: str,
    host: str,
    now: int,
    read_spec: ReadSpec,
    adapt: Callable[[Transaction], None] = lambda tx: None,
    old_addresses: Iterable[str] = (),
) -> Credentials:
    """Create the log of a new first manager from a backup's store. `folder` must not exist. `addr` is host:port.

    `blobs` are the digests of this node's blobs. `adapt` changes the state. `old_addresses` are those of the backup's
    managers, if they are known. Raises OSError.
    """
    key, csr = new_key_and_csr()
    node, issued = first_manager(_cluster(store), new_id(), csr, Availability.ACTIVE, now)
    node = replace(node, status=NodeStatus(addr=host))

    def replace_nodes(tx: Transaction) -> None:
        lost = managers_of(tx, addr, old_addresses)
        with_first_node(tx, node, now, blobs)
        tx.update(with_new_epoch(_cluster(tx), node.id, lost, now))

    steps: list[Step] = [*migration_steps(store, now, read_spec), replace_nodes, adapt]
    for decide in steps:
        if changes := _changes(store, decide):
            store.apply(store.index + 1, b"", encode_entry(changes, now, store.spec))
    credentials = Credentials(key, issued.certificate, issued.root)
    create_from_copy(folder, addr, credentials.identity, store.index, store.freeze()())
    return credentials


def with_first_node(tx: Transaction, first: Node, now: int, blobs: Set[str] = frozenset()) -> None:
    """Replace all nodes by `first`. Delete the unfinished tasks, so that the orchestrators create new tasks.

    Refuse the old nodes, so that no node belongs to two clusters. The join tokens in the backup may have leaked, so
    replace them. Drop users' tokens and suspend their logins through OIDC: both may have been revoked since. `first`
    becomes the holder of the images whose digests are all in `blobs`. New backups get other tags than those of the
    original cluster, which may still run.
    """
    cluster = rotate_tokens(_cluster(tx), worker=True, manager=True)
    cluster = replace(cluster, restored_at=now, former_nodes=_labels_of_nodes(tx))
    for volume in tx.all(Volume):
        tx.change(volume, cluster_restores=(*volume.cluster_restores, now))
    delete_unfinished_tasks(tx)
    repeat_migrations(tx)
    for job in [service for service in tx.services() if service.cron is not None]:
        tx.update(restored(job, now))
    for release in tx.all(Release):
        if (expiry := release.expiry) is not None and release == newest_release(tx, release.stack):
            set_expiry(tx, release.stack, replace(expiry, is_paused=True))
    for node in list(tx.nodes()):
        cluster = with_removed_node(cluster, node, now)
        tx.delete(Node, node.id)
    for user in tx.all(User):
        has_oidc = bool(user.spec.email or user.spec.account or user.spec.issuer)
        tx.change(user, tokens=(), spec=replace(user.spec, is_suspended=has_oidc))
    for image in tx.all(Image):
        is_restored = all(blob.digest in blobs for blob in image.spec.blobs)
        tx.update(replace(image, holders=(ImageHolder(first.id, now),) if is_restored else ()))
    tx.update(cluster)
    tx.create(first)


def _labels_of_nodes(view: View) -> tuple[NodeSpec, ...]:
    """Return the labels by hostname. Of several nodes with one name, the newest counts."""
    nodes = sorted((node for node in view.nodes() if node.description), key=lambda node: node.meta.created_at)
    labels = {spec.name: spec.labels for spec in _cluster(view).former_nodes}
    labels |= {hostname_of(node): node.spec.labels for node in nodes}
    specs = [NodeSpec(name, own) for name, own in labels.items() if own]
    totals = accumulate(encode(spec).ByteSize() for spec in specs)
    return tuple(spec for spec, total in zip(specs, totals, strict=True) if total <= _MOST_LABELS)


def recover(
    tx: Transaction,
    url: str,
    credentials: bytes,
    at: int,
    volumes: Mapping[str, Sequence[BackupSnapshot]],
    is_trial: bool,
    now: int,
) -> None:
    """Adapt the state of a backup of the time `at` (ns), which was read from `url`. Request restores of `volumes`.

    The target gets this URL and these credentials, because its server may have moved, or its keys may be new.
    """
    if (planned := targets.cluster_plan(tx)) is not None:
        target = planned[0]
        # The backup's own run is still in progress in its state. So it is repeated, and names the new manager.
        backup = replace(target.cluster_backup, data_at=at, error="", failures=0)
        tx.update(replace(target, spec=replace(target.spec, url=url), cluster_backup=backup))
        if (secret := tx.secret_by_name(target.spec.secret)) is not None:
            add_version(tx, Secret, secret.id, credentials, new_id(), keep_services=True)
    for volume in tx.all(Volume):
        if volume.spec.name in volumes:
            tx.update(awaiting_restore(volume, volumes[volume.spec.name], now))
    repeat_migrations(tx)
    if is_trial:
        make_passive(tx)


def make_passive(tx: Transaction) -> None:
    """Remove all that would start tasks, order certificates, send messages, write to a target or stop the cluster.

    The volumes get new ids. Otherwise, the real cluster could later take the trial's copies for its own data.
    """
    for kind in (Service, Release, Router, Certificate, Notifier, Gateway):
        for item in tx.all(kind):
            tx.delete(kind, item.id)
    for volume in tx.all(Volume):
        labels = {**volume.spec.labels, BACKUP: "off", STANDBY: "off"}
        tx.delete(Volume, volume.id)
        tx.create(replace(volume, id=new_id(), spec=replace(volume.spec, labels=frozendict(labels))))
    cluster = _cluster(tx)
    spec = replace(cluster.spec, backup="", backup_check=0, labels=cluster.spec.labels | {TRIAL: "true"})
    tx.update(replace(cluster, spec=spec, epoch=0, founder="", former_managers=()))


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
