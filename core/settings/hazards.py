"""The codes for what a change would do to data, and the texts that clients need. manager.hazards has the rules."""

from enum import StrEnum

SHARE_DATA = "To deploy anyway, add --share-data"


class HazardCode(StrEnum):
    """The values never change."""

    SECOND_WRITER = "second-writer"
    FOREIGN_VOLUME = "foreign-volume"
    OTHER_PROJECT = "other-project"
    CHECKOUT = "checkout"
    LEFT_OVER = "left-over"
    HIDDEN = "hidden"
    SPLIT = "split"
    DELETED = "deleted"
    UNNAMED_VOLUME = "unnamed-volume"
    STOPPED = "stopped"
    RESTARTED = "restarted"
    MOVED = "moved"
    SETTINGS = "settings"
    BACKUP_KEYS = "backup-keys"
    MIGRATION = "migration"
    QUORUM = "quorum"


def on_foreign_volume(stack: str, volume: str) -> str:
    return (
        f"the stack {stack} mounts the volume {volume} too, so both would use the same data: choose another name, or "
        "write `external: true` to share it"
    )


def on_unnamed_volume(service: str, path: str) -> str:
    return (
        f"the data of {service} in {path} is lost with each task, because its image declares a volume there that has "
        "no name: to keep it, mount a named volume at this path"
    )
