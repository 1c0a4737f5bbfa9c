"""Reads the manifests, indexes and configs of pushed images, in the formats of OCI and of Docker."""

import json
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from core.docker import oci
from core.docker.images import MAX_BLOB, MAX_BLOBS, is_digest
from core.errors import InvalidArgument, ResourceExhausted
from core.model import Blob, ImageSpec, Platform
from core.units import format_size

_MANIFESTS = (oci.MANIFEST, "application/vnd.docker.distribution.manifest.v2+json")
_INDEXES = (oci.INDEX, "application/vnd.docker.distribution.manifest.list.v2+json")
_MAX_MANIFESTS = 32
_MAX_WORD = 64
_ATTESTATION = Platform("unknown", "unknown")
"""BuildKit adds manifests with this platform. They hold no image."""

Read = Callable[[str], Awaitable[bytes]]
"""Returns the verified data of a manifest, index or config."""


class LocalBlobs(Protocol):
    """This manager's blob store. The methods raise PyswarmError."""

    @property
    def node_id(self) -> str: ...

    async def read(self, digest: str) -> bytes:
        """Return a manifest or config from the blob store."""
        ...

    async def write(self, data: bytes) -> None:
        """Add a blob to the blob store."""
        ...


async def read_image(name: str, digest: str, read: Read) -> ImageSpec:
    """Return the description of the image with this manifest or index.

    Raises InvalidArgument for a malformed document, ResourceExhausted past a limit, and the errors of `read`.
    """
    top, document = await _read_manifest(digest, read)
    blobs, manifests = [top], [(top, document)]
    if top.media_type in _INDEXES:
        listed = _descriptors(document.get("manifests"), f"`manifests` of index {digest}")
        if not 0 < len(listed) <= _MAX_MANIFESTS:
            raise InvalidArgument(f"index {digest} must list 1 to {_MAX_MANIFESTS} manifests")
        manifests = [await _read_manifest(entry.digest, read) for entry in listed]
        for entry, (found, _) in zip(listed, manifests, strict=True):
            if found.media_type not in _MANIFESTS or found.size != entry.size:
                raise InvalidArgument(f"index {digest} must list only manifests with their sizes: see {entry.digest}")
    platforms = []
    for manifest, document in manifests:
        (config,) = _descriptors([document.get("config")], f"`config` of manifest {manifest.digest}")
        blobs += [manifest, config, *_descriptors(document.get("layers"), f"`layers` of manifest {manifest.digest}")]
        platforms.append(_platform(config.digest, await read(config.digest)))
    runnable = [platform for platform in dict.fromkeys(platforms) if platform != _ATTESTATION]
    if not runnable:
        raise InvalidArgument(f"index {digest} has only attestations, and no image")
    return ImageSpec(name, frozendict(), digest, _distinct(blobs), () if Platform() in runnable else tuple(runnable))


async def _read_manifest(digest: str, read: Read) -> tuple[Blob, dict[str, Any]]:
    data = await read(digest)
    document = _json_object(data, f"manifest {digest}")
    media_type = document.get("mediaType", oci.INDEX if "manifests" in document else oci.MANIFEST)
    if document.get("schemaVersion") != 2 or media_type not in (*_MANIFESTS, *_INDEXES):
        raise InvalidArgument(f"blob {digest} is not an OCI or Docker manifest or index with schemaVersion 2")
    return Blob(digest, len(data), media_type), document


def _descriptors(value: object, where: str) -> list[Blob]:
    if not isinstance(value, list) or not all(isinstance(item, dict) for item in value):
        raise InvalidArgument(f"{where} is missing or malformed")
    blobs = []
    for item in value:
        digest, size = item.get("digest"), item.get("size")
        if not isinstance(digest, str) or not is_digest(digest) or type(size) is not int or size < 0:
            raise InvalidArgument(f"{where} needs a sha256 `digest` and a `size` for each blob")
        if item.get("urls"):
            raise InvalidArgument(f"{where} has `urls` for blob {digest}: the cluster must store all blobs itself")
        if size > MAX_BLOB:
            raise ResourceExhausted(f"blob {digest} is larger than {format_size(MAX_BLOB)}: split this layer")
        blobs.append(Blob(digest, size))
    return blobs


def _platform(digest: str, data: bytes) -> Platform:
    config = _json_object(data, f"config {digest}")
    architecture, system = config.get("architecture", ""), config.get("os", "")
    for word in (architecture, system):
        if not (isinstance(word, str) and len(word) <= _MAX_WORD and word.isascii() and word.isprintable()):
            raise InvalidArgument(f"config {digest} has a malformed `architecture` or `os`")
    return Platform(architecture, system)


def _json_object(data: bytes, what: str) -> dict[str, Any]:
    try:
        value = json.loads(data)
    except ValueError, RecursionError:
        value = None
    if not isinstance(value, dict):
        raise InvalidArgument(f"{what} is not a JSON object")
    return value


def _distinct(blobs: list[Blob]) -> tuple[Blob, ...]:
    found: dict[str, Blob] = {}
    for blob in blobs:
        known = found.setdefault(blob.digest, blob)
        if known.size != blob.size:
            raise InvalidArgument(f"blob {blob.digest} is listed with the sizes {known.size} and {blob.size}")
    if len(found) > MAX_BLOBS:
        raise ResourceExhausted(f"the image has {len(found)} blobs, and the limit is {MAX_BLOBS}: use fewer layers")
    return tuple(found.values())
