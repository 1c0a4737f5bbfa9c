"""Decides which image a node deletes next. A node without an engine has no `docker image prune`."""

from collections.abc import Iterable
from typing import NamedTuple

FULL = 0.85
"""The used share of the disk above which unused images are deleted."""
IDLE_SECONDS = 600.0
"""An image with a name stays for this long after its last use, so that restarts and rollbacks need no pull."""


class Unused(NamedTuple):
    """An image that the node has pulled, and that no container has."""

    used_at: float
    id: str
    has_name: bool


def next_to_delete(images: Iterable[Unused], disk_share: float, now: float) -> str | None:
    """Return the id of the longest unused image that has no name, or whose space is needed."""
    is_full = disk_share > FULL
    due = (image for image in images if not image.has_name or (is_full and now - image.used_at >= IDLE_SECONDS))
    return next((image.id for image in sorted(due)), None)
