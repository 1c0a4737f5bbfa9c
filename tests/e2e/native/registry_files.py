"""Builds images without an engine, and writes them into the folder that `docker-registry` serves."""

import gzip
import io
import os
import socket
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from core.docker.oci import LAYER, MANIFEST, Descriptor, architecture_name, canonical_json, descriptor, digest_of
from core.docker.oci import index_of as index_document
from core.docker.oci import manifest_of as manifest_document
from tests.support.lab.cluster import accepts
from tests.support.servers.registry import registry_command
from tests.support.waiting import wait_for

ARCHITECTURE = architecture_name(os.uname().machine)
OTHER_ARCHITECTURE = "s390x"


def layer(*members: tuple[str, bytes] | tarfile.TarInfo) -> bytes:
    """Return a tar archive. A pair is a file's name and content."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as writing:
        for each in members:
            info, data = (each, b"") if isinstance(each, tarfile.TarInfo) else (tarfile.TarInfo(each[0]), each[1])
            info.size = len(data)
            writing.addfile(info, io.BytesIO(data))
    return archive.getvalue()


def member(name: str, kind: bytes = tarfile.DIRTYPE, **fields: Any) -> tarfile.TarInfo:
    """Return an entry without content. `fields` are attributes of TarInfo, such as `mode` and `linkname`."""
    info = tarfile.TarInfo(name)
    for key, value in {"type": kind, "mode": 0o755, **fields}.items():
        setattr(info, key, value)
    return info


class RegistryFiles:
    """`folder` is the argument of `registry_command`. Names are PATH:TAG, without the registry's address."""

    def __init__(self, folder: Path, address: str) -> None:
        self.address = address
        self._root = folder / "data/docker/registry/v2"

    def add(
        self, name: str, *layers: bytes, compression: str = "gzip", architecture: str = ARCHITECTURE, **config: Any
    ) -> Descriptor:
        """Store an image, and return the descriptor of its manifest. `compression` is gzip, zstd or empty."""
        platform = {"os": "linux", "architecture": architecture}
        contents = {"type": "layers", "diff_ids": list(map(digest_of, layers))}
        settings = canonical_json({**platform, "config": config, "rootfs": contents})
        blobs = [_compressed(data, compression) for data in layers]
        for blob in (settings, *blobs):
            self._link(name, f"_layers/{digest_of(blob).replace(':', '/')}", self._store(blob))
        kind = f"{LAYER}+{compression}".removesuffix("+")
        manifest = manifest_document(settings, [descriptor(kind, digest_of(blob), len(blob)) for blob in blobs])
        return descriptor(MANIFEST, self._tag(name, manifest), len(manifest)) | {"platform": platform}

    def add_index(self, name: str, *manifests: Descriptor) -> str:
        """Store an index of images with the same path, and return its digest."""
        return self._tag(name, index_document(manifests))

    def blob(self, digest: str) -> Path:
        number = digest.removeprefix("sha256:")
        return self._root / "blobs/sha256" / number[:2] / number / "data"

    def _tag(self, name: str, manifest: bytes) -> str:
        digest = self._store(manifest)
        self._link(name, f"_manifests/revisions/{digest.replace(':', '/')}", digest)
        self._link(name, f"_manifests/tags/{name.partition(':')[2]}/current", digest)
        return digest

    def _store(self, data: bytes) -> str:
        path = self.blob(digest_of(data))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
        return digest_of(data)

    def _link(self, name: str, place: str, digest: str) -> None:
        folder = self._root / "repositories" / name.partition(":")[0] / place
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "link").write_text(digest)


@contextmanager
def loopback_registry(folder: Path) -> Iterator[RegistryFiles]:
    """Run a registry on a free port of this machine. It requires the password of `tests.support.servers.registry`."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        host, port = probe.getsockname()
    command = registry_command(folder, f"{host}:{port}")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            wait_for("the registry listens", lambda: accepts(host, port))
            yield RegistryFiles(folder, f"{host}:{port}")
        finally:
            process.kill()


def _compressed(data: bytes, compression: str) -> bytes:
    if compression == "zstd":
        return subprocess.run(["zstd", "--stdout"], input=data, capture_output=True, check=True).stdout
    return gzip.compress(data, mtime=0) if compression else data
