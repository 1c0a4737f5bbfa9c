"""Chooses the nodes that keep the copies of an image."""

from collections.abc import Iterable
from heapq import nsmallest
from itertools import islice

from core.clock import SECOND
from core.docker.image_cache import is_replaceable
from core.docker.images import PROJECT_PATH, reference_of
from core.model import Availability, Image, ImageHolder, ImageSpec, Node, NodeState, Role, Service
from manager.images.cache import is_private
from manager.rules.nodes import follows_orders, is_outdated
from manager.rules.sidecars import main_of
from manager.rules.tasks import suits_group
from manager.state.store import PENDING, View

COPIES = 3
FIRST_COPIES = 2
"""A push ends when this many copies exist."""
MAX_FAILED = 5
"""If this many holders fail, no further one is added: the cause is probably not theirs. They keep retrying."""
MAX_LATE = 2
"""At most this many late holders of an image get a replacement."""
_LEAST_COPY_TIME = 60 * SECOND
_SLOWEST_RATE = 2_000_000
"""In bytes per second."""


def has_connected(node: Node) -> bool:
    return node.description is not None


def is_up(node: Node | None) -> bool:
    """Return whether the node's copies count. A node that has not yet connected to a new leader is probably up."""
    return node is not None and has_connected(node) and node.status.state is not NodeState.DOWN


def _can_copy(node: Node | None) -> bool:
    return is_up(node) and not is_outdated(node)


def is_candidate(node: Node) -> bool:
    return has_connected(node) and follows_orders(node)


def copies_of(view: View, image: Image) -> list[ImageHolder]:
    """Return the holders that are up and have all blobs."""
    return [holder for holder in image.holders if holder.is_complete and is_up(view.node(holder.node_id))]


def copying(view: View, image: Image) -> list[ImageHolder]:
    """Return the holders that are expected to complete their copies."""
    waiting = (holder for holder in image.holders if not holder.is_complete and not holder.error)
    return [holder for holder in waiting if _can_copy(view.node(holder.node_id))]


def has_last_copy(view: View, image: Image, node_id: str) -> bool:
    """Return whether only this node has the image. Nodes that are down count, and so does a source to replace it."""
    complete = [holder.node_id for holder in image.holders if holder.is_complete and view.node(holder.node_id)]
    return complete == [node_id] and not is_replaceable(image.spec.labels)


def copy_time(spec: ImageSpec) -> int:
    """Return the time (ns) after which a holder without a complete copy is late."""
    return _LEAST_COPY_TIME + spec.size * SECOND // _SLOWEST_RATE


def held_since(image: Image, holder: ImageHolder) -> int:
    """Return since when the node holds the image. `since` is also an id, so a step of the clock does not move it."""
    if image.meta.version == PENDING:
        return max(image.meta.created_at, holder.since)
    return max(image.meta.created_at, min(holder.since, image.meta.updated_at))


def late_times(view: View, image: Image) -> list[int]:
    """Return when each holder that is copying becomes late."""
    return [held_since(image, holder) + copy_time(image.spec) for holder in copying(view, image)]


def lacking_holders(view: View, image: Image, now: int) -> int:
    """Return how many holders must be added.

    A late holder keeps copying beside its replacement, because its link may only be slow. No progress is lost in this
    way, and MAX_LATE limits the further traffic.
    """
    times = late_times(view, image)
    copies = _allowed(view, image, copies_of(view, image))
    return COPIES - len(copies) - len(times) + min(MAX_LATE, sum(at <= now for at in times))


def wanted_copies(view: View, image: Image) -> int:
    """Return how many copies the image should have. Nodes that are down count, so their copies are missed."""
    return max(1, len(list(islice(filter(has_connected, _possible_holders(view, image)), COPIES))))


def first_copies(view: View, image: Image) -> int:
    """Return how many copies a push waits for."""
    return max(1, len(list(islice(filter(_can_copy, _possible_holders(view, image)), FIRST_COPIES))))


def next_holders(view: View, image: Image, now: int) -> tuple[ImageHolder, ...]:
    """Return the holders that the image should have now.

    A holder that is down, late or has failed is dropped only when enough other copies exist, because it may have the
    last copy of a blob. One that may not hold the image is dropped as soon as one that may has a copy. New holders
    are added only while they can fetch from a complete copy.
    """
    copies = copies_of(view, image)
    allowed_copies = _allowed(view, image, copies)
    if len(allowed_copies) >= COPIES:
        return allowed_copies[:COPIES]
    kept = tuple(holder for holder in image.holders if view.node(holder.node_id) is not None)
    if allowed_copies:
        kept = _allowed(view, image, kept)
    lacking = lacking_holders(view, image, now)
    if not copies or lacking <= 0 or sum(bool(holder.error) for holder in kept) >= MAX_FAILED:
        return kept
    return (*kept, *(ImageHolder(node.id, now) for node in _best_candidates(view, image, lacking)))


def _best_candidates(view: View, image: Image, count: int) -> list[Node]:
    """Prefer managers, and then the holders of earlier builds, which have most blobs already.

    A drained worker is probably about to be removed. A drained manager is common.
    """
    taken = {holder.node_id for holder in image.holders}
    builds = view.find(Image, "name", image.spec.name)
    has_layers = {holder.node_id for build in builds for holder in build.holders if holder.is_complete}

    def rank(node: Node) -> tuple[bool, bool, bool, str]:
        is_worker = node.role is Role.WORKER
        return is_worker, is_worker and node.spec.availability is Availability.DRAIN, node.id not in has_layers, node.id

    nodes = _possible_holders(view, image)
    return nsmallest(count, (node for node in nodes if node.id not in taken and is_candidate(node)), key=rank)


def _possible_holders(view: View, image: Image) -> Iterable[Node]:
    return (node for node in view.nodes() if _may_hold(view, image, node))


def _allowed(view: View, image: Image, holders: Iterable[ImageHolder]) -> tuple[ImageHolder, ...]:
    return tuple(item for item in holders if (node := view.node(item.node_id)) and _may_hold(view, image, node))


def _may_hold(view: View, image: Image, node: Node) -> bool:
    """Return whether the node may keep a copy.

    Only managers have the credentials for a registry's private image. A project's files may contain keys, so a worker
    gets them only if it could run a service that mounts them.
    """
    if node.role is Role.MANAGER:
        return True
    if PROJECT_PATH not in image.spec.labels:
        return not is_private(image)
    users = view.find(Service, "image", reference_of(image.spec))
    return any(suits_group(view, node, main_of(view, service) or service) for service in users)
