"""Encrypts a stream of bytes with a passphrase. Key derivation is slow, so do not use this module in the event loop.

This is the STREAM construction (Hoang, Reyhanitabar, Rogaway, Vizar, 2015) with AES-256-GCM. The nonce of a chunk
consists of the chunk's number and a flag that marks the last chunk. So decryption detects moved and missing chunks.
"""

import os
from collections.abc import Iterable, Iterator
from typing import BinaryIO

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from core.errors import FailedPrecondition, InvalidArgument, WrongPassphrase

MIN_PASSPHRASE = 12
"""The minimum length of a passphrase in characters."""
CHUNK = 64 << 10
VERSION = 2
"""The newest version of the backup's format. Increment it if older versions of pyswarm cannot read the new format."""
_MAGIC = b"pyswarm backup\n"
_SALT = 16
_HEADER = len(_MAGIC) + 1 + _SALT
_TAG = 16
_SCRYPT_N = 2**16
"""Scrypt's cost parameter. Each key derivation takes 64 MiB and about 0.2 s."""


def seal(plain: Iterable[bytes], passphrase: str, version: int = VERSION) -> Iterator[bytes]:
    """Encrypt `plain` and yield the encrypted contents. Raises InvalidArgument if the passphrase is too short."""
    if len(passphrase) < MIN_PASSPHRASE:
        raise InvalidArgument(f"the passphrase is too short: it must have at least {MIN_PASSPHRASE} characters")
    header = _MAGIC + bytes([version]) + os.urandom(_SALT)
    yield header
    aead = _aead(passphrase, header)
    buffer = bytearray()
    number = 0
    for data in plain:
        buffer += data
        while len(buffer) > CHUNK:
            yield aead.encrypt(_nonce(number, last=False), bytes(buffer[:CHUNK]), header)
            del buffer[:CHUNK]
            number += 1
    yield aead.encrypt(_nonce(number, last=True), bytes(buffer), header)


def unseal(file: BinaryIO, passphrase: str) -> Iterator[bytes]:
    """Yield the decrypted contents of `file`.

    Use the contents only after the iterator has ended, because only the last chunk shows that the file is complete.

    Raises InvalidArgument if the passphrase is wrong or the file is damaged. Raises FailedPrecondition if the file has
    a newer format.
    """
    header = _read_header(file)
    aead = _aead(passphrase, header)
    number, sealed = 0, file.read(CHUNK + _TAG)
    while True:
        following = file.read(CHUNK + _TAG)
        yield _open(aead, number, not following, sealed, header)
        if not following:
            return
        number, sealed = number + 1, following


def format_of(file: BinaryIO) -> int:
    """Return the version of the backup's format, and leave the file's position unchanged. Raises like `unseal`."""
    position, header = file.tell(), _read_header(file)
    file.seek(position)
    return header[len(_MAGIC)]


def _read_header(file: BinaryIO) -> bytes:
    header = file.read(_HEADER)
    if len(header) < _HEADER or not header.startswith(_MAGIC):
        raise InvalidArgument("the file is not a pyswarm backup")
    version = header[len(_MAGIC)]
    if not 1 <= version <= VERSION:
        raise FailedPrecondition(
            f"the backup has format {version}, but this version of pyswarm reads format {VERSION} and earlier ones: "
            "restore the backup with the version of pyswarm that created it"
        )
    return header


def _open(aead: AESGCM, number: int, last: bool, sealed: bytes, header: bytes) -> bytes:
    try:
        return aead.decrypt(_nonce(number, last), sealed, header)
    except InvalidTag, ValueError:
        if number == 0:
            reason = "the passphrase is wrong, or the backup is damaged or truncated at its beginning"
            raise WrongPassphrase(reason) from None
        reason = f"the backup is damaged or truncated after byte {_HEADER + number * (CHUNK + _TAG)}"
        raise InvalidArgument(reason) from None


def _aead(passphrase: str, header: bytes) -> AESGCM:
    return AESGCM(Scrypt(salt=header[-_SALT:], length=32, n=_SCRYPT_N, r=8, p=1).derive(passphrase.encode()))


def _nonce(number: int, last: bool) -> bytes:
    return number.to_bytes(11, "big") + bytes([last])
