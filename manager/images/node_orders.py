"""Keeps track of a session's orders about images, and checks the node's reports."""

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import chain

from core.codec import decode
from core.docker.image_cache import origin_of
from core.docker.images import engine_name, images_of, is_cluster_image, reference_of, split_reference, without_tag
from core.errors import InvalidArgument
from core.model import (
    CachedImage,
    ContainerSpec,
    Image,
    ImageOrder,
    ImageOrders,
    ImageStatus,
    NeededImages,
    Node,
    NodeImages,
    TaskSpec,
    TaskState,
    VolumeImage,
    VolumeOrders,
)
from manager.images.cache import fits, is_cache_on
from manager.images.catalog import MAX_IMAGES
from manager.images.holders import is_up
from manager.images.orders import order_for, with_status
from manager.images.usage import needed_in_engines
from manager.rules.logins import with_current_login
from manager.state.store import Event, View
from manager.storage.feed import MAX_ERROR
from proto import model_pb2

_MAX_REPORTED = 4 * MAX_IMAGES

FindCached = Callable[[str, str], tuple[Image | None, bool]]
"""See `ImageDownloads.find`."""


class ImageChanges:
    """The images whose orders a commit may have changed."""

    def __init__(self, view: View, events: Iterable[Event]) -> None:
        images = list(chain.from_iterable(_concerned_images(view, event) for event in events))
        self.ids = {image.id for image in images}
        self.holders = {holder.node_id for image in images for holder in image.holders}
        self.engine_names = {engine_name(reference_of(image.spec)) for image in images}


def _concerned_images(view: View, event: Event) -> Collection[Image]:
    item, old = event.object, event.old
    if isinstance(item, Image):
        return (item,)
    if isinstance(item, Node) and isinstance(old, Node):
        has_changed = (item.status.addr, is_up(item)) != (old.status.addr, is_up(old))
        return view.find(Image, "node", item.id) if has_changed else ()
    return ()


class NodeImageOrders:
    """The orders that one session's agent has. The first call of `next` returns all of them."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._is_first = True
        self._sent: dict[str, ImageOrder] = {}
        self._outdated: set[str] = set()
        self._deleted: tuple[str, ...] = ()
        self._cached: tuple[CachedImage, ...] = ()
        self._statuses: dict[str, ImageStatus] = {}
        self._in_engine: frozenset[str] = frozenset()
        self._clean_up = 0
        self.needs_space = False
        """Whether the agent waits for the list of needed images."""

    def note(self, changes: ImageChanges) -> bool:
        """Return whether the changes concern this node."""
        outdated = self._sent.keys() & changes.ids
        self._outdated |= outdated
        return bool(outdated or self._node_id in changes.holders or self._in_engine & changes.engine_names)

    def next(self, view: View, volumes: VolumeOrders | None, find_cached: FindCached) -> ImageOrders | None:
        """Return the changes since the last call, or None. `volumes` has the node's jobs, which may pull images."""
        copies = dict(self._from_cache(view, volumes, find_cached)) if is_cache_on(view) else {}
        cached = tuple(copies)
        wanted = {image.id: image for image in chain(self._wanted(view, volumes), filter(None, copies.values()))}
        stale = (image for key, image in wanted.items() if key in self._outdated or key not in self._sent)
        orders = (order_for(view, image, self._node_id) for image in stale)
        changed = tuple(order for order in orders if order != self._sent.get(order.image_id))
        removed = tuple(sorted(self._sent.keys() - wanted.keys()))
        deleted = tuple(sorted(name for name in self._in_engine if not _is_stored(view, name)))
        self._outdated.clear()
        needed, self.needs_space = NeededImages(needed_in_engines(view)) if self.needs_space else None, False
        if not (self._is_first or changed or removed or needed or (deleted, cached) != (self._deleted, self._cached)):
            return None
        message = ImageOrders(self._is_first, changed, removed, deleted, cached, needed)
        self._sent |= {order.image_id: order for order in changed}
        for image_id in removed:
            del self._sent[image_id]
        self._is_first, self._deleted, self._cached = False, deleted, cached
        return message

    def receive(self, view: View, message: model_pb2.NodeImages) -> list[tuple[Image, ImageStatus]]:
        """Take a report, and return the statuses that must be written. Raises InvalidArgument."""
        if max(len(message.images), len(message.in_engine)) > _MAX_REPORTED:
            raise InvalidArgument(f"the report lists more than {_MAX_REPORTED} images")
        for item in message.images:
            item.error = item.error[:MAX_ERROR]
        report = decode(NodeImages, message)
        before, self._statuses = self._statuses, {status.image_id: status for status in report.images}
        self._in_engine = frozenset(report.in_engine)
        self.needs_space |= report.clean_up not in (0, self._clean_up)
        self._clean_up = report.clean_up
        found = []
        for image_id, status in self._statuses.items():
            image = view.get(Image, image_id)
            if image is None or status == before.get(image_id):
                continue
            # The write of the status before may still wait, so a comparison with the store is not enough.
            if image_id in before or with_status(image, self._node_id, status) != image:
                found.append((image, status))
        return found

    def _wanted(self, view: View, volumes: VolumeOrders | None) -> Iterator[Image]:
        yield from view.find(Image, "node", self._node_id)
        pulled = map(without_tag, filter(is_cluster_image, (item.image for item in _pulled(volumes))))
        for reference in chain(*map(images_of, self._specs(view)), pulled):
            if (image := view.named(Image, reference)) is not None:
                yield image

    def _from_cache(
        self, view: View, volumes: VolumeOrders | None, find_cached: FindCached
    ) -> Iterator[tuple[CachedImage, Image | None]]:
        """Yield the registries' images that the node gets from the cluster; with None while it must wait for one."""
        used: Iterable[ContainerSpec | VolumeImage] = chain(
            (spec.container for spec in self._specs(view)), _pulled(volumes)
        )
        for name, auth in sorted({(item.image, item.registry_auth) for item in used}):
            if origin := origin_of(name):
                image, is_awaited = find_cached(origin, auth)
                if is_awaited:
                    yield CachedImage(name, auth), None
                elif image is not None and fits(image, view.node(self._node_id)):
                    yield CachedImage(name, auth, reference_of(image.spec)), image

    def _specs(self, view: View) -> Collection[TaskSpec]:
        tasks = view.tasks_of_node(self._node_id)
        unfinished = (task for task in tasks if TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING)
        by_spec = {id(task.spec): task for task in unfinished}
        return [with_current_login(view, task).spec for task in by_spec.values()]


def _pulled(volumes: VolumeOrders | None) -> Iterator[VolumeImage]:
    return (item for job in (volumes.jobs if volumes is not None else ()) for item in job.images)


def _is_stored(view: View, name_in_engine: str) -> bool:
    builds = view.find(Image, "name", split_reference(name_in_engine)[0])
    return any(engine_name(reference_of(image.spec)) == name_in_engine for image in builds)
