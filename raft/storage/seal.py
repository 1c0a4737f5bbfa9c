"""Encryption at rest: AES-256-GCM."""

import hashlib
import os

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

KEY_SIZE = 32
_NONCE_SIZE = 12


class DecryptionError(Exception):
    """The data is damaged, was encrypted with another key, or was moved from its original position."""


class DataKey:
    def __init__(self, key: bytes) -> None:
        self._aead = AESGCM(key)
        self.id = hashlib.sha256(b"pyswarm data key" + key).digest()[:8]
        """Identifies the key without revealing it."""

    def seal(self, plain: bytes, place: bytes) -> bytes:
        """Encrypt `plain`.

        `place` identifies the position of the data. `open` needs the same value, so data that was moved cannot be
        decrypted.
        """
        nonce = os.urandom(_NONCE_SIZE)
        return nonce + self._aead.encrypt(nonce, plain, place)

    def open(self, sealed: bytes, place: bytes) -> bytes:
        """Decrypt the data. Raises DecryptionError."""
        try:
            return self._aead.decrypt(sealed[:_NONCE_SIZE], sealed[_NONCE_SIZE:], place)
        except (InvalidTag, ValueError) as error:
            raise DecryptionError from error
