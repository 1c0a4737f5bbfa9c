"""Writes OCI manifests and indexes. Equal input gives equal bytes, and so an equal digest."""

import hashlib
import json
from collections.abc import Sequence
from typing import Any

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
INDEX = "application/vnd.oci.image.index.v1+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar"

Descriptor = dict[str, Any]
"""The keys are `mediaType`, `digest` and `size`, and for a manifest in an index also `platform`."""


def digest_of(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def descriptor(media_type: str, digest: str, size: int) -> Descriptor:
    return {"mediaType": media_type, "digest": digest, "size": size}


def manifest_of(config: bytes, layers: Sequence[Descriptor]) -> bytes:
    described = descriptor(CONFIG, digest_of(config), len(config))
    return canonical_json({"schemaVersion": 2, "mediaType": MANIFEST, "config": described, "layers": layers})


def index_of(manifests: Sequence[Descriptor]) -> bytes:
    by_digest = sorted(manifests, key=lambda manifest: manifest["digest"])
    return canonical_json({"schemaVersion": 2, "mediaType": INDEX, "manifests": by_digest})


def canonical_json(value: object) -> bytes:
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()


def architecture_name(machine: str) -> str:
    """Return the name that images use for the architecture that `uname -m` calls `machine`."""
    return "arm" if machine.startswith("armv") else {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
