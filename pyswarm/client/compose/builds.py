"""Reads the key `build` of a stack's services."""

import hashlib
import re

from core.images import CLUSTER_REGISTRY, is_image_name

_MAX_PART = 100


def built_name(stack: str, service: str) -> str:
    """Return the name under which the cluster stores the builds of a service, such as `pyswarm.invalid/shop/web`."""
    return f"{CLUSTER_REGISTRY}/{_part(stack)}/{_part(service)}"


def _part(name: str) -> str:
    """Return `name` as a part of an image's name. If it must be changed, a hash keeps different names apart."""
    if len(name) <= _MAX_PART and re.fullmatch("[a-z0-9._-]+", name) and is_image_name(name):
        return name
    words = re.findall("[a-z0-9]+", name.lower()[:_MAX_PART])
    return "-".join([*words, hashlib.sha256(name.encode(errors="replace")).hexdigest()[:8]])
