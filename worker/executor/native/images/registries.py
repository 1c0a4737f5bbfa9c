"""Reads an image's manifest from its registry with skopeo, because podman has no command for this."""

import asyncio
import json
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from core.docker.oci import INDEX, MANIFEST, Descriptor, descriptor, digest_of
from worker.executor.native.images import tools
from worker.executor.native.images.names import full_name
from worker.task_errors import TaskError

_TIMEOUT = 30.0
_PLATFORM_KEYS = ("architecture", "os", "variant")


class Published(NamedTuple):
    manifest: Descriptor
    platforms: Sequence[Mapping[str, str]]
    """With the keys of the OCI format."""


async def look_up(image: str, registry_auth: str) -> Published:
    """Return what the registry has under this name. Raises TaskError."""
    name = full_name(image)
    data = await read_manifest(name, registry_auth)
    try:
        document = json.loads(data)
        if "manifests" in document:
            kind, platforms = INDEX, [item["platform"] for item in document["manifests"] if "platform" in item]
        else:
            pinned = f"{name.partition('@')[0]}@{digest_of(data)}"  # the tag may move meanwhile
            kind, platforms = MANIFEST, [json.loads(await _inspect(pinned, registry_auth, "--config"))]
        manifest = descriptor(document.get("mediaType") or kind, digest_of(data), len(data))
        return Published(manifest, list(map(_platform, platforms)))
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        raise TaskError(f"the registry's manifest of {image} is damaged, or describes no image") from None


async def read_manifest(image: str, registry_auth: str) -> bytes:
    """Raises TaskError, for example if the registry refuses the credentials."""
    return await _inspect(image, registry_auth)


async def _inspect(image: str, registry_auth: str, *more: str) -> bytes:
    name, skopeo = full_name(image), tools.without_logins("skopeo")
    try:
        with tools.registry_options(name, registry_auth) as options:
            async with asyncio.timeout(_TIMEOUT):
                return await tools.run(skopeo, "inspect", "--raw", *more, *options, f"docker://{name}")
    except TimeoutError:
        raise TaskError(f"the registry of {image} does not respond") from None


def _platform(found: Mapping[str, Any]) -> dict[str, str]:
    return {key: str(found[key]) for key in _PLATFORM_KEYS if found.get(key)}
