"""The cluster and its settings, which Docker calls the swarm spec."""

from dataclasses import replace

from core.errors import InvalidArgument
from core.formats import FORMAT
from core.model import Cluster, ClusterSpec
from core.model.tunnels import Conversion
from core.ports import DATA_PATH_PORT
from core.settings.volumes import parse_policy
from manager.transactions.cluster import Rotations
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.fields import UINT64_MAX, Fields
from pyswarm.daemon.wire.json_types import Json, show_meta, sorted_by_key
from pyswarm.daemon.wire.task_spec import read_log_driver, show_log_driver
from pyswarm.daemon.wire.tls import show_cluster_tls

SUBNET_SIZE = 24
"""The default prefix length of a network's subnet."""
_RAFT = {"LogEntriesForSlowFollowers": 500, "ElectionTick": 10, "HeartbeatTick": 1}
"""Docker's defaults for the Raft settings that pyswarm stores but does not use."""


def read_update(body: object, current: ClusterSpec) -> tuple[ClusterSpec, Rotations]:
    """Return the new spec, and the new root certificate if `body` contains one.

    Omitted settings get their defaults. ForceRotate keeps its value, because a change would create a new root
    certificate. So do pyswarm's own settings, because Docker's clients do not know them. An empty body changes
    no setting: clients send it to rotate a token or the unlock key. Raises InvalidArgument.
    """
    if body in (None, {}):
        return current, Rotations()
    return read_cluster_spec(Fields(body), current.force_rotate)


def read_cluster_spec(fields: Fields, force_rotate: int = 0) -> tuple[ClusterSpec, Rotations]:
    """Return the spec and the root certificate in `fields`. Raises InvalidArgument if a field is invalid.

    For all settings except the limit of the task history, 0 means the default. `force_rotate` is the default of
    ForceRotate.
    """
    spec = ClusterSpec(
        labels=fields.labels("Labels"),
        force_rotate=force_rotate,
        volume_placement=_read_volume_placement(fields),
        image_cache=fields.text("ImageCache"),
        encrypt_networks=fields.maybe_flag("EncryptNetworks"),
        release_policy=fields.text("ReleasePolicy"),
        release_history=fields.maybe_integer("ReleaseHistory"),
        log_limit=fields.maybe_integer("LogLimit"),
        backup=fields.text("Backup"),
        backup_check=fields.maybe_integer("BackupCheck"),
        node_grace_period=fields.maybe_integer("NodeGracePeriod"),
        **_read_orchestration(fields.child("Orchestration")),
        **_read_raft(fields.child("Raft")),
    )
    spec = replace(spec, name=fields.text("Name") or spec.name)
    if (dispatcher := fields.child("Dispatcher")) is not None:
        spec = replace(spec, heartbeat_period=dispatcher.integer("HeartbeatPeriod") or spec.heartbeat_period)
    if (defaults := fields.child("TaskDefaults")) is not None:
        spec = replace(spec, log_driver=read_log_driver(defaults.child("LogDriver")))
    if (encryption := fields.child("EncryptionConfig")) is not None:
        spec = replace(spec, auto_lock=encryption.flag("AutoLockManagers"))
    ca = fields.child("CAConfig")
    return (spec, Rotations()) if ca is None else _read_authority(ca, spec)


def _read_volume_placement(fields: Fields) -> str:
    """Return an empty string if the setting is absent. The leader then keeps the present value."""
    text = fields.text("VolumePlacement")
    try:
        return text and parse_policy(text).value
    except InvalidArgument as error:
        raise InvalidArgument(f"invalid {fields.name('VolumePlacement')} {text!r}: {error.message}") from None


def _read_orchestration(fields: Fields | None) -> Json:
    limit = fields and fields.maybe_integer("TaskHistoryRetentionLimit", low=-(2**31), high=2**31 - 1)
    return omit_none(task_history_limit=limit)


def _read_raft(fields: Fields | None) -> Json:
    if fields is None:
        return {}
    # Docker's defaults are stored as zeros, like omitted settings.
    slow, election, heartbeat = (
        0 if (number := fields.integer(key)) == default else number for key, default in _RAFT.items()
    )
    return omit_zero(
        snapshot_interval=fields.integer("SnapshotInterval"),
        keep_old_snapshots=fields.integer("KeepOldSnapshots"),
        log_entries_for_slow_followers=slow,
        election_tick=election,
        heartbeat_tick=heartbeat,
    )


def _read_authority(ca: Fields, base: ClusterSpec) -> tuple[ClusterSpec, Rotations]:
    if ca.children("ExternalCAs"):
        raise InvalidArgument(
            f"{ca.name('ExternalCAs')} cannot be set: pyswarm's managers sign certificates themselves. To use your "
            "own root certificate, set SigningCACert and SigningCAKey"
        )
    expiry = ca.integer("NodeCertExpiry") or base.node_cert_expiry
    forced = ca.integer("ForceRotate", high=UINT64_MAX) or base.force_rotate
    cert, key = ca.text("SigningCACert").strip(), ca.text("SigningCAKey").strip()
    spec = replace(base, node_cert_expiry=expiry, force_rotate=forced)
    return spec, Rotations(root_cert=cert.encode(), root_key=key.encode())


def show_cluster_spec(spec: ClusterSpec) -> api.ClusterSpec:
    return {
        "Name": spec.name,
        "Labels": sorted_by_key(spec.labels),
        "Orchestration": {"TaskHistoryRetentionLimit": spec.task_history_limit},
        "Raft": {
            "SnapshotInterval": spec.snapshot_interval,
            "KeepOldSnapshots": spec.keep_old_snapshots,
            "LogEntriesForSlowFollowers": spec.log_entries_for_slow_followers or _RAFT["LogEntriesForSlowFollowers"],
            "ElectionTick": spec.election_tick or _RAFT["ElectionTick"],
            "HeartbeatTick": spec.heartbeat_tick or _RAFT["HeartbeatTick"],
        },
        "Dispatcher": {"HeartbeatPeriod": spec.heartbeat_period},
        "CAConfig": {"NodeCertExpiry": spec.node_cert_expiry, **omit_zero(ForceRotate=spec.force_rotate)},
        "TaskDefaults": omit_none(LogDriver=show_log_driver(spec.log_driver) if spec.log_driver else None),
        "EncryptionConfig": {"AutoLockManagers": spec.auto_lock},
        **omit_zero(VolumePlacement=spec.volume_placement, ImageCache=spec.image_cache),  # not in Docker's API
        **omit_none(EncryptNetworks=spec.encrypt_networks),
        **omit_zero(ReleasePolicy=spec.release_policy, ReleaseHistory=spec.release_history, Backup=spec.backup),
        **omit_none(LogLimit=spec.log_limit, BackupCheck=spec.backup_check, NodeGracePeriod=spec.node_grace_period),
    }


def show_cluster(cluster: Cluster) -> api.Cluster:
    """Return the cluster without its join tokens, for `docker info`."""
    return {
        **show_meta(cluster.id, cluster.meta),
        "Spec": show_cluster_spec(cluster.spec),
        "TLSInfo": show_cluster_tls(cluster.root_ca),
        "RootRotationInProgress": cluster.root_ca.rotation is not None,
        "DefaultAddrPool": list(cluster.address_pools) or None,
        "SubnetSize": cluster.subnet_size or SUBNET_SIZE,
        "DataPathPort": cluster.data_path_port or DATA_PATH_PORT,
        "FeatureLevel": FORMAT,  # not in Docker's API
        **omit_none(NetworkConversion=_show_conversion(cluster.conversion) if cluster.conversion else None),
    }


def _show_conversion(conversion: Conversion) -> api.NetworkConversion:
    stage = "failed" if conversion.error else conversion.stage.name.lower()
    return {"Stage": stage, "WaitsFor": list(conversion.awaited), "Error": conversion.error}


def show_swarm(cluster: Cluster) -> api.Swarm:
    """Return the cluster with its join tokens."""
    tokens = {"Worker": cluster.root_ca.worker_token, "Manager": cluster.root_ca.manager_token}
    lost = {item.id: item.hostname for item in cluster.former_managers if item.epoch and item.epoch == cluster.epoch}
    return {**show_cluster(cluster), "JoinTokens": tokens, **omit_none(LostManagers=lost or None)}
