"""Describes images that lack copies."""

from collections.abc import Iterator
from enum import StrEnum

from core.images import HAPROXY_VERSION
from core.model import Image, ImageHolder
from core.words import pluralize
from manager.images.holders import copies_of, copying, is_up, wanted_copies
from manager.store import View
from manager.volumes.homes import hostname_of


class CopyState(StrEnum):
    """Clients get these values, so they never change."""

    COMPLETE = "complete"
    COPYING = "copying"
    FAILED = "failed"
    DOWN = "down"


def state_of(view: View, holder: ImageHolder) -> CopyState:
    if not is_up(view.node(holder.node_id)):
        return CopyState.DOWN
    if holder.is_complete:
        return CopyState.COMPLETE
    return CopyState.FAILED if holder.error else CopyState.COPYING


def host_of(view: View, holder: ImageHolder) -> str:
    node = view.node(holder.node_id)
    return hostname_of(node) if node is not None else holder.node_id


def problem_of(view: View, image: Image) -> str:
    """Return why the image lacks copies, as words that follow its name. Copies in progress are not a problem."""
    copies, expected, wanted = len(copies_of(view, image)), len(copying(view, image)), wanted_copies(view, image)
    if copies + expected >= wanted or (expected and not image.pushed_at):
        return ""
    count = f"has {copies} of {wanted} copies" if copies else "has no copy that nodes can fetch"
    return f"{count}: {'; '.join(causes(view, image)) or _without_cause(wanted - copies - expected, copies)}"


def remedy_for(view: View, image: Image) -> str:
    if copies_of(view, image):
        return "start the nodes that are down, free their disks, or add a node; the leader then adds the copies"
    if HAPROXY_VERSION in image.spec.labels:
        return "the leader makes it again; `pyswarm router inspect --pretty` shows why it cannot"
    return "start a node that has the image, or push it again with `pyswarm stack deploy` or `pyswarm image push`"


def causes(view: View, image: Image) -> Iterator[str]:
    """Yield what is wrong with each holder that is down or has failed."""
    for holder in image.holders:
        state = state_of(view, holder)
        if state is CopyState.DOWN:
            yield f"{host_of(view, holder)} is down"
        elif state is CopyState.FAILED:
            yield f"{host_of(view, holder)} cannot store it ({holder.error})"


def _without_cause(missing: int, copies: int) -> str:
    if copies:
        return f"{missing} more {pluralize(missing, 'node')} must be ready"
    return "the nodes that had it have been removed, or their copies are damaged"
