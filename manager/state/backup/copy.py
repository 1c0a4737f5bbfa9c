"""Writes a snapshot of the store into a backup, optionally with the blobs of images, and reads both back.

Format 1 has the store's index, then the snapshot. Format 2 begins with the number of blobs and each blob's digest, size
and data, and continues like format 1.
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, BinaryIO, NamedTuple

from core.errors import InvalidArgument
from core.model import Blob
from manager.state.backup.sealed import VERSION, format_of, seal, unseal
from manager.state.store import Store

_WITHOUT_BLOBS = 1
_NUMBER = struct.Struct(">Q")
_BLOB_HEAD = struct.Struct(">32sQ")
_DIGEST_PREFIX = "sha256:"


class BlobData(NamedTuple):
    blob: Blob
    chunks: Iterable[bytes]


def write_copy(store: Store, passphrase: str, blobs: Sequence[BlobData] = ()) -> Iterator[bytes]:
    """Yield the pieces of a backup of `store`. Changes after the call do not affect the backup.

    The pieces may be read in another thread. Reading the first piece raises InvalidArgument if the passphrase is too
    short.
    """
    state = chain((_NUMBER.pack(store.index),), store.freeze()())
    return seal(chain(_packed(blobs), state), passphrase) if blobs else seal(state, passphrase, _WITHOUT_BLOBS)


def read_copy(file: BinaryIO, passphrase: str, keep: Callable[[BlobData], None] = lambda _: None) -> Store:
    """Return the store in the backup `file`, and pass each of its blobs to `keep`.

    Raises the errors of `unseal`, and InvalidArgument if the backup has no cluster.
    """
    has_blobs = format_of(file) == VERSION
    plain = _Reader(unseal(file, passphrase))
    for _ in range(plain.unpack(_NUMBER)[0] if has_blobs else 0):
        digest, size = plain.unpack(_BLOB_HEAD)
        chunks = plain.take(size)
        keep(BlobData(Blob(_DIGEST_PREFIX + digest.hex(), size), chunks))
        for _ in chunks:
            pass  # skip what `keep` has not read
    store = Store()
    store.restore(plain.unpack(_NUMBER)[0], plain.rest())
    if store.cluster is None:
        raise InvalidArgument("the backup holds no cluster")
    return store


def _packed(blobs: Sequence[BlobData]) -> Iterator[bytes]:
    yield _NUMBER.pack(len(blobs))
    for blob, chunks in blobs:
        yield _BLOB_HEAD.pack(bytes.fromhex(blob.digest.removeprefix(_DIGEST_PREFIX)), blob.size)
        yield from chunks


class _Reader:
    """Reads exact numbers of bytes from pieces of any size."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = pieces
        self._left = b""

    def take(self, size: int) -> Iterator[bytes]:
        while size:
            piece = self._left or next(self._pieces, b"")
            if not piece:
                raise InvalidArgument("the backup is empty or incomplete")
            taken, self._left = piece[:size], piece[size:]
            size -= len(taken)
            yield taken

    def unpack(self, layout: struct.Struct) -> tuple[Any, ...]:
        return layout.unpack(b"".join(self.take(layout.size)))

    def rest(self) -> Iterator[bytes]:
        return chain((self._left,), self._pieces)
