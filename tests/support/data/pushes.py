"""Small OCI images, and calls that push them to a daemon's socket."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import aiohttp

from core.docker import oci
from core.docker.images import cluster_reference

IMAGES, BLOBS = "http://node/pyswarm/images", "http://node/pyswarm/blobs"


@dataclass(frozen=True)
class Build:
    digest: str
    blobs: dict[str, bytes]

    def reference(self, name: str) -> str:
        return cluster_reference(name, self.digest)


def build_from(manifest: bytes, others: Iterable[bytes]) -> Build:
    return Build(oci.digest_of(manifest), {oci.digest_of(data): data for data in (manifest, *others)})


def build_of(*layers: bytes, architecture: str = "amd64") -> Build:
    """Return an image with these uncompressed layers. An engine can run it if they are tar archives."""
    listed = [oci.descriptor(oci.LAYER, oci.digest_of(layer), len(layer)) for layer in layers]
    rootfs = {"type": "layers", "diff_ids": [layer["digest"] for layer in listed]}
    config = json.dumps({"architecture": architecture, "os": "linux", "config": {}, "rootfs": rootfs}).encode()
    return build_from(oci.manifest_of(config, listed), (config, *layers))


def index_of(*builds: Build) -> Build:
    listed = [oci.descriptor(oci.MANIFEST, build.digest, len(build.blobs[build.digest])) for build in builds]
    return build_from(oci.index_of(listed), (data for build in builds for data in build.blobs.values()))


async def missing_blobs(session: aiohttp.ClientSession, build: Build) -> list[str]:
    async with session.post(f"{BLOBS}/missing", json={"Digests": list(build.blobs)}) as response:
        assert response.status == 200, await response.text()
        return list((await response.json())["Missing"])


async def try_push(session: aiohttp.ClientSession, name: str, build: Build, **fields: Any) -> tuple[int, Any]:
    """Upload the missing blobs, and store the image. Return the status and the body of the last response."""
    for digest in await missing_blobs(session, build):
        async with session.put(f"{BLOBS}/{digest}", data=build.blobs[digest]) as response:
            if response.status != 201:
                return response.status, await response.json()
    async with session.post(IMAGES, json={"Name": name, "Manifest": build.digest, **fields}) as response:
        return response.status, await response.json()


async def push(session: aiohttp.ClientSession, name: str, build: Build, **fields: Any) -> Any:
    status, image = await try_push(session, name, build, **fields)
    assert status == 200, image
    return image
