"""Finds, adds, tags and removes the cluster's images, and checks the services that name them."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from core.docker.image_cache import ORIGIN
from core.docker.images import (
    CLUSTER_REGISTRY,
    DEFAULT_TAG,
    check_name,
    cluster_reference,
    engine_name,
    images_of,
    is_cluster_image,
    reference_of,
    split_reference,
)
from core.errors import FailedPrecondition, InvalidArgument, NotFound, ResourceExhausted
from core.model import Image, ImageHolder, ImageSpec, ServiceSpec
from core.words import shortened
from manager.images.holders import copies_of
from manager.images.usage import unused_images, users_by_image
from manager.state.store import Transaction, View

MAX_IMAGES = 5_000
MAX_LISTED_BLOBS = 100_000
"""The limit for the lists of all images together. A holder's orders must fit into one message."""
MAX_TAGS = 100
MAX_LABELS = 8 << 10
"""The limit for all keys and values, in characters."""
_LONGEST_LIST = 400


def find_image(view: View, ref: str) -> Image:
    """Return the image with this id, `NAME[:TAG]` or `NAME@DIGEST`. A digest may be shortened. Raises NotFound."""
    name, tag, digest = split_reference(ref)
    builds = view.find(Image, "name", name)
    if digest:
        wanted = digest if digest.startswith("sha256:") else f"sha256:{digest}"
        found = [image for image in builds if image.spec.digest.startswith(wanted)]
    else:
        found = [image for image in builds if (tag or DEFAULT_TAG) in image.tags]
        in_engine = f"{CLUSTER_REGISTRY}/{name}:{tag}"  # as `docker ps` and messages show it
        found = found or [image for image in builds if engine_name(reference_of(image.spec)) == in_engine]
    if len(found) > 1:
        raise InvalidArgument(f"image {ref} is ambiguous ({len(found)} matches found): give more of the digest")
    image = found[0] if found else view.get(Image, ref)
    if image is None:
        raise NotFound(_unknown(ref))
    return image


def source_of(view: View, digest: str) -> Image | None:
    """Return the image from whose holders a node can best fetch the blob; None if no complete copy is reachable."""
    best = max(view.find(Image, "blob", digest), key=lambda image: len(copies_of(view, image)), default=None)
    return best if best is not None and copies_of(view, best) else None


def with_pinned_image(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return `spec` with the digest that the tag of a cluster's image has now.

    Raises InvalidArgument if the spec names an image that the cluster does not store.
    """
    container = spec.task.container
    if is_cluster_image(container.image) and "@" not in container.image:
        try:
            pinned = f"{container.image}@{find_image(view, container.image).spec.digest}"
        except NotFound as error:
            raise InvalidArgument(error.message) from None
        spec = replace(spec, task=replace(spec.task, container=replace(container, image=pinned)))
    for reference in images_of(spec.task):
        if (image := view.named(Image, reference)) is None:
            raise InvalidArgument(_unknown(reference))
        if origin := image.spec.labels.get(ORIGIN):
            raise InvalidArgument(f"image {reference} belongs to the cache of images: use {origin}")
    return spec


def check_labels(labels: Mapping[str, str]) -> None:
    if sum(len(key) + len(value) for key, value in labels.items()) > MAX_LABELS:
        raise ResourceExhausted(f"the labels of an image can have {MAX_LABELS} characters in total: shorten them")


def add_image(tx: Transaction, new_id: str, key: bytes, spec: ImageSpec, node_id: str, now: int) -> str:
    """Begin a push, and return the image's id. The node has all blobs; it becomes a holder if no copy is reachable.

    Raises ResourceExhausted if the cluster has too many images.
    """
    check_name(spec.name)
    check_labels(spec.labels)
    holder = ImageHolder(node_id, now)
    image = tx.named(Image, cluster_reference(spec.name, spec.digest))
    if image is None:
        _check_limits(tx.all(Image), spec)
        tx.create(Image(new_id, spec=spec, holders=(holder,), key=key))
        return new_id
    holders = image.holders
    if not copies_of(tx, image):
        holders = (holder, *(other for other in holders if other.node_id != node_id))
    # The new time keeps the clean-up from deleting the image during the push.
    tx.update(replace(image, holders=holders, pushed_at=image.pushed_at and now))
    return image.id


def tag_image(tx: Transaction, image_id: str, tag: str, labels: Mapping[str, str], now: int) -> None:
    """Finish a push: replace the labels, and take `tag` from another build of the name. `tag` may be empty."""
    image = tx.get(Image, image_id)
    if image is None:
        raise NotFound("the image was removed during the push: push it again")
    check_name(image.spec.name, tag)
    check_labels(labels)
    for other in tx.find(Image, "name", image.spec.name):
        if tag in other.tags and other.id != image_id:
            tx.update(replace(other, tags=tuple(each for each in other.tags if each != tag)))
    tags = tuple(sorted({*image.tags, tag} - {""}))
    if len(tags) > MAX_TAGS:
        raise ResourceExhausted(f"an image can have at most {MAX_TAGS} tags: use one of its tags, or none")
    tx.update(replace(image, spec=replace(image.spec, labels=frozendict(labels)), tags=tags, pushed_at=now))


def remove_image(tx: Transaction, ref: str) -> None:
    """Delete an image with all its tags. Raises FailedPrecondition while it is in use."""
    image = find_image(tx, ref)
    if users := users_by_image(tx).get(reference_of(image.spec)):
        listed = shortened(", ".join(users), _LONGEST_LIST)
        raise FailedPrecondition(f"image {ref} is used by {listed}: it can be removed when nothing uses it")
    tx.delete(Image, image.id)


def prune_images(
    tx: Transaction,
    now: int,
    min_age: int,
    kept_builds: int,
    needs_space: bool = False,
    protected: Collection[str] = (),
    with_pushed_tags: bool = False,
) -> list[Image]:
    """Delete the unused images, and return them. The arguments are those of `unused_images`."""
    unused = unused_images(tx, now, min_age, kept_builds, needs_space, protected, with_pushed_tags)
    for image in unused:
        tx.delete(Image, image.id)
    return unused


def stored_size(images: Iterable[Image]) -> int:
    """Return the bytes of one copy of all `images`. A blob that several of them share counts once."""
    return sum({blob.digest: blob.size for image in images for blob in image.spec.blobs}.values())


def _check_limits(images: list[Image], new: ImageSpec) -> None:
    blobs = len(new.blobs) + sum(len(image.spec.blobs) for image in images)
    if len(images) >= MAX_IMAGES or blobs > MAX_LISTED_BLOBS:
        raise ResourceExhausted(
            f"the cluster can store {MAX_IMAGES} images with {MAX_LISTED_BLOBS} blobs in total: remove images with "
            "`pyswarm image prune --keep 5` or `pyswarm image rm`"
        )


def _unknown(ref: str) -> str:
    return (
        f"image {ref} not found in the cluster: `pyswarm image ls` lists the images of {CLUSTER_REGISTRY}, and "
        "`pyswarm image push` adds one"
    )
