"""Validation of the settings of the cluster and its nodes."""

from core.clock import MILLISECOND, SECOND
from core.docker.image_cache import OFF, ON
from core.errors import InvalidArgument
from core.model import ClusterSpec, NodeSpec
from core.settings import log_limit
from core.settings.releases import KEPT_RECORDS, SAFE, SWARM
from core.settings.volumes import SHORTEST_INTERVAL, Policy, parse_backup
from core.timing import LONGEST_NODE_WAIT
from manager.validation.checks import check_count, check_duration, check_size

MIN_HEARTBEAT = 100 * MILLISECOND
MAX_HEARTBEAT = 3600 * SECOND
MIN_CERT_EXPIRY = 3600 * SECOND
MAX_OLD_SNAPSHOTS = 100


def validate_cluster_spec(spec: ClusterSpec) -> None:
    if spec.name != "default":
        raise InvalidArgument(f"a cluster cannot be called {spec.name!r}: its name is always 'default'")
    check_duration("the heartbeat period", spec.heartbeat_period, MIN_HEARTBEAT)
    if spec.heartbeat_period > MAX_HEARTBEAT:
        raise InvalidArgument("the heartbeat period must be at most 1h0m0s, so that lost nodes are detected")
    if not 0 <= (spec.node_grace_period or 0) <= LONGEST_NODE_WAIT:
        raise InvalidArgument("the grace period of nodes must be from 0s to 5m0s: write it like 30s")
    check_duration("the node certificates' expiry", spec.node_cert_expiry, MIN_CERT_EXPIRY)
    if spec.snapshot_interval < 1:
        raise InvalidArgument("the snapshot interval must be at least 1 log entry")
    check_count("the number of older snapshots", spec.keep_old_snapshots)
    if spec.keep_old_snapshots > MAX_OLD_SNAPSHOTS:
        raise InvalidArgument(
            f"at most {MAX_OLD_SNAPSHOTS} older snapshots can be kept, because each contains the cluster's whole state"
        )
    if spec.log_driver is not None and spec.log_driver.options and not spec.log_driver.name:
        raise InvalidArgument("log driver options need the driver's name, such as json-file")
    if spec.volume_placement not in ("", *Policy):
        raise InvalidArgument(f"invalid volume placement {spec.volume_placement!r}: use pin, move, prefer or any")
    if spec.image_cache not in ("", ON, OFF):
        raise InvalidArgument(f"invalid setting of the image cache {spec.image_cache!r}: use on or off")
    if spec.release_policy not in ("", SAFE, SWARM):
        raise InvalidArgument(f"invalid release policy {spec.release_policy!r}: use {SAFE} or {SWARM}")
    if not 0 <= (spec.release_history or 0) <= KEPT_RECORDS:
        raise InvalidArgument(f"invalid release history {spec.release_history}: use a number from 0 to {KEPT_RECORDS}")
    if spec.log_limit and spec.log_limit < log_limit.SMALLEST:
        raise InvalidArgument("the limit of logs must be at least 64k: write it like 50m, or 0 for no limit")
    if spec.backup_check:
        check_duration("the interval of the checks of backups", spec.backup_check, SHORTEST_INTERVAL)
    try:
        parse_backup(spec.backup or OFF)
    except InvalidArgument as error:
        raise InvalidArgument(f"invalid plan of backups {spec.backup!r}: {error.message}") from None
    check_size(spec)


def validate_node_spec(spec: NodeSpec) -> None:
    if "" in spec.labels:
        raise InvalidArgument("a label of a node needs a name: write it like disk=ssd")
    check_size(spec)
