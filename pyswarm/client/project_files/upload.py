"""Stores the archives of a project's paths in the cluster, each as an image with one layer."""

import hashlib
import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from core.docker.images import PROJECT_PATH, cluster_reference
from core.docker.oci import LAYER, descriptor, digest_of, manifest_of
from core.errors import FailedPrecondition
from pyswarm.client.connection import Client
from pyswarm.client.images.upload import BLOBS, Progress, report_deletions, send_blobs, send_missing, store_sent_image
from pyswarm.client.project_files.archive import Tree, measure

_CONFIG = b"{}"
"""An image without a platform fits every node."""


class Archive(NamedTuple):
    path: str
    """As a compose file writes it."""
    name: str
    """The name of the image."""
    tree: Tree
    digest: str
    size: int

    @property
    def manifest(self) -> bytes:
        return manifest_of(_CONFIG, [descriptor(LAYER, self.digest, self.size)])

    @property
    def reference(self) -> str:
        return cluster_reference(self.name, digest_of(self.manifest))


def archive_of(stack: str, path: str, tree: Tree) -> Archive:
    """Read the files to compute the digest. Raises the errors of `Tree`."""
    names = ["-".join(re.findall("[a-z0-9]+", text.lower()[-60:])) for text in (stack, "files", path)]
    return Archive(path, "/".join(filter(None, names)), tree, *measure(tree.chunks()))


def store_archive(client: Client, archive: Archive, progress: Progress, warn: Callable[[str], None]) -> None:
    """Send the archive unless the cluster has it. The files are read again, so that no copy is written to disk."""
    send_missing(client, BLOBS, {archive.digest: archive.size}, lambda _: _unchanged(archive), archive.path, progress)
    blobs = {digest_of(blob): blob for blob in (_CONFIG, archive.manifest)}
    send_blobs(client, blobs, archive.name, lambda _: None)
    labels = {PROJECT_PATH: archive.path}
    stored = store_sent_image(client, archive.name, digest_of(archive.manifest), progress, labels=labels)
    report_deletions(stored, warn)


def _unchanged(archive: Archive) -> Iterator[bytes]:
    content = hashlib.sha256()
    try:
        for chunk in archive.tree.chunks():
            content.update(chunk)
            yield chunk
    except OSError as error:
        raise FailedPrecondition(f"cannot read {error.filename or archive.path}: {error.strerror}") from None
    if f"sha256:{content.hexdigest()}" != archive.digest:
        raise FailedPrecondition(f"{archive.path} changed while it was read; stop what writes to it, and try again")
