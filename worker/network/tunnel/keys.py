"""Creates, stores and replaces the tunnel's private keys. core/model/tunnels.py describes a rotation."""

import json
from hashlib import sha256
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from core.files import replace_private_file
from core.logs import logger
from worker.network.tunnel.plan import KeyPair

log = logger("worker.network")


class Keys:
    """The current key, and the next one during a rotation. Methods that change them raise OSError.

    Each key records the certificate that the node had at the key's creation. So a restart cannot skip a rotation.
    """

    def __init__(self, path: Path, certificate: bytes) -> None:
        self._path = path
        self._keys: tuple[tuple[KeyPair, str], ...] = ()
        self.set_certificate(certificate)
        try:
            stored = json.loads(path.read_text())
            self._keys = tuple((_pair(bytes.fromhex(key)), digest) for key, digest in stored)
        except FileNotFoundError:
            pass
        except OSError, ValueError, TypeError:  # the error's text could contain a key
            log.warning("the file with the tunnel's key is damaged, so the node creates a new key", path=str(path))

    @property
    def current(self) -> KeyPair | None:
        return self._keys[0][0] if self._keys else None

    @property
    def next_public(self) -> bytes:
        """The next public key; empty if no rotation is in progress."""
        return self._keys[1][0].public if len(self._keys) > 1 else b""

    @property
    def is_outdated(self) -> bool:
        """Whether the certificate is newer than the key, and no rotation is in progress."""
        return len(self._keys) == 1 and self._keys[0][1] != self._certificate

    def set_certificate(self, certificate: bytes) -> None:
        self._certificate = sha256(certificate).hexdigest()

    def create_key(self) -> KeyPair:
        """Create the first key if there is none, or else the next key."""
        pair = _pair(X25519PrivateKey.generate().private_bytes_raw())
        self._save((*self._keys, (pair, self._certificate)))
        return pair

    def switch(self) -> None:
        """Replace the current key by the next one."""
        self._save(self._keys[1:])

    def _save(self, keys: tuple[tuple[KeyPair, str], ...]) -> None:
        replace_private_file(self._path, json.dumps([(pair.private.hex(), digest) for pair, digest in keys]).encode())
        self._keys = keys


def _pair(private: bytes) -> KeyPair:
    return KeyPair(private, X25519PrivateKey.from_private_bytes(private).public_key().public_bytes_raw())
