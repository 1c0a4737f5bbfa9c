"""Reads the archive that `docker save` writes for one image: in Docker's old format, or as an OCI layout."""

import hashlib
import json
import posixpath
import tarfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Any, NamedTuple

from core.errors import InvalidArgument
from core.oci import LAYER, MANIFEST, Descriptor, descriptor, digest_of, manifest_of

_CHUNK = 1 << 20
_MAX_JSON = 4 << 20
_COMPRESSIONS = {b"\x1f\x8b\x08": "+gzip", b"\x28\xb5\x2f\xfd": "+zstd"}
"""Suffixes of a layer's media type, by the layer's first bytes."""


class SavedImage(NamedTuple):
    """An image for one platform."""

    manifest: Descriptor
    """With the key `platform`."""
    blobs: dict[str, Path]
    """The files with the manifest, the config and the layers, by their digests."""


def read_archive(stream: IO[bytes], folder: Path) -> list[SavedImage]:
    """Read `stream` once, write its blobs into `folder`, and return each platform for which it has all blobs.

    Configs and layers stay unchanged. The manifests are written anew, so that their digests do not depend on the
    archive's format. Files are named after their content, never after a name in the archive.

    Raise InvalidArgument if the archive is damaged or has no complete image, and OSError if `folder` is full.
    """
    try:
        files = _Files(stream, folder)
        listed = files.in_index(files.json("index.json")) if files.has("index.json") else files.in_old_manifest()
        images = [files.image(config, layers) for config, layers in listed if all(map(files.has, (config, *layers)))]
    except (tarfile.TarError, ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise InvalidArgument(f"the engine's archive of the image is damaged: {error!r}") from None
    # Attestations of a build have the platform `unknown/unknown`.
    if found := [image for image in images if image.manifest["platform"]["os"] != "unknown"]:
        return list({image.manifest["digest"]: image for image in found}.values())
    raise InvalidArgument("the engine's archive of the image lacks layers: pull or build the image again")


class _Files:
    """The regular files of an archive, by their names in the archive."""

    def __init__(self, stream: IO[bytes], folder: Path) -> None:
        self._folder = folder
        self._digests: dict[str, str] = {}
        links = {}
        with tarfile.open(fileobj=stream, mode="r|", bufsize=_CHUNK) as archive:
            for member in archive:
                name = posixpath.normpath(member.name)
                if member.issym():  # the old format stores a repeated layer once
                    links[name] = posixpath.normpath(posixpath.join(posixpath.dirname(name), member.linkname))
                elif member.isfile() and (content := archive.extractfile(member)):
                    self._digests[name] = self._write(content)
        self._digests |= {name: self._digests[target] for name, target in links.items() if target in self._digests}

    def has(self, name: str) -> bool:
        return name in self._digests

    def json(self, name: str) -> Any:
        return json.loads(self._read(name))

    def in_old_manifest(self) -> Iterator[tuple[str, Sequence[str]]]:
        """Yield the names of each image's config and layers."""
        return ((image["Config"], image["Layers"] or ()) for image in self.json("manifest.json"))

    def in_index(self, index: Any) -> Iterator[tuple[str, Sequence[str]]]:
        """Yield the names of each image's config and layers. An engine saves only the platforms that it has."""
        for name in filter(self.has, map(_name_of, index["manifests"])):
            found = self.json(name)
            if "manifests" in found:
                yield from self.in_index(found)
            else:
                yield _name_of(found["config"]), [_name_of(layer) for layer in found["layers"] or ()]

    def image(self, config_name: str, layer_names: Sequence[str]) -> SavedImage:
        config = self._read(config_name)
        layers = [self._layer(self._digests[name]) for name in layer_names]
        manifest = manifest_of(config, layers)
        digest = digest_of(manifest)
        self._path(digest).write_bytes(manifest)
        settings = json.loads(config)
        platform = {"os": settings["os"], "architecture": settings["architecture"]}
        if settings.get("variant"):
            platform["variant"] = settings["variant"]
        digests = (digest, self._digests[config_name], *(layer["digest"] for layer in layers))
        described = descriptor(MANIFEST, digest, len(manifest)) | {"platform": platform}
        return SavedImage(described, {each: self._path(each) for each in digests})

    def _layer(self, digest: str) -> Descriptor:
        with self._path(digest).open("rb") as file:
            start = file.read(4)
        suffix = next((suffix for magic, suffix in _COMPRESSIONS.items() if start.startswith(magic)), "")
        return descriptor(LAYER + suffix, digest, self._path(digest).stat().st_size)

    def _read(self, name: str) -> bytes:
        path = self._path(self._digests[name])
        if path.stat().st_size > _MAX_JSON:
            raise ValueError(f"{name} is too large")
        return path.read_bytes()

    def _write(self, content: IO[bytes]) -> str:
        """Copy a file into the folder, and return its digest."""
        partial, checksum = self._folder / "partial", hashlib.sha256()
        with partial.open("wb") as file:
            while chunk := content.read(_CHUNK):
                checksum.update(chunk)
                file.write(chunk)
        digest = f"sha256:{checksum.hexdigest()}"
        partial.replace(self._path(digest))
        return digest

    def _path(self, digest: str) -> Path:
        return self._folder / digest.removeprefix("sha256:")


def _name_of(described: Descriptor) -> str:
    return "blobs/" + str(described["digest"]).replace(":", "/")
