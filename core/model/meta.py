"""The metadata of every stored object. Times are nanoseconds since the epoch; 0 means none."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Meta:
    """Fields that only the store sets."""

    version: int = 0
    """The index of the Raft log entry that last changed the object."""
    created_at: int = 0
    updated_at: int = 0
