"""Names and labels of the cluster's copies of images from registries."""

import hashlib
from collections.abc import Mapping

from core.docker.images import HAPROXY_VERSION, is_cluster_image

ON, OFF = "on", "off"
"""The values of `ClusterSpec.image_cache`."""
ORIGIN = "pyswarm.cache-origin"
"""The label of a cached image with its `REPOSITORY@DIGEST` in the registry."""
ACCESS = "pyswarm.cache-access"
"""The label that lists the credentials which the registry has accepted, as keyed hashes; or PUBLIC."""
PUBLIC = "public"


def origin_of(image: str) -> str:
    """Return `REPOSITORY@DIGEST`; empty if the image cannot be cached, because it is not pinned or in no registry."""
    name, _, digest = image.partition("@")
    if not digest or is_cluster_image(image):
        return ""
    path, slash, last = name.rpartition("/")
    return f"{path}{slash}{last.partition(':')[0]}@{digest}"


def is_replaceable(labels: Mapping[str, str]) -> bool:
    """Return whether the leader replaces an image with these labels by itself if all copies are lost."""
    return ORIGIN in labels or HAPROXY_VERSION in labels


def cache_name(origin: str) -> str:
    """Return the name under which the cluster stores the image, such as `cache/nginx-3fa9c1d2e4b5`."""
    last = origin.partition("@")[0].rpartition("/")[2][:64].rstrip("._-")
    return f"cache/{last}-{hashlib.sha256(origin.encode()).hexdigest()[:12]}"
