"""Finds what uses the cluster's images, and which images the clean-up deletes."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple

from core.docker.image_cache import ORIGIN
from core.docker.images import (
    BUILD_INPUTS,
    DEFAULT_TAG,
    KEPT_BUILDS,
    MIN_AGE,
    PROJECT_PATH,
    engine_name,
    images_of,
    is_cluster_image,
    reference_of,
    split_reference,
    without_tag,
)
from core.model import Image, Release, Router, Service, TaskSpec
from core.settings.releases import ACTIVE, Action, State
from manager.images.cache import cached_for
from manager.images.holders import has_last_copy, held_since
from manager.orchestrator.update_status import is_unfinished
from manager.rules.cluster_time import deletion_time
from manager.rules.releases import kept_specs, last_change, pins, releases_of, unpacked
from manager.rules.tasks import is_dead
from manager.state.store import View

Users = Mapping[str, Sequence[str]]
"""Maps references of images to descriptions of their users, such as `service web`."""


class Need(IntEnum):
    """How much an image is needed."""

    NONE = 0
    HISTORY = 1
    """A rollback to an older release would use it."""
    PREVIOUS_SPEC = 2
    """A rollback of a single service would use it."""
    CURRENT = 3
    """It runs, or a revert or the rollback of a stack's last change would use it."""


class _Use(NamedTuple):
    reference: str
    user: str
    need: Need = Need.CURRENT


def needs_by_image(view: View) -> Mapping[str, Need]:
    """Map the references of the used images to their greatest need."""
    uses = sorted(_uses(view), key=lambda use: use.need)
    return {use.reference: use.need for use in uses}


def users_by_image(view: View) -> Users:
    found: dict[str, dict[str, None]] = defaultdict(dict)
    for use in _uses(view):
        found[use.reference][use.user] = None
    return {reference: list(users) for reference, users in found.items()}


def services_by_image(view: View) -> Mapping[str, Sequence[str]]:
    """Map the references of images to the names of the services whose present specs use them."""
    found: dict[str, list[str]] = {}
    for service in view.services():
        for reference in set(_references(view, service.spec.task)):
            found.setdefault(reference, []).append(service.spec.name)
    return found


def releases_by_image(view: View) -> Mapping[str, Release]:
    """Map the references of images to the first deployment that gave them to a service, among those with specs."""
    found: dict[str, Release] = {}
    for release in sorted(view.all(Release), key=lambda release: (release.meta.created_at, release.number)):
        if release.is_rollback or all(pin in found for pin in filter(is_cluster_image, release.pins)):
            continue
        specs = unpacked(release.specs).wanted
        for member in release.services:
            if member.action in (Action.CREATE, Action.UPDATE):
                for reference in images_of(specs[member.name].task):
                    found.setdefault(reference, release)
    return found


def needed_in_engines(view: View) -> tuple[str, ...]:
    """Return the names of the images that a node must not delete, of the cluster and of registries."""
    specs = [spec for service in view.services() for spec in (service.spec, service.previous_spec) if spec]
    named = (spec.task.container.image for spec in (*specs, *kept_specs(view)))
    return tuple(sorted(set(map(engine_name, (*named, *users_by_image(view))))))


def unused_images(
    view: View,
    now: int,
    min_age: int = MIN_AGE,
    kept_builds: int = KEPT_BUILDS,
    needs_space: bool = False,
    protected: Collection[str] = (),
    with_pushed_tags: bool = False,
) -> list[Image]:
    """Return the images that nothing uses, except the last builds of each name and images younger than `min_age`.

    With `needs_space`, earlier builds are returned at any age. The `abandoned_names` keep no last builds, unless
    they are `protected`. Images with a pushed tag are returned only `with_pushed_tags`.
    """
    images = sorted(view.all(Image), key=lambda image: (-image.pushed_at, image.id))
    users = users_by_image(view) if images else {}
    abandoned = abandoned_names(images, users).difference(protected)
    builds: dict[str, int] = defaultdict(int)
    unused = []
    for image in images:
        # Earlier versions of a project's files may contain passwords, so they are not kept without a use.
        is_build = bool(image.pushed_at and image.holders) and not image.spec.labels.keys() & {PROJECT_PATH, ORIGIN}
        builds[image.spec.name] += is_build
        is_last = is_build and builds[image.spec.name] <= kept_builds
        is_earlier = is_build and not is_last
        is_young = now < deletion_time(view, last_upload(image), min_age) and not (is_earlier and needs_space)
        is_recent = is_young or (is_last and image.spec.name not in abandoned)
        is_kept = is_recent or (has_pushed_tag(image) and not with_pushed_tags)
        if not is_kept and reference_of(image.spec) not in users:
            unused.append(image)
    return unused


def has_pushed_tag(image: Image) -> bool:
    """Return whether a user has pushed the image under a tag, and so may be keeping it for later."""
    return bool(image.tags) and not image.spec.labels.keys() & {BUILD_INPUTS, PROJECT_PATH, ORIGIN}


def abandoned_names(images: Sequence[Image], users: Users) -> set[str]:
    """Return the names that have only unused builds of a stack, as after the removal of their service."""
    used = {image.spec.name for image in images if reference_of(image.spec) in users}
    pushed_by_hand = {image.spec.name for image in images if BUILD_INPUTS not in image.spec.labels}
    return {image.spec.name for image in images} - used - pushed_by_hand


def last_copies_on(view: View, node_id: str) -> list[Image]:
    """Return the images that only this node has, and that are in use or hold a project's files."""
    images = [image for image in view.find(Image, "node", node_id) if has_last_copy(view, image, node_id)]
    users = users_by_image(view) if images else {}
    return [image for image in images if reference_of(image.spec) in users or PROJECT_PATH in image.spec.labels]


def last_upload(image: Image) -> int:
    """Return the time of the last push. If no push has finished, return that of the last change."""
    return image.pushed_at or min((held_since(image, item) for item in image.holders), default=image.meta.created_at)


def _uses(view: View) -> Iterator[_Use]:
    for service in view.services():
        current = _references(view, service.spec.task)
        yield from (_Use(reference, f"service {service.spec.name}") for reference in current)
        for reference in _references(view, service.previous_spec.task) if service.previous_spec is not None else ():
            if reference not in current:
                yield _Use(reference, f"the previous spec of service {service.spec.name}", _need_of_previous(service))
    for (service_id, version), spec in view.specs().items():
        owner = view.service(service_id)
        if references := set(images_of(spec)).difference(images_of(owner.spec.task) if owner is not None else ()):
            tasks = (task for task in view.tasks_of_service(service_id) if task.spec_version == version)
            if task := next((task for task in tasks if not is_dead(task)), None):
                yield from (_Use(reference, f"a task of service {task.service_name}") for reference in references)
    for router in view.all(Router):
        if is_cluster_image(router.spec.image):
            yield _Use(without_tag(router.spec.image), "the router's settings")
        yield from (_Use(reference, "the DNS-01 job") for reference in _named(view, router.spec.acme.dns_image))
    needs = {release.id: _need_of_release(view, release) for release in view.all(Release)}
    for pin, release in pins(view):
        yield _Use(pin, f"release {release.number} of stack {release.stack}", needs[release.id])


def _need_of_previous(service: Service) -> Need:
    return Need.CURRENT if is_unfinished(service) or service.trial is not None else Need.PREVIOUS_SPEC


def _need_of_release(view: View, release: Release) -> Need:
    if release.state != State.SUCCEEDED:  # its revert, or that of the next release, restores its earlier specs
        return Need.CURRENT
    ended = [item for item in releases_of(view, release.stack) if item.state not in ACTIVE]
    return Need.CURRENT if release is last_change(ended) else Need.HISTORY


def _references(view: View, spec: TaskSpec) -> list[str]:
    cached = cached_for(view, spec)
    return [*images_of(spec), *(() if cached is None else (reference_of(cached.spec),))]


def _named(view: View, image: str) -> list[str]:
    """Return the reference of the stored image that a name with a tag or a digest means now, if there is one."""
    if not is_cluster_image(image):
        return []
    name, tag, digest = split_reference(image)
    if digest:
        return [without_tag(image)]
    return [reference_of(build.spec) for build in view.find(Image, "name", name) if (tag or DEFAULT_TAG) in build.tags]
