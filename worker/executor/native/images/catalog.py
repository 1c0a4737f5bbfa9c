"""What podman's store contains. It is kept in memory, so that the start of a task runs no podman."""

import asyncio
import base64
import hashlib
import json
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from core.docker.images import is_digest
from core.docker.oci import MANIFEST
from worker.executor.native.images.names import full_name, platform_of
from worker.executor.native.images.podman import Podman
from worker.executor.native.images.tools import tool_errors
from worker.task_errors import TaskError

_ID_PREFIX = "sha256:"


class Entry(NamedTuple):
    id: str
    """`sha256:` and the digest of the image's configuration, as in Docker."""
    names: tuple[str, ...]
    """Results of `full_name`."""
    digests: tuple[str, ...]
    """Further names, REGISTRY/PATH@DIGEST."""
    size: int
    created: int
    """In seconds since the epoch."""


class Image(NamedTuple):
    id: str
    layers: tuple[Path, ...]
    """The folders for overlayfs, the highest first. There is at least one."""
    config: Mapping[str, Any]
    """The object `config` of the image's configuration."""
    platform: str
    is_oci: bool
    """Whether its manifest has the OCI format, and not Docker's."""


class Catalog:
    """Each call may raise TaskError."""

    def __init__(self, podman: Podman) -> None:
        self._podman = podman
        self._folder = podman.root / "overlay-images"
        self._entries: dict[str, Entry] = {}
        self._images: dict[str, Image] = {}
        self._version: object = None
        self._deleting: set[str] = set()
        self._reading = asyncio.Lock()

    async def entries(self) -> Collection[Entry]:
        if self._version != self._present_version():
            async with self._reading:
                if self._version != (version := self._present_version()):
                    listed = json.loads(await self._podman.run("images", "--all", "--format=json"))
                    self._entries = {entry.id: entry for entry in map(_entry, listed)}
                    self._images = {key: image for key, image in self._images.items() if key in self._entries}
                    self._version = version
        return [entry for entry in self._entries.values() if entry.id not in self._deleting]

    async def entry(self, name: str) -> Entry | None:
        """`name` may be an id."""
        entries = await self.entries()
        if is_digest(name):
            return next((entry for entry in entries if entry.id == name), None)
        name = full_name(name)
        named = next((entry for entry in entries if name in entry.names), None)
        return named or next((entry for entry in entries if name in entry.digests), None)

    async def image(self, name: str) -> Image | None:
        """Return an image that is not being deleted. This holds until the caller's next `await`."""
        while (entry := await self.entry(name)) is not None:
            if entry.id in self._images:
                return self._images[entry.id]
            async with self._reading:
                if entry.id not in self._images:
                    try:
                        self._images[entry.id] = await self._read(entry.id)
                    except TaskError:
                        if self._version is not None and entry.id in self._entries:  # else it may have been deleted
                            raise
        return None

    async def delete(self, image_id: str) -> None:
        self._deleting.add(image_id)
        try:
            async with self._reading:  # `podman images` fails if an image vanishes meanwhile
                # Without --no-prune, podman would also delete a nameless parent, which a container may use.
                await self._podman.run("rmi", "--force", "--ignore", "--no-prune", image_id)
        finally:
            self._version = None
            self._deleting.remove(image_id)

    def _present_version(self) -> tuple[int, ...]:
        """Return a value that changes with each change of the store, also by another process."""
        with tool_errors():
            try:
                status = (self._folder / "images.json").stat()
            except FileNotFoundError:
                return ()
        return status.st_ino, status.st_mtime_ns, status.st_size

    async def _read(self, image_id: str) -> Image:
        (details,) = json.loads(await self._podman.run("image", "inspect", image_id))
        folders = details["GraphDriver"].get("Data") or {}
        layers = tuple(map(Path, filter(None, (folders.get("UpperDir"), *folders.get("LowerDir", "").split(":")))))
        if not layers:
            raise TaskError("the image has no files")
        with tool_errors():
            found = await asyncio.to_thread(self._configuration, image_id.removeprefix(_ID_PREFIX))
        is_oci = details["ManifestType"] == MANIFEST
        return Image(image_id, layers, found.get("config") or {}, platform_of(found), is_oci)

    def _configuration(self, digest: str) -> Mapping[str, Any]:
        """Read the original, because `podman image inspect` drops the health check of an image in the OCI format."""
        # A pull of the same image replaces the file, and a listing of the folder could miss it meanwhile.
        path = self._folder / digest / f"={base64.b64encode((_ID_PREFIX + digest).encode()).decode()}"
        with suppress(FileNotFoundError):
            if hashlib.sha256(data := path.read_bytes()).hexdigest() == digest:
                return dict(json.loads(data))
        raise TaskError("the image has no configuration; build it again if it has the old manifest format 1")


def _entry(listed: Mapping[str, Any]) -> Entry:
    names, digests = (tuple(listed.get(key) or ()) for key in ("Names", "RepoDigests"))
    return Entry(_ID_PREFIX + listed["Id"], names, digests, listed["Size"], listed["Created"])
