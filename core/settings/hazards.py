"""The codes for what a change would do to data. manager.hazards has the rules."""

from enum import StrEnum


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
