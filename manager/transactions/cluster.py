"""Transactions that change the cluster object."""

from dataclasses import dataclass, field, replace

from core.docker.image_cache import OFF
from core.errors import FailedPrecondition, InvalidArgument, OutOfSequence
from core.model import Cluster, ClusterSpec
from core.settings.releases import SWARM
from core.settings.volumes import parse_backup
from identity.certificates import root_fingerprint
from identity.root import check_root, create_root
from manager.ca.cluster import rotate_tokens, with_unlock_key
from manager.ca.rotation import begin_rotation, signing
from manager.dispatcher.info import time_on_former_period
from manager.networks.conversion import with_choice
from manager.state.store import Transaction, View
from manager.storage.volumes.runs import why_no_target


@dataclass(frozen=True, slots=True)
class Rotations:
    """The keys and tokens that `update_cluster` replaces."""

    worker_token: bool = False
    manager_token: bool = False
    unlock_key: bool = False
    root_cert: bytes = b""
    """The new root certificate (PEM), with the key `root_key`. If empty, a change of the spec's `force_rotate` creates
    a new root."""
    root_key: bytes = field(default=b"", repr=False)


def read_cluster(view: View) -> Cluster:
    """Return the cluster object. Raise FailedPrecondition on a manager whose store is still empty."""
    cluster = view.cluster
    if cluster is None:
        raise FailedPrecondition("the cluster is being formed; try again in a moment")
    return cluster


def without_keys(cluster: Cluster) -> Cluster:
    """Return `cluster` without its private keys and its unlock key. Only managers may have these keys."""
    root_ca = replace(cluster.root_ca, key=b"")
    if root_ca.rotation is not None:
        root_ca = replace(root_ca, rotation=replace(root_ca.rotation, key=b""))
    return replace(cluster, root_ca=root_ca, unlock_key=b"")


def update_cluster(tx: Transaction, version: int, spec: ClusterSpec, rotations: Rotations, now: int) -> None:
    """Replace the cluster's spec, and the tokens and keys that `rotations` selects.

    Raise OutOfSequence if `version` is outdated, and InvalidArgument if the new root certificate is unusable. Raise
    FailedPrecondition if the current root certificate has expired, or if the backup target does not exist. Also raise
    the errors of `with_choice`.
    """
    cluster = read_cluster(tx)
    if cluster.meta.version != version:
        raise OutOfSequence
    cluster = with_choice(tx, cluster, spec.encrypt_networks)
    spec = _merged_spec(tx, spec, cluster.spec)
    forced = spec.force_rotate != cluster.spec.force_rotate
    if spec.heartbeat_period < cluster.spec.heartbeat_period:
        cluster = _with_former_heartbeat(tx, cluster, now)
    cluster = rotate_tokens(replace(cluster, spec=spec), worker=rotations.worker_token, manager=rotations.manager_token)
    cluster = with_unlock_key(cluster, rotate=rotations.unlock_key)
    tx.update(_with_root(cluster, rotations, forced, now))


def _with_former_heartbeat(view: View, cluster: Cluster, now: int) -> Cluster:
    """Record the period that is being lowered, so that a new leader waits for the agents that still use it."""
    former = cluster.spec.heartbeat_period
    if time_on_former_period(view, timeout_factor=1, now=now):
        former = max(former, cluster.former_heartbeat_period)
    return replace(cluster, former_heartbeat_period=former, heartbeat_lowered_at=now)


def _merged_spec(view: View, given: ClusterSpec, present: ClusterSpec) -> ClusterSpec:
    """Return `given` with the present values of the settings that it omits, as Docker's clients do."""
    release_history = present.release_history
    if given.release_history is not None:
        release_history = given.release_history or None  # 0 restores the default
    return replace(
        given,
        encrypt_networks=present.encrypt_networks,
        volume_placement=given.volume_placement or present.volume_placement,
        image_cache=_merged_text(given.image_cache, present.image_cache, cleared_by=OFF),
        release_policy=_merged_text(given.release_policy, present.release_policy, cleared_by=SWARM),
        release_history=release_history,
        log_limit=present.log_limit if given.log_limit is None else given.log_limit,
        backup=_backup_plan(view, given.backup, present.backup),
        backup_check=present.backup_check if given.backup_check is None else given.backup_check,
        node_grace_period=present.node_grace_period if given.node_grace_period is None else given.node_grace_period,
    )


def _merged_text(given: str, present: str, cleared_by: str) -> str:
    if given == cleared_by:
        return ""
    return given or present


def _backup_plan(view: View, given: str, present: str) -> str:
    if given in ("", present):
        return present
    if (plan := parse_backup(given)) is None:
        return ""
    if reason := why_no_target(view, plan.target):
        raise FailedPrecondition(reason)
    return given


def _with_root(cluster: Cluster, rotations: Rotations, forced: bool, now: int) -> Cluster:
    """Return `cluster` with a rotation to the requested root, unless this root already signs the cluster's
    certificates."""
    if rotations.root_key and not rotations.root_cert:
        raise InvalidArgument("a root's key was given without its certificate: give both")
    if not rotations.root_cert:
        return begin_rotation(cluster, *create_root(now), now) if forced else cluster
    current = signing(cluster.root_ca).cert
    if not rotations.root_key:
        if root_fingerprint(rotations.root_cert) == root_fingerprint(current):
            return cluster
        raise InvalidArgument(
            "a root certificate was given without its key: give both, because pyswarm does not support external "
            "certificate authorities"
        )
    cert, key = check_root(rotations.root_cert, rotations.root_key, now)
    return cluster if cert == current else begin_rotation(cluster, cert, key, now)
