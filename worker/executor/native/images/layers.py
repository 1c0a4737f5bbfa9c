"""The layers in podman's store. Implements `worker.images.synced_layers.LayerStore`.

podman has no command that removes a layer without an image, and damaged layers make its other commands fail. So this
module edits podman's two lists itself.
"""

import asyncio
import json
import shutil
from collections.abc import Set
from pathlib import Path
from typing import Any

from core.files import replace_private_file
from core.logs import logger
from worker.executor.native.images import tools
from worker.executor.native.images.podman import Podman
from worker.images.synced_layers import has_lost_links
from worker.notices import record_damaged_image
from worker.task_errors import TaskError

log = logger("worker.images")


class PodmanLayers:
    def __init__(self, podman: Podman) -> None:
        self._podman = podman
        self._layers = podman.root / "overlay-layers/layers.json"
        self._images = podman.root / "overlay-images/images.json"

    async def folder(self) -> Path:
        return self._podman.root

    async def layers(self) -> set[str]:
        listed = await asyncio.to_thread(_read, self._layers)
        return {layer["id"] for layer in listed if not layer.get("flags", {}).get("incomplete")}

    async def repair(self, unsynced: Set[str]) -> None:
        parents = {layer["id"]: layer.get("parent") for layer in _read(self._layers)}
        layers, images = set(unsynced), set()
        for image in _read(self._images):
            chain, layer = set(), image.get("layer")
            while layer:
                chain.add(layer)
                layer = parents.get(layer)
            if chain.isdisjoint(unsynced) or await self._is_intact(image["id"], chain):
                layers -= chain
            else:
                log.warning("removing a damaged image", image=image["id"], names=image.get("names"))
                record_damaged_image((image.get("names") or [image["id"]])[0])
                images.add(image["id"])
        await asyncio.to_thread(_remove, self._images, images, self._images.parent)
        await asyncio.to_thread(_remove, self._layers, layers, self._podman.root / "overlay")

    async def _is_intact(self, image_id: str, layers: Set[str]) -> bool:
        if any(has_lost_links(self._podman.root / "overlay" / layer) for layer in layers):
            return False
        save = ("save", "--quiet", "--format=oci-archive", "--uncompressed", image_id)  # it compares checksums
        try:
            async with tools.output(await self._podman.command(), *save) as chunks:
                async for _ in chunks:
                    pass
        except TaskError:
            return False
        return True


def _read(file: Path) -> list[Any]:
    try:
        return json.loads(file.read_bytes()) or []
    except FileNotFoundError:
        return []


def _remove(file: Path, ids: Set[str], folders: Path) -> None:
    """Remove the entries from a list, and then their data."""
    if ids:
        replace_private_file(file, json.dumps([entry for entry in _read(file) if entry["id"] not in ids]).encode())
    for name in ids:
        shutil.rmtree(folders / name, ignore_errors=True)
        file.with_name(f"{name}.tar-split.gz").unlink(missing_ok=True)
