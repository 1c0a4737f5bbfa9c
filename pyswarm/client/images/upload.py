"""Stores an image in the cluster. Only the blobs that the cluster lacks are sent."""

import time
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from itertools import chain
from pathlib import Path
from urllib.parse import quote

from core.errors import PyswarmError, Unavailable
from core.units import format_rate, format_size
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import TimedOut
from pyswarm.client.failover import Effect
from pyswarm.client.progress.report import Line
from pyswarm.client.retry import across_restarts
from pyswarm.common import api
from pyswarm.common.builds.ticker import ticking
lazy from pyswarm.common.builds.push_endpoint import StoredSize

IMAGES = ApiPath[list[api.Image]]("/pyswarm/images")
BLOBS = "/pyswarm/blobs"
_CHUNK = 1 << 20
_SAMPLE = 1 << 16
"""If so many bytes at the start of a blob do not shrink, the blob is sent without compression."""
_RENEWAL_PERIOD = 300.0
"""Seconds after which a long upload asks for its blobs again. The daemon deletes blobs that nobody has asked for."""

Blobs = Mapping[str, Path | bytes]
"""The contents of blobs, by their digests."""
Progress = Callable[[Sequence[Line]], None]


def image_path(reference: str) -> ApiPath[api.Image]:
    return ApiPath(path_to(IMAGES, reference).replace(quote("/", safe=""), "/"))


def across_managers[T](client: Client, upload: Callable[[], T], advice: str, warn: Callable[[str], None]) -> T:
    """Like `across_restarts`, but also repeat `upload` after any error that follows a lost connection or manager.

    Only the manager that has received a blob has it, until its image is stored.
    """

    def attempt() -> T:
        interruptions = client.interruptions
        try:
            return upload()
        except PyswarmError as error:
            if client.interruptions == interruptions or isinstance(error, TimedOut):
                raise
            raise Unavailable(error.message) from None

    return across_restarts(attempt, advice, warn)


def store_image(
    client: Client,
    name: str,
    manifest: str,
    blobs: Blobs,
    progress: Progress,
    tag: str = "",
    labels: Mapping[str, str] | None = None,
) -> api.PushedImage:
    """Send the missing `blobs`, and call `store_sent_image`."""
    send_blobs(client, blobs, name, progress)
    return store_sent_image(client, name, manifest, progress, tag, labels)


def store_sent_image(
    client: Client, name: str, manifest: str, progress: Progress, tag: str = "", labels: Mapping[str, str] | None = None
) -> api.PushedImage:
    """Store the image whose manifest or index has the digest `manifest`.

    Return the stored image, once it has two copies (one in a cluster of one node).
    """
    body = {"Name": name, "Tag": tag, "Manifest": manifest, "Labels": labels or {}}
    with waiting_for_copies(name, progress, partial(copy_progress, client, name, manifest)):
        return client.post(ApiPath[api.PushedImage](IMAGES), body)


def waiting_for_copies(
    label: str, progress: Progress, details: Callable[[], str] = str
) -> AbstractContextManager[None]:
    """Show a line with `details` regularly while the block waits for the cluster to store an image."""

    def describe() -> str:
        return ": ".join(filter(None, ("waiting until the nodes have stored it", details())))

    return ticking(lambda text: progress([Line(label, text)]), describe)


def copy_progress(client: Client, name: str, digest: str) -> str:
    """Return the bytes and the rate of the copy in progress that has come furthest; empty if no node tells them."""
    with suppress(PyswarmError):  # the push reports its own errors
        image = client.get(image_path(f"{name}@{digest}"), {"progress": True})
        if copying := [holder for holder in image["Holders"] if "Stored" in holder]:
            holder = max(copying, key=lambda item: item["Stored"])
            share = f"{format_size(holder['Stored'])} of {format_size(image['Size'])}"
            return f"{holder['Hostname']} has {share}, at {format_rate(holder['Rate'])}"
    return ""


def report_deletions(pushed: api.PushedImage, warn: Callable[[str], None]) -> None:
    """Report what the push of this image has deleted."""
    for warning in pushed.get("Warnings", ()):
        warn(f"WARNING: {warning}")


def stored_sizes(client: Client) -> StoredSize:
    """Return a function that asks the daemon for a blob's size."""
    return lambda digest: _ask_for_missing(client, BLOBS, [digest])["Sizes"].get(digest)


def _ask_for_missing(client: Client, store: str, digests: Sequence[str]) -> api.MissingBlobs:
    return client.post(ApiPath[api.MissingBlobs](f"{store}/missing"), {"Digests": digests}, effect=Effect.READ)


def send_blobs(client: Client, blobs: Blobs, label: str, progress: Progress) -> None:
    """Send the blobs that the cluster lacks. `label` names them in the progress."""
    sizes = {digest: len(blob) if isinstance(blob, bytes) else blob.stat().st_size for digest, blob in blobs.items()}
    send_missing(client, BLOBS, sizes, lambda digest: _chunks_of(blobs[digest]), label, progress)


def send_missing(
    client: Client,
    store: str,
    sizes: Mapping[str, int],
    read: Callable[[str], Iterator[bytes]],
    label: str,
    progress: Progress,
) -> None:
    """Send the blobs that are missing at the API's path `store`. `sizes` and `read` take a blob's digest."""
    missing = _ask_for_missing(client, store, list(sizes))["Missing"]
    sent, total = 0, sum(sizes[digest] for digest in missing)
    share = f"{format_size(total)} of {format_size(sum(sizes.values()))}"

    sending = f"sending {share}"
    so_far: list[Line] = []
    begin = renewed_at = time.monotonic()

    def rate() -> str:
        return format_rate(sent / max(time.monotonic() - begin, 1.0))

    def log(text: str) -> None:
        nonlocal so_far
        so_far = [Line(label, text)]

    def counted(chunks: Iterable[bytes]) -> Iterator[bytes]:
        nonlocal sent, renewed_at
        for chunk in chunks:
            if time.monotonic() >= renewed_at + _RENEWAL_PERIOD:
                _ask_for_missing(client, store, list(sizes))
                renewed_at = time.monotonic()
            progress([Line(label, sending, min(sent, total), total, logged=sending), *so_far])
            sent += len(chunk)
            yield chunk

    with ticking(log, lambda: f"{sending}: {format_size(sent)} so far, at {rate()}"):
        for digest in missing:
            _put(client, f"{store}/{digest}?size={sizes[digest]}", counted(read(digest)))
    if missing:
        progress([Line(label, f"sent {share}")])


def _put(client: Client, path: str, chunks: Iterator[bytes]) -> None:
    """Send a blob. Compression pays off only on a network."""
    first = next(chunks, b"")
    sample, content = first[:_SAMPLE], chain([first], chunks)
    if client.is_remote and len(zlib.compress(sample, 1)) < 0.9 * len(sample):
        client.put(path, _compressed(content), {"Content-Encoding": "gzip"})
    else:
        client.put(path, content, {})


def _compressed(chunks: Iterable[bytes]) -> Iterator[bytes]:
    compressor = zlib.compressobj(1, wbits=zlib.MAX_WBITS | 16)  # 16 selects gzip's format
    yield from map(compressor.compress, chunks)
    yield compressor.flush()


def _chunks_of(blob: Path | bytes) -> Iterator[bytes]:
    if isinstance(blob, bytes):
        yield blob
        return
    with blob.open("rb") as file:
        while chunk := file.read(_CHUNK):
            yield chunk
