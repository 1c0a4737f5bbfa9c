"""The cluster's images."""

from collections.abc import Mapping, Sequence

from core.docker.images import reference_of
from core.model import Image, Release
from manager.images import findings
from manager.images.holders import copies_of, wanted_copies
from manager.images.usage import Users
from manager.state.store import View
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none
from pyswarm.daemon.wire.json_types import show_meta, show_time, sorted_by_key
from pyswarm.daemon.wire.task_spec import show_platform


def show_image(
    view: View, image: Image, users: Users, services: Mapping[str, Sequence[str]], releases: Mapping[str, Release]
) -> api.Image:
    """Return the image. The mappings come from `users_by_image`, `services_by_image` and `releases_by_image`."""
    spec = image.spec
    reference = reference_of(spec)
    return {
        **show_meta(image.id, image.meta),
        "Name": spec.name,
        "Tags": list(image.tags),
        "Digest": spec.digest,
        "Reference": reference,
        "Labels": sorted_by_key(spec.labels),
        "Size": spec.size,
        "Platforms": [show_platform(platform) for platform in spec.platforms],
        "PushedAt": show_time(image.pushed_at),
        "Copies": len(copies_of(view, image)),
        "WantedCopies": wanted_copies(view, image),
        "Holders": [
            {
                "NodeID": holder.node_id,
                "Hostname": findings.host_of(view, holder),
                "State": findings.state_of(view, holder).value,
                "Error": holder.error,
            }
            for holder in image.holders
        ],
        "UsedBy": list(users.get(reference, ())),
        "Services": list(services.get(reference, ())),
        **omit_none(Release=_show_release(releases[reference]) if reference in releases else None),
        "Problem": findings.problem_of(view, image),
    }


def _show_release(release: Release) -> api.ImageRelease:
    options = release.options
    return {"Stack": release.stack, "Number": release.number, "Commit": options.commit, "Dirty": options.is_dirty}


def show_distribution(image: Image) -> api.Distribution:
    """Return what Docker's API says about an image in a registry."""
    top = image.spec.blobs[0]
    return {
        "Descriptor": {"mediaType": top.media_type, "digest": top.digest, "size": top.size},
        "Platforms": [{"architecture": item.architecture, "os": item.os} for item in image.spec.platforms],
    }
