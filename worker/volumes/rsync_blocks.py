"""Updates large files in place before rsync runs, by comparing their blocks at equal offsets.

rsync searches for each changed block at every offset. For the scattered writes of a database, this takes longer than a
new copy. Here, the receiver sends a digest of each block, and the sender answers with the blocks that differ. At the
end, the file has the source's modification time, so that rsync only corrects its other attributes.

The functions block, and raise OSError.
"""

import errno
import os
import socket
import stat
import struct
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from io import FileIO
from pathlib import Path
from typing import BinaryIO, NamedTuple

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from core.linux.file_calls import punch_hole

LARGE = 1024 * 1024
"""Smaller files are left to rsync."""
_BLOCK = 8192
_CHUNK = 64 * _BLOCK
_KEY_SIZE, _DIGEST_SIZE, _NONCE = 16, 16, bytes(12)
_OFFSET = struct.Struct("!q")
_COMPLETE, _SKIPPED = -1, -2
"""These offsets end a file."""


class File(NamedTuple):
    path: str
    """Relative to the folder of the volume or copy."""
    length: int
    modified_at: int


def updatable(folder: Path, paths: Sequence[str]) -> list[str]:
    """Return the paths of the regular files without further hard links, which would change too."""
    found = []
    for path in paths:
        with suppress(OSError), _open(folder, path, os.O_RDONLY) as file:
            if os.fstat(file.fileno()).st_nlink == 1:
                found.append(path)
    return found


def send(sock: socket.socket, folder: Path, files: Sequence[File]) -> list[File]:
    """Update the receiver's files, and close `sock`. Return the files that could be read."""
    sent = []
    with sock, sock.makefile("rb") as incoming, sock.makefile("wb", _CHUNK) as outgoing:
        key = AESGCM(_read(incoming, _KEY_SIZE))
        for file in files:
            try:
                source = _open(folder, file.path, os.O_RDONLY)
            except OSError:  # rsync will report the error, unless the file has vanished
                _read(incoming, -(-file.length // _BLOCK) * _DIGEST_SIZE)
                outgoing.write(_OFFSET.pack(_SKIPPED))
                continue
            with source:
                for offset, block in _blocks(source, file.length):
                    if _digest(key, block) != _read(incoming, _DIGEST_SIZE):
                        outgoing.write(_OFFSET.pack(offset) + block)
            outgoing.write(_OFFSET.pack(_COMPLETE))
            sent.append(file)
    return sent


def receive(sock: socket.socket, folder: Path, files: Sequence[File]) -> None:
    """Update the files, which must be `updatable`, and close `sock`."""
    with sock, ThreadPoolExecutor(1) as thread, sock.makefile("rb") as incoming:
        digests = thread.submit(_send_digests, sock, folder, files)
        try:
            for file in files:
                with _open(folder, file.path, os.O_WRONLY) as target:
                    _write_blocks(incoming, target, file)
        except ConnectionResetError:
            digests.result()  # its error may be the cause
            raise
        finally:
            sock.shutdown(socket.SHUT_RDWR)


def _send_digests(sock: socket.socket, folder: Path, files: Sequence[File]) -> None:
    secret = os.urandom(_KEY_SIZE)
    key = AESGCM(secret)
    try:
        with sock.makefile("wb") as outgoing:
            outgoing.write(secret)
            for file in files:
                with _open(folder, file.path, os.O_RDWR) as target:
                    target.truncate(file.length)
                    outgoing.writelines(_digest(key, block) for _, block in _blocks(target, file.length))
    except OSError:
        sock.shutdown(socket.SHUT_RDWR)
        raise


def _write_blocks(incoming: BinaryIO, target: FileIO, file: File) -> None:
    while (offset := _OFFSET.unpack(_read(incoming, _OFFSET.size))[0]) >= 0:
        block = _read(incoming, min(_BLOCK, file.length - offset))
        if block == bytes(_BLOCK) and punch_hole(target.fileno(), offset, _BLOCK):
            continue
        while block:
            count = os.pwrite(target.fileno(), block, offset)
            block, offset = block[count:], offset + count
    if offset == _COMPLETE:
        os.utime(target.fileno(), ns=(file.modified_at, file.modified_at))


def _blocks(file: FileIO, length: int) -> Iterator[tuple[int, memoryview]]:
    """Yield the offsets and the blocks of the first `length` bytes. A file that has shrunk is filled with zeros."""
    for start in range(0, length, _CHUNK):
        size = min(_CHUNK, length - start)
        chunk = memoryview(os.pread(file.fileno(), size, start).ljust(size, b"\0"))
        for offset in range(0, size, _BLOCK):
            yield start + offset, chunk[offset : offset + _BLOCK]


def _digest(key: AESGCM, block: memoryview) -> bytes:
    """Return the block's GMAC, which is three times as fast as SHA-256.

    Whoever writes the files knows neither the random key nor the digests, and so cannot cause a collision.
    """
    return key.encrypt(_NONCE, b"", block)


def _read(incoming: BinaryIO, size: int) -> bytes:
    data = incoming.read(size)
    if len(data) < size:
        raise ConnectionResetError(errno.ECONNRESET, "the comparison of large files has ended early")
    return data


def _open(folder: Path, path: str, flags: int) -> FileIO:
    """Open a regular file in `folder`, without following any symbolic link."""
    names = path.split("/")
    if ".." in names:
        raise OSError(errno.EINVAL, "the path leaves the volume", path)
    with ExitStack() as opened:
        descriptor = os.open(folder, os.O_PATH)
        for name in names:
            opened.callback(os.close, descriptor)
            descriptor = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=descriptor)
        opened.callback(os.close, descriptor)
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "this is no regular file", path)
        return FileIO(os.open(f"/proc/self/fd/{descriptor}", flags), "r" if flags == os.O_RDONLY else "r+")
