"""The layers in the engine's two kinds of image store. Implements `worker.images.synced_layers.LayerStore`.

The engine's API does not list layers, and a pull reuses even those that belong to no image.
"""

import asyncio
import io
import json
import os
import re
import tarfile
from collections.abc import Iterable, Set
from http import HTTPStatus
from itertools import accumulate
from pathlib import Path

from core.docker.oci import digest_of
from core.errors import FailedPrecondition
from core.logs import logger
from worker import programs
from worker.engine.calls import Engine, EngineError, Object, ignoring
from worker.executor.labels import TASK_LABEL
from worker.images.synced_layers import has_lost_links
from worker.notices import record_damaged_image
from worker.task_errors import TaskError

_LAYER = re.compile(r"sha256:\w{64}|\w{25}")
"""The chain id of an image's layer, or the id of a layer in BuildKit's cache."""
_CONTAINERD = "/run/containerd/containerd.sock"
_OWN_CONTAINERD = "/run/docker/containerd/containerd.sock"
"""The socket of a containerd that the engine has started itself."""

log = logger("worker.images")


class DockerLayers:
    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._store: _ClassicStore | _ContainerdStore | None = None

    async def folder(self) -> Path:
        return await (await self._find_store()).folder()

    async def layers(self) -> set[str]:
        return set(filter(_LAYER.fullmatch, await (await self._find_store()).keys()))

    async def repair(self, unsynced: Set[str]) -> None:
        await self._engine.prune_build_cache()  # it has no checksums, and a build would copy its damaged files
        await (await self._find_store()).repair(unsynced)

    async def _find_store(self) -> _ClassicStore | _ContainerdStore:
        if self._store is None:
            info = await self._engine.info()
            has_snapshots = ["driver-type", "io.containerd.snapshotter.v1"] in (info.get("DriverStatus") or ())
            self._store = (_ContainerdStore if has_snapshots else _ClassicStore)(self._engine, info)
        return self._store


class _ClassicStore:
    """It has no other copy of a layer. So an image is checked before it is removed, as the user may have built it."""

    def __init__(self, engine: Engine, info: Object) -> None:
        self._engine = engine
        self._data = Path(info["DockerRootDir"], info["Driver"])
        self._records = Path(info["DockerRootDir"], "image", info["Driver"], "layerdb/sha256")
        self._configs = self._records.parents[1] / "imagedb/content/sha256"

    async def folder(self) -> Path:
        return self._data

    async def keys(self) -> list[str]:
        def read() -> list[str]:
            return [f"sha256:{path.name}" for path in self._records.glob("*")] + [p.name for p in self._data.glob("*")]

        return await asyncio.to_thread(read)

    async def repair(self, unsynced: Set[str]) -> None:
        damaged = {}
        for image in await self._engine.images(intermediate=True):
            config = self._configs / image["Id"].removeprefix("sha256:")  # the engine cannot inspect a damaged image
            diffs = json.loads(config.read_bytes())["rootfs"].get("diff_ids") or ()
            chain = list(accumulate(diffs, lambda parent, diff: digest_of(f"{parent} {diff}".encode())))
            if not unsynced.isdisjoint(chain) and not await self._is_intact(image["Id"], chain):
                log.warning("removing a damaged image", image=image["Id"], names=image.get("RepoTags"))
                if names := image.get("RepoTags") or image.get("RepoDigests"):
                    record_damaged_image(names[0])
                damaged[image["Id"]] = len(chain), image["Created"], bool(image.get("RepoTags"))
        in_use = []
        for image_id in sorted(damaged, key=damaged.__getitem__, reverse=True):  # children first
            with ignoring(HTTPStatus.NOT_FOUND):  # it has gone with its child
                if others := await _remove_tasks(self._engine, await self._engine.containers_of_image(image_id)):
                    in_use += others
                else:
                    await self._engine.remove_image(image_id, force=True)
        for layer in unsynced:
            if layer.startswith("sha256:") and self._record(layer).exists():
                await self._release(layer)
        _refuse(in_use)

    async def _is_intact(self, image_id: str, chain: Iterable[str]) -> bool:
        if any(has_lost_links(self._data / (self._record(layer) / "cache-id").read_text()) for layer in chain):
            return False
        try:
            async with self._engine.save(image_id) as chunks:  # it compares checksums before it sends anything
                async for _ in chunks:
                    return True
        except EngineError:
            pass
        return False

    async def _release(self, layer: str) -> None:
        """Remove the layer unless it is in use, by loading and removing an image that consists of it."""
        diffs: list[str] = []
        while layer:
            diffs.insert(0, (self._record(layer) / "diff").read_text())
            parent = self._record(layer) / "parent"
            layer = parent.read_text() if parent.exists() else ""
        config = json.dumps({"os": "linux", "rootfs": {"type": "layers", "diff_ids": diffs}}).encode()
        manifest = json.dumps([{"Config": "config", "Layers": ["unused"] * len(diffs)}]).encode()
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            for name, data in (("config", config), ("manifest.json", manifest)):
                member = tarfile.TarInfo(name)
                member.size = len(data)
                tar.addfile(member, io.BytesIO(data))
        await self._engine.load(archive.getvalue())
        await self._engine.remove_image(digest_of(config))

    def _record(self, layer: str) -> Path:
        return self._records / layer.removeprefix("sha256:")


class _ContainerdStore:
    """It syncs the archive of each layer. So the unpacked layers can go: the engine unpacks them again when needed."""

    def __init__(self, engine: Engine, info: Object) -> None:
        self._engine = engine
        named = info.get("Containerd") or {}  # only from version 27
        address = named.get("Address") or (_OWN_CONTAINERD if os.path.exists(_OWN_CONTAINERD) else _CONTAINERD)
        namespace = named.get("Namespaces", {}).get("Containers", "moby")
        self._command = ("ctr", f"--address={address}", f"--namespace={namespace}")
        self._snapshotter = info["Driver"]

    async def folder(self) -> Path:
        listed = await self._ctr("plugins", "list", "--detailed", f"id=={self._snapshotter}")
        if root := re.search(r"^\s+root\s+(/.*?)\s*$", listed, re.MULTILINE):
            return Path(root[1])
        raise TaskError(f"containerd names no folder of its snapshotter {self._snapshotter}")

    async def keys(self) -> dict[str, str]:
        """Return the parent of each snapshot, or an empty text."""
        header, *rows = (await self._snapshots("list")).splitlines()
        parent, kind = header.index("PARENT"), header.index("KIND")  # the key of an unfinished layer has a space
        return {row[:parent].strip(): row[parent:kind].strip() for row in rows}

    async def repair(self, unsynced: Set[str]) -> None:
        parents = await self.keys()
        doomed = [key for key in parents if key in unsynced and parents[key] not in unsynced]
        for key in doomed:
            doomed += (child for child, parent in parents.items() if parent == key)
        users = [container for container in await self._engine.list({}) if container["Id"] in doomed]
        in_use = await _remove_tasks(self._engine, users)
        for key in {container["Id"] for container in in_use}:
            while key in doomed:
                doomed.remove(key)
                key = parents[key]
        for key in reversed(doomed):
            try:
                await self._snapshots("remove", key)
            except TaskError:
                if key in await self.keys():  # else it has gone with its container
                    raise
        _refuse(in_use)

    async def _snapshots(self, *arguments: str) -> str:
        return await self._ctr("snapshots", f"--snapshotter={self._snapshotter}", *arguments)

    async def _ctr(self, *arguments: str) -> str:
        output, error = await programs.run(*self._command, *arguments)
        if error:
            raise TaskError(f"containerd's command ctr has failed: {error}")
        return output


async def _remove_tasks(engine: Engine, containers: Iterable[Object]) -> list[Object]:
    """Remove the containers of tasks, which have ended with the host. Return the others."""
    others = []
    for container in containers:
        if TASK_LABEL in (container["Labels"] or ()):
            await engine.remove(container["Id"])
        else:
            others.append(container)
    return others


def _refuse(in_use: list[Object]) -> None:
    if in_use:
        names = " ".join(sorted({container["Id"][:12] for container in in_use}))
        images = " ".join(sorted({container["Image"] for container in in_use}))
        raise FailedPrecondition(f"containers use {images}: run `docker rm {names}`, and restart pyswarm's daemon")
