"""The reasons for which managers stop tasks. The codes are stored, and clients get them, so they never change."""

from enum import StrEnum

INTERRUPTED = "its engine has stopped it, as at a shutdown or for `docker stop`"
"""The reason for a stop that no manager has requested."""


class StopReason(StrEnum):
    ENDED = "ended"
    UPDATE = "update"
    SWITCHED = "switched"
    UNDONE = "undone"
    CANARY_ENDED = "canary-ended"
    REPLACED = "replaced"
    NOT_NEEDED = "not-needed"
    SCALED_DOWN = "scaled-down"
    SERVICE_STOPPED = "service-stopped"
    REBALANCE = "rebalance"
    DRAIN = "drain"
    CONSTRAINT = "constraint"
    TEAM = "team"
    RESOURCES = "resources"
    ENCRYPTION = "encryption"
    NODE_HANGS = "node-hangs"
    NODE_DOWN = "node-down"
    NODE_REMOVED = "node-removed"
    VOLUME_MOVE = "volume-move"
    VOLUME_RESTORE = "volume-restore"
    VOLUME_CHANGED = "volume-changed"
    BACKUP = "backup"
    RUN_ENDED = "run-ended"
    RELEASE_ENDED = "release-ended"
    MAIN_STOPPED = "main-stopped"
    REGROUPED = "regrouped"
    SERVICE_REMOVED = "service-removed"


_TEXTS: dict[str, str] = {
    StopReason.ENDED: "it has ended by itself",
    StopReason.UPDATE: "replaced in an update or restart",
    StopReason.SWITCHED: "replaced in an update or restart",
    StopReason.UNDONE: "its update was undone or replaced",
    StopReason.CANARY_ENDED: "its canary update has ended",
    StopReason.REPLACED: "another task of its replica has taken over",
    StopReason.NOT_NEEDED: "the task that it was to replace stays",
    StopReason.SCALED_DOWN: "fewer tasks are wanted",
    StopReason.SERVICE_STOPPED: "its service was stopped",
    StopReason.REBALANCE: "moved by the rebalance",
    StopReason.DRAIN: "the node is drained",
    StopReason.CONSTRAINT: "the node no longer meets its constraints",
    StopReason.TEAM: "the node is no longer open to its team",
    StopReason.RESOURCES: "the node no longer has its reserved resources",
    StopReason.ENCRYPTION: "the node can no longer encrypt its networks",
    StopReason.NODE_HANGS: "it could not start, because the node's disk or engine hung",
    StopReason.NODE_DOWN: "the node is down",
    StopReason.NODE_REMOVED: "the node was removed",
    StopReason.VOLUME_MOVE: "its volume is being moved",
    StopReason.VOLUME_RESTORE: "its volume is being restored",
    StopReason.VOLUME_CHANGED: "its volume has another home or other data",
    StopReason.BACKUP: "its volume is being backed up",
    StopReason.RUN_ENDED: "its run has ended",
    StopReason.RELEASE_ENDED: "its release has failed, or was cancelled or superseded",
    StopReason.MAIN_STOPPED: "its main task has ended or is replaced",
    StopReason.REGROUPED: "its service has joined or left a group of sidecars",
    StopReason.SERVICE_REMOVED: "its service was removed",
}


def stop_text(reason: str) -> str:
    """Return the reason in words. Return the code itself if only a later version knows it."""
    return _TEXTS.get(reason, reason)
