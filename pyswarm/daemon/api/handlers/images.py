"""The images that the cluster stores. Docker's calls for images go to the node's engine instead."""

from aiohttp import web

from core.docker.images import KEPT_BUILDS, MIN_AGE, reference_of
from core.errors import InvalidArgument
from core.model import Image
from manager.control.filters import filter_objects
from manager.images.catalog import find_image, stored_size
from manager.images.usage import releases_by_image, services_by_image, unused_images, users_by_image
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.api.image_progress import ask_holders
from pyswarm.daemon.api.image_push import push
from pyswarm.daemon.http.request import (
    control,
    filters,
    flag,
    node_of,
)
from pyswarm.daemon.http.response import done, list_response
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.images import show_distribution, show_image


async def list_images(request: web.Request) -> web.StreamResponse:
    """Return the images that match `filters` (`id`, `name`, `label`), the newest push first.

    `Release` names the release that has deployed an image, as long as the cluster keeps that release's specs.
    """
    view, _ = await control(request).read_state()
    candidates, matches = filter_objects(view, Image, filters(request))
    images = sorted(filter(matches, candidates), key=lambda image: (-image.pushed_at, image.id))
    users = users_by_image(view) if images else {}
    services = services_by_image(view) if images else {}
    releases = releases_by_image(view) if images else {}
    return await list_response(request, images, lambda image: show_image(view, image, users, services, releases))


async def inspect(request: web.Request) -> web.Response:
    """Return the image with this id, `NAME[:TAG]` or `NAME@DIGEST`.

    It has the `Reference` for specs, a `Size` in bytes, `Platforms`, its `Copies` and `Holders`, `UsedBy`, the
    `Services` whose present specs use it, and a `Problem` if copies are missing. With `progress=1`, a holder that is
    copying has its `Stored` bytes, and their `Rate` per second.
    """
    shown = await _shown_image(request, request.match_info["ref"])
    if flag(request, "progress"):
        await _add_progress(request, shown)
    return json_response(shown)


async def create(request: web.Request) -> web.Response:
    """Store the image whose blobs were uploaded to this manager, and return it once it has two copies.

    The body has the `Name`, the digest of the `Manifest` or index, and optionally a `Tag` and `Labels`. A cluster with
    one node needs one copy. The status 409 means that blobs are missing. `Warnings` names the images that were
    deleted for a team's quota, and the rollbacks that needed them.
    """
    control(request)  # raises NotManager
    return await create_on(request, node_of(request))


async def create_on(request: web.Request, node: NodeApi) -> web.Response:
    """Like `create`, but with the blobs and the rights of `node`."""
    fields = Fields(await read_body(request))
    wanted = fields.text("Name"), fields.text("Tag"), fields.text("Manifest"), fields.labels("Labels")
    fields.refuse_others()
    added = await push(node, *wanted)
    image = await _shown_image(request, added.id)
    pushed: api.PushedImage = {**image, **omit_zero(Warnings=list(added.warnings))}
    return json_response(pushed)


async def remove(request: web.Request) -> web.Response:
    """Remove an image with all its tags, unless it is in use."""
    cluster = control(request)
    await cluster.remove_image(request.match_info["ref"])
    return done(204)


async def prune(request: web.Request) -> web.Response:
    """Run the clean-up now, and return `ImagesDeleted` and the `SpaceReclaimed` in one copy.

    The body may set `MinAge` (nanoseconds; default one hour), the number of builds to `Keep` of each name (default 5),
    and `DryRun`. Images with a pushed tag are deleted only if `Keep` is set.
    """
    cluster = control(request)
    body = await read_body(request)
    if body is None:
        raise InvalidArgument("the body is null: send an object, such as {}")
    fields = Fields(body)
    min_age = fields.maybe_integer("MinAge")
    if min_age is None:
        min_age = MIN_AGE
    keep = fields.maybe_integer("Keep")
    with_pushed_tags = keep is not None
    if keep is None:
        keep = KEPT_BUILDS
    is_dry_run = fields.flag("DryRun")
    fields.refuse_others()
    if is_dry_run:
        view, now = await cluster.read_state()
        pruned = unused_images(view, now, min_age, keep, with_pushed_tags=with_pushed_tags)
    else:
        pruned = await cluster.prune_images(min_age, keep, with_pushed_tags)
        view, _ = await cluster.read_state()
    gone = {image.id for image in pruned}
    kept = [image for image in view.all(Image) if image.id not in gone]
    return json_response(
        api.PrunedImages(
            ImagesDeleted=[reference_of(image.spec) for image in pruned],
            SpaceReclaimed=stored_size([*pruned, *kept]) - stored_size(kept),
        )
    )


async def distribution(request: web.Request) -> web.Response:
    """Return the digest and the platforms of an image of the cluster, as the engine does for a registry's image."""
    view, _ = await control(request).read_state()
    return json_response(show_distribution(find_image(view, request.match_info["ref"])))


async def _shown_image(request: web.Request, ref: str) -> api.Image:
    view, _ = await control(request).read_state()
    image = find_image(view, ref)
    return show_image(view, image, users_by_image(view), services_by_image(view), releases_by_image(view))


async def _add_progress(request: web.Request, shown: api.Image) -> None:
    view, _ = await control(request).read_state()
    progress = await ask_holders(node_of(request).streams(), view, find_image(view, shown["ID"]))
    for holder in shown["Holders"]:
        if (found := progress.get(holder["NodeID"])) is not None:
            holder["Stored"] = found.stored
            holder["Rate"] = found.rate
