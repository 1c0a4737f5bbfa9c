"""Reads the archive of `docker save`, in both its formats, and the blobs of a `docker push`.

Configs and layers stay unchanged. Manifests are written anew, so that their digests do not depend on the format. Files
are named after their content, never after a name in an archive.
"""

import hashlib
import json
import posixpath
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import IO, Any, NamedTuple

from core.docker.images import MAX_MANIFEST, is_digest
from core.docker.oci import LAYER, MANIFEST, Descriptor, descriptor, manifest_of
from core.errors import InvalidArgument

_CHUNK = 1 << 20
_MALFORMED = (tarfile.TarError, ValueError, LookupError, TypeError, AttributeError, RecursionError)


class SavedImage(NamedTuple):
    """An image for one platform."""

    manifest: Descriptor
    """With the key `platform`."""
    blobs: dict[str, Path]
    """The files with the manifest, the config and the layers that were read, by their digests."""


class BlobFolder:
    """A temporary folder with blobs. Its methods raise OSError if the disk is full."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.elsewhere: set[str] = set()
        """The digests of layers that the folder need not have."""

    def path(self, digest: str) -> Path:
        if not is_digest(digest):
            raise ValueError(f"{digest[:100]!r} is not a digest")
        return self._path / digest.removeprefix("sha256:")

    def write(self, chunks: Iterable[bytes]) -> str:
        """Store a blob, and return its digest."""
        checksum = hashlib.sha256()
        with tempfile.NamedTemporaryFile(dir=self._path, delete=False) as file:
            for chunk in chunks:
                checksum.update(chunk)
                file.write(chunk)
        digest = f"sha256:{checksum.hexdigest()}"
        Path(file.name).replace(self.path(digest))
        return digest

    def read(self, digest: str) -> bytes:
        if self.path(digest).stat().st_size > MAX_MANIFEST:
            raise ValueError(f"{digest} is too large")
        return self.path(digest).read_bytes()

    def images(self, document: Any) -> list[SavedImage]:
        """Return the platforms of a manifest or index whose layers are all in this folder, or `elsewhere`.

        Raise InvalidArgument if there is none, or if a manifest is malformed.
        """
        try:
            found = {image.manifest["digest"]: image for image in self._images(document)}
        except _MALFORMED as error:
            raise InvalidArgument(f"the image from the engine is damaged: {error!r}") from None
        if not found:
            raise InvalidArgument(
                "the image from the engine lacks layers: pull or build it again. If that does not help, first remove "
                "it and the images that share its layers from the engine, or update the engine"
            )
        return list(found.values())

    def _images(self, document: Any) -> Iterator[SavedImage]:
        for item in document.get("manifests", ()):
            if self.path(item["digest"]).exists():  # an engine may have only some platforms
                yield from self._images(json.loads(self.read(item["digest"])))
        if "config" not in document:
            return
        config, layers = document["config"]["digest"], document["layers"] or ()
        digests = [config, *(layer["digest"] for layer in layers)]
        blobs = {digest: self.path(digest) for digest in digests if self.path(digest).exists()}
        if not all(digest in blobs or digest in self.elsewhere for digest in digests):
            return
        settings = json.loads(self.read(config))
        if settings.get("os", "unknown") == "unknown":  # the attestations of a build
            return
        contents = settings["rootfs"].get("diff_ids") or ()
        manifest = manifest_of(self.read(config), [_layer(*pair) for pair in zip(layers, contents, strict=True)])
        digest = self.write([manifest])
        platform = {key: settings[key] for key in ("os", "architecture", "variant") if settings.get(key)}
        described = descriptor(MANIFEST, digest, len(manifest)) | {"platform": platform}
        yield SavedImage(described, {digest: self.path(digest), **blobs})


def read_archive(stream: IO[bytes], folder: Path) -> list[SavedImage]:
    """Read the archive of one image once, write its blobs into `folder`, and return its complete platforms.

    Raise InvalidArgument if the archive is damaged or has no complete image, and OSError if `folder` is full.
    """
    blobs = BlobFolder(folder)
    try:
        digests = _unpack(stream, blobs)
        if "index.json" in digests:
            document = json.loads(blobs.read(digests["index.json"]))
        else:
            listed = json.loads(blobs.read(digests["manifest.json"]))[0]
            layers = [digests[name] for name in listed["Layers"] or ()]
            document = {
                "config": {"digest": digests[listed["Config"]]},
                "layers": [descriptor(LAYER, layer, blobs.path(layer).stat().st_size) for layer in layers],
            }
    except _MALFORMED as error:
        raise InvalidArgument(f"the image from the engine is damaged: {error!r}") from None
    return blobs.images(document)


def _unpack(stream: IO[bytes], blobs: BlobFolder) -> dict[str, str]:
    """Store the archive's files, and return their digests by their names."""
    digests, links = {}, {}
    with tarfile.open(fileobj=stream, mode="r|", bufsize=_CHUNK) as archive:
        for member in archive:
            name = posixpath.normpath(member.name)
            if member.issym():  # the old format stores a repeated layer once
                links[name] = posixpath.normpath(posixpath.join(posixpath.dirname(name), member.linkname))
            elif member.isfile() and (content := archive.extractfile(member)):
                digests[name] = blobs.write(iter(partial(content.read, _CHUNK), b""))
    return digests | {name: digests[target] for name, target in links.items() if target in digests}


def _layer(layer: Descriptor, content: str) -> Descriptor:
    """`content` is the digest without compression. Engines do not always state the true media type."""
    compression = "" if layer["digest"] == content else "+zstd" if "zstd" in layer["mediaType"] else "+gzip"
    return descriptor(LAYER + compression, layer["digest"], layer["size"])
