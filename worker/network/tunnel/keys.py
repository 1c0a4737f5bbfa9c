"""Creates, stores and replaces the tunnel's private keys. core/model/tunnels.py describes a rotation."""

import json
import os
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from core.files import replace_private_file
from core.logs import logger
from worker.network.tunnel.plan import KeyPair

_HARMLESS_STEP = 5.0
"""Seconds by which the clock may step back. Handshakes can fail for as long."""
_STORING_PERIOD = 120.0
"""Seconds after which the clock's latest time is stored again."""

log = logger("worker.network")


class Keys:
    """The current key, and the next one during a rotation. Methods that change them raise OSError.

    Each key records the certificate that the node had at the key's creation. So a restart cannot skip a rotation.
    The file's modification time is about the latest time at which the current key was in use.
    """

    def __init__(self, path: Path, certificate: bytes) -> None:
        self._path = path
        self._keys: tuple[tuple[KeyPair, str], ...] = ()
        self._latest_time = self._stored_time = 0.0
        self.set_certificate(certificate)
        try:
            self._latest_time = self._stored_time = path.stat().st_mtime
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
        """Whether the key is older than the certificate or a step of the clock, and no rotation is in progress."""
        return len(self._keys) == 1 and self._keys[0][1] != self._certificate

    def set_certificate(self, certificate: bytes) -> None:
        self._certificate = sha256(certificate).hexdigest()

    def follow_clock(self, now: float) -> None:
        """Make the key outdated if the system clock has gone back, also across a reboot.

        Peers ignore the key's handshakes until the clock reaches the time of its latest one again.
        """
        if self.current is not None and now < self._latest_time - _HARMLESS_STEP:
            log.info("the clock has gone back, so the tunnel gets a new key", seconds=round(self._latest_time - now))
            self._save(((self.current, ""), *self._keys[1:]))
        self._latest_time = now
        if not self._stored_time <= now < self._stored_time + _STORING_PERIOD:
            self._stored_time = now
            with suppress(OSError):  # the tunnel works without a writable disk
                os.utime(self._path, (now, now))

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
