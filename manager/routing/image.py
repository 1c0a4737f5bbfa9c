"""Decides when the leader makes the router's default image from its host's HAProxy."""

import re
from typing import NamedTuple

from core.docker.images import DEFAULT_TAG, HAPROXY_VERSION, reference_of
from core.docker.oci import architecture_name
from core.model import Availability, Image, ImageSpec, Node, Service, UpdateState
from manager.images.catalog import add_image, tag_image
from manager.images.holders import copies_of, copying
from manager.routing.settings import change_router, router_of
from manager.rules.nodes import is_lost
from manager.rules.tasks import counts_as_running
from manager.state.store import Transaction, View

IMAGE_NAME = "pyswarm/router"
_CHANGED_AT = "pyswarm.haproxy.changed-at"


class Build(NamedTuple):
    """Describes a host's HAProxy."""

    architecture: str
    version: str
    changed_at: int
    """The modification time of the newest file, in seconds. A package's files have the time of its release."""

    @property
    def rank(self) -> tuple[list[int], int]:
        """Orders builds by their age. The time covers the updates of libraries, which change no version here."""
        return [int(number) for number in re.findall("[0-9]{1,9}", self.version)[:3]], self.changed_at


def default_image(view: View) -> Image | None:
    reference = router_of(view).default_image
    return view.named(Image, reference) if reference else None


def failed_image(view: View) -> Image | None:
    """Return the image that a leader has made last, if `give_up_failed_image` has restored an earlier one."""
    last = next((image for image in view.find(Image, "name", IMAGE_NAME) if DEFAULT_TAG in image.tags), None)
    return last if last is not None and reference_of(last.spec) != router_of(view).default_image else None


def give_up_failed_image(tx: Transaction, service: Service) -> None:
    """Restore the earlier default image if the update to a new one has failed before any of its tasks has served.

    Otherwise, each task that the cluster starts from now on would fail too.
    """
    wanted, status = service.spec.task.container.image, service.update_status
    if status is None or status.state is not UpdateState.PAUSED or wanted != router_of(tx).default_image:
        return
    serving = {task.spec.container.image for task in tx.tasks_of_service(service.id) if counts_as_running(tx, task)}
    earlier = serving.intersection(reference_of(image.spec) for image in tx.find(Image, "name", IMAGE_NAME))
    if earlier and wanted not in serving:
        change_router(tx, default_image=min(earlier))


def build_of(image: Image) -> Build:
    labels, platforms = image.spec.labels, image.spec.platforms
    time = labels.get(_CHANGED_AT, "")
    return Build(
        platforms[0].architecture if platforms else "",
        labels.get(HAPROXY_VERSION, ""),
        int(time) if re.fullmatch("[0-9]{1,18}", time) else 0,
    )


def lacks_image(view: View) -> bool:
    """Return whether the router uses its default image, and no node has it or is about to have it."""
    if router_of(view).spec.image:
        return False
    image = default_image(view)
    return image is None or not (copies_of(view, image) or copying(view, image))


def needs_architecture_of(view: View, leader_id: str) -> bool:
    """Return whether no node can run the default image, but some could run an image of the leader's architecture.

    This happens when a cluster moves to other servers. A failed image is not tried again.
    """
    image, leader = failed_image(view) or default_image(view), view.node(leader_id)
    if image is None or leader is None or router_of(view).spec.image:
        return False
    current, own = build_of(image).architecture, _architecture_of(leader)
    return own not in ("", current) and not _has_node_with(view, current) and _has_node_with(view, own)


def _has_node_with(view: View, architecture: str) -> bool:
    """Return whether a node of this architecture may run tasks, or keep its own."""
    nodes = (node for node in view.nodes() if node.spec.availability is not Availability.DRAIN and not is_lost(node))
    return architecture in map(_architecture_of, nodes)


def _architecture_of(node: Node) -> str:
    return architecture_name(node.description.platform.architecture) if node.description is not None else ""


def is_upgrade(view: View, build: Build) -> bool:
    """Return whether `build` should replace the default image.

    Only a newer build does, so leaders with different packages do not replace each other's images, and a
    failed build is not tried again.
    """
    image = failed_image(view) or default_image(view)
    if image is None:
        return False
    current = build_of(image)
    return build.architecture == current.architecture and build.rank > current.rank


def set_default_image(
    tx: Transaction, new_id: str, key: bytes, spec: ImageSpec, build: Build, node_id: str, now: int
) -> None:
    """Make the image whose blobs are on this node the default. Raises the errors of `add_image`."""
    labels = {HAPROXY_VERSION: build.version, _CHANGED_AT: str(build.changed_at)}
    tag_image(tx, add_image(tx, new_id, key, spec, node_id, now), DEFAULT_TAG, labels, now)
    change_router(tx, default_image=reference_of(spec), image_error="")
