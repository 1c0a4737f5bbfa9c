"""The flags for the cluster's settings, which `init` and `update` share."""

import click

from core.settings import releases
from core.settings.volumes import Policy
from pyswarm.cli.parsing.commands import CommandFunction, FlagValue
from pyswarm.cli.parsing.options import (
    COUNT,
    NUMBER,
    PERIOD,
    POSITIVE_COUNT,
    POSITIVE_DURATION,
    SIZE,
    Choice,
    Parsed,
)
from pyswarm.common import api
from pyswarm.common.json_objects import put_at

SETTINGS = (
    (
        "dispatcher_heartbeat",
        PERIOD,
        "Dispatcher",
        "HeartbeatPeriod",
        "Time between node heartbeats (default 1s).",
    ),
    (
        "node_grace_period",
        POSITIVE_DURATION,
        "",
        "NodeGracePeriod",
        "Time for which a node that is down keeps its tasks, as it may only have stalled (at most 5m; default 20s).",
    ),
    (
        "cert_expiry",
        PERIOD,
        "CAConfig",
        "NodeCertExpiry",
        "Validity of node certificates (minimum 1h, default 2160h).",
    ),
    (
        "task_history_limit",
        NUMBER,
        "Orchestration",
        "TaskHistoryRetentionLimit",
        "Number of tasks to keep for each slot (default 5).",
    ),
    ("snapshot_interval", POSITIVE_COUNT, "Raft", "SnapshotInterval", "Number of log entries between Raft snapshots."),
    ("max_snapshots", COUNT, "Raft", "KeepOldSnapshots", "Number of older Raft snapshots to keep (default 0)."),
    (
        "volume_placement",
        Choice([*map(str, Policy)]),
        "",
        "VolumePlacement",
        "What a task does if the node of its volume cannot run it, unless the volume has its own setting: see "
        "`pyswarm volume update --help` (default pin).",
    ),
    (
        "image_cache",
        Choice(["on", "off"]),
        "",
        "ImageCache",
        "Whether the cluster pulls each image from its registry once, and keeps it for all nodes (default off).",
    ),
    (
        "release_policy",
        Choice([releases.SAFE, releases.SWARM]),
        "",
        "ReleasePolicy",
        "The defaults of `pyswarm stack deploy`. With safe, new tasks get requests only when they are ready, and the "
        "cluster undoes a failed release; swarm has Docker's defaults (default safe; swarm in upgraded clusters).",
    ),
    (
        "release_history",
        COUNT,
        "",
        "ReleaseHistory",
        "Number of each stack's successful releases whose specs, images and secrets are kept for "
        "`pyswarm stack rollback` (at most 20; default 5; 0 in upgraded clusters).",
    ),
    (
        "log_limit",
        SIZE,
        "",
        "LogLimit",
        "Size to which each new task's log is limited, unless its service or its engine sets max-size or another "
        "driver; 0 for no limit (default 50m; none in upgraded clusters).",
    ),
    (
        "backup",
        Parsed("plan", str),
        "",
        "Backup",
        "Where and when the cluster backs up itself and each volume with a home that has no plan of its own, like "
        "'offsite every=1h keep=24h,7d,4w', or off (default off).",
    ),
    (
        "backup_check",
        POSITIVE_DURATION,
        "",
        "BackupCheck",
        "Time between two checks of each backup target, which read an eighth of its data; 0 for none (default 168h).",
    ),
)
"""The flags for the cluster's settings: name, type, section in the API (if any), field in the section, help."""


def setting_options[F: CommandFunction](function: F) -> F:
    for name, kind, _, _, text in reversed(SETTINGS):
        function = click.option(f"--{name.replace('_', '-')}", type=kind, help=text)(function)
    return function


def with_settings(spec: api.ClusterSpec, given: dict[str, FlagValue]) -> api.ClusterSpec:
    """Write the settings that are not None into `spec`, and return it."""
    for name, _, section, field, _ in SETTINGS:
        if given[name] is not None:
            put_at(spec, [section, field] if section else [field], given[name])
    return spec
