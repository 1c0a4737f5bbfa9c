"""Deletes a team's old images when a push would exceed its quota."""

from collections import Counter
from collections.abc import Sequence

from core.docker.images import MIN_AGE, engine_name, images_of, reference_of
from core.model import Image, ImageSpec, Release, Service
from core.settings.teams import is_own, stack_of
from core.words import shortened
from manager.images.catalog import stored_size
from manager.images.usage import Need, has_pushed_tag, last_upload, needs_by_image
from manager.rules.releases import newest_release, releases_of, restorable
from manager.rules.teams import team_of
from manager.state.store import Transaction, View

_LONGEST_LIST = 800
"""In bytes."""


def make_room(tx: Transaction, new: ImageSpec, now: int) -> list[str]:
    """Delete images until `new` fits into its team's quota, and return warnings that say what is lost.

    Delete none if that is not enough.
    """
    team = team_of(tx, new.name)
    if team is None or not team.spec.quota.image_bytes:
        return []
    stored = [image for image in tx.all(Image) if is_own(team.spec, image.spec.name)]
    after_push = [*stored, Image(spec=new)]
    size = stored_size(after_push)
    excess = size - team.spec.quota.image_bytes
    if excess <= 0 or size == stored_size(stored):
        return []
    candidates = _candidates(tx, stored, stack_of(new.name), now)
    chosen = _enough_for(excess, candidates, after_push)
    if not chosen:
        return []
    names = shortened(", ".join(engine_name(reference_of(image.spec)) for image in chosen), _LONGEST_LIST)
    deletion = f"to stay within the quota of team {team.spec.name}, the push of {new.name} has deleted {names}"
    return [deletion, *_delete(tx, chosen)]


def _candidates(view: View, images: Sequence[Image], pushing_stack: str, now: int) -> list[Image]:
    """Return the images that may be deleted: the least needed first, and among these the oldest."""
    needs = needs_by_image(view)

    def need_of(image: Image) -> Need:
        return needs.get(reference_of(image.spec), Need.NONE)

    found = [image for image in images if _is_dispensable(image, need_of(image), pushing_stack)]
    found = [image for image in found if not _awaits_release(view, image, now)]
    return sorted(found, key=lambda image: (need_of(image), last_upload(image), image.id))


def _is_dispensable(image: Image, need: Need, pushing_stack: str) -> bool:
    if need is Need.NONE:
        return not has_pushed_tag(image)
    if need is Need.PREVIOUS_SPEC:  # a preview must not take away the rollback of production
        return stack_of(image.spec.name) == pushing_stack
    return need is Need.HISTORY


def _awaits_release(view: View, image: Image, now: int) -> bool:
    """Return whether the image may belong to a deployment that is still pushing its other images."""
    release = newest_release(view, stack_of(image.spec.name))
    released_at = release.meta.created_at if release else 0
    return last_upload(image) > max(released_at, now - MIN_AGE)


def _enough_for(excess: int, candidates: Sequence[Image], images: Sequence[Image]) -> list[Image]:
    """Return the first candidates that free `excess` bytes of `images`; none if all of them free less."""
    users = Counter(blob.digest for image in images for blob in image.spec.blobs)
    chosen = []
    for image in candidates:
        chosen.append(image)
        users.subtract(blob.digest for blob in image.spec.blobs)
        excess -= sum(blob.size for blob in image.spec.blobs if not users[blob.digest])
        if excess <= 0:
            # An image frees nothing if others keep all its blobs.
            return [item for item in chosen if not all(users[blob.digest] for blob in item.spec.blobs)]
    return []


def _delete(tx: Transaction, images: Sequence[Image]) -> list[str]:
    """Delete the images, and the previous specs that name them. Return a warning for each rollback that is lost."""
    deleted = {reference_of(image.spec) for image in images}
    warnings = [
        f"release {release.number} of stack {release.stack} can no longer be restored"
        for release in _restorable_with(tx, deleted)
    ]
    for service in _rolling_back_to(tx, deleted):
        tx.change(service, previous_spec=None)
        warnings.append(f"`pyswarm service rollback {service.spec.name}` is no longer possible")
    for image in images:
        tx.delete(Image, image.id)
    return warnings


def _restorable_with(view: View, references: set[str]) -> list[Release]:
    stacks = sorted({release.stack for release in view.all(Release)})
    releases = (release for stack in stacks for release in restorable(view, releases_of(view, stack)))
    return [release for release in releases if references.intersection(release.pins)]


def _rolling_back_to(view: View, references: set[str]) -> list[Service]:
    return [
        service
        for service in view.services()
        if service.previous_spec is not None and references.intersection(images_of(service.previous_spec.task))
    ]
