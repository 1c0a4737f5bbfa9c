"""Keeps enough copies of each image, and deletes unused images."""

from collections.abc import Sequence
from dataclasses import replace
from heapq import heappop, heappush

from core.clock import MILLISECOND, SECOND
from core.docker.images import KEPT_BUILDS, MIN_AGE, PROJECT_PATH, images_of, is_cluster_image, split_reference
from core.model import Image, Node, Release, Service, Team
from manager.images.catalog import prune_images
from manager.images.holders import is_candidate, is_up, lacking_holders, late_times, next_holders
from manager.images.usage import abandoned_names, last_upload, users_by_image
from manager.rules.cluster_time import deletion_time
from manager.rules.releases import services_of
from manager.state.store import Event, EventKind, Transaction
from manager.state.worklist import Worklist

CLEAN_UP_DELAY = 600 * SECOND
"""How long (ns) after a change of the store the next clean-up runs."""
KEPT_AFTER_REMOVAL = 3 * 24 * 3600 * SECOND
"""How long (ns) the builds of a removed service stay, so that undoing a mistake needs no build."""
_MAX_WRITTEN_BLOBS = 1_000
"""Limits the images that one turn of the controllers writes, so that they fit into an entry of the Raft log."""
_LEAST_COST = 50
"""Each checked image counts as at least this number of blobs, because its check can read all nodes."""


class ImageKeeper:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self) -> None:
        self._images: Worklist[str] = Worklist()
        self._incomplete: dict[str, None] = {}
        """The images that a further node may become a holder of."""
        self._checks: list[tuple[int, str]] = []
        """A heap of the times at which a holder becomes late, with the ids of the images."""
        self._clean_up_at: int | None = None
        self._kept_until: dict[str, int] = {}
        """When the builds of each abandoned name are deleted. A new leader starts these periods again."""
        self._paused_until = 0

    def start(self, tx: Transaction, now: int) -> int | None:
        self._images.extend(image.id for image in tx.all(Image))
        return self.step(tx, (), now) if self._images else None

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            if isinstance(event.object, Image):
                self._images.add(event.object.id)
            elif isinstance(event.object, Node):
                self._node_changed(tx, event, event.object)
            elif isinstance(event.object, Service):
                self._service_changed(tx, event, event.object)
            elif isinstance(event.object, Team):
                self._check_project_files(tx)
            elif isinstance(release := event.old or event.object, Release):
                self._release_changed(tx, release, now)
        if self._clean_up_at is None:
            if (events or self._images) and tx.all(Image):
                self._clean_up_at = now + CLEAN_UP_DELAY
        elif self._clean_up_at <= now:
            self._clean_up(tx, now)
        while self._checks and self._checks[0][0] <= now:
            self._images.add(heappop(self._checks)[1])
        if not now < self._paused_until <= now + MILLISECOND:
            self._place_copies(tx, now)
        if self._images:
            return self._paused_until
        return min(filter(None, (self._clean_up_at, self._checks[0][0] if self._checks else None)), default=None)

    def _node_changed(self, tx: Transaction, event: Event, node: Node) -> None:
        old = event.old if isinstance(event.old, Node) else None
        if event.kind is EventKind.DELETE or is_up(old) != is_up(node):
            self._images.extend(image.id for image in tx.find(Image, "node", node.id))
        if is_candidate(node) and (old is None or not is_candidate(old)):
            self._images.extend(self._incomplete)
        if old is not None and (old.role, old.spec.labels) != (node.role, node.spec.labels):
            self._check_project_files(tx)

    def _service_changed(self, tx: Transaction, event: Event, service: Service) -> None:
        """Check the holders of the service's project files, which depend on its constraints."""
        old = event.old if isinstance(event.old, Service) else service
        if event.kind is EventKind.UPDATE and old.spec_version == service.spec_version:
            return
        images = (tx.named(Image, name) for name in (*images_of(old.spec.task), *images_of(service.spec.task)))
        self._images.extend(image.id for image in images if image and PROJECT_PATH in image.spec.labels)

    def _check_project_files(self, tx: Transaction) -> None:
        self._images.extend(image.id for image in tx.all(Image) if PROJECT_PATH in image.spec.labels)

    def _release_changed(self, tx: Transaction, before: Release, now: int) -> None:
        """Let the next clean-up delete the builds of a removed stack that had a ttl."""
        if before.expiry is not None and not services_of(tx, before.stack):
            for reference in filter(is_cluster_image, before.pins):
                name, _, _ = split_reference(reference)
                self._kept_until[name] = now

    def _place_copies(self, tx: Transaction, now: int) -> None:
        budget = _MAX_WRITTEN_BLOBS
        while self._images:
            if budget <= 0:
                self._paused_until = now + MILLISECOND
                return
            image_id = self._images.pop()
            self._incomplete.pop(image_id, None)
            if (image := tx.get(Image, image_id)) is None:
                continue
            budget -= max(_LEAST_COST, len(image.spec.blobs))
            if (holders := next_holders(tx, image, now)) != image.holders:
                tx.change(image, holders=holders)
                image = replace(image, holders=holders)
            if lacking_holders(tx, image, now) > 0:
                self._incomplete[image_id] = None
            if late_at := min((at for at in late_times(tx, image) if at > now), default=0):
                heappush(self._checks, (late_at, image_id))

    def _clean_up(self, tx: Transaction, now: int) -> None:
        abandoned = abandoned_names(tx.all(Image), users_by_image(tx))
        self._kept_until = {name: self._kept_until.get(name, now + KEPT_AFTER_REMOVAL) for name in abandoned}
        protected = {name for name, until in self._kept_until.items() if now < until}
        prune_images(tx, now, MIN_AGE, KEPT_BUILDS, protected=protected)
        has_young = any(now < deletion_time(tx, last_upload(image), MIN_AGE) for image in tx.all(Image))
        self._clean_up_at = now + CLEAN_UP_DELAY if has_young or protected else None
