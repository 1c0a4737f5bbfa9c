"""The node's keys on disk, and the unlock key that encrypts them."""

import os
from dataclasses import replace
from pathlib import Path
from threading import Lock

from core.model import Role
from identity.certificates import read_leaf
from identity.credentials import Credentials
from identity.files import NodeKeys, load, save
from identity.model import PemBundle
from identity.unlock import SIZE

__all__ = ["Keychain", "load_keychain", "new_keychain"]


class Keychain:
    """Reads and changes the node's key file. Thread-safe. Each change is on disk when its method returns.

    The unlock key encrypts only the key file. This file contains a random key for the Raft log. While the log changes
    to a new key, the file contains both keys.
    """

    def __init__(self, folder: Path, keys: NodeKeys, unlock_key: bytes = b"") -> None:
        self._folder = folder
        self._keys = keys
        self._unlock_key = unlock_key
        self._lock = Lock()

    @property
    def log_keys(self) -> tuple[bytes, ...]:
        """The keys with which the Raft log may be encrypted, newest first."""
        return self._keys.log_keys

    @property
    def unlock_key(self) -> bytes:
        return self._unlock_key

    @property
    def credentials(self) -> Credentials:
        bundle = self._keys.bundle
        return Credentials(bundle.key, bundle.certificate, bundle.root)

    def save(self, bundle: PemBundle) -> None:
        """Save `bundle`, encrypted if the node is a manager with an unlock key. Raises OSError."""
        with self._lock:
            if _role(bundle) is Role.WORKER:
                self._write(NodeKeys(bundle), b"")
            else:
                self._write(replace(self._keys, bundle=bundle), self._unlock_key)

    def begin_locking(self, unlock_key: bytes) -> bytes | None:
        """Encrypt the key file with `unlock_key`, or decrypt it if `unlock_key` is empty.

        Return the new key for the Raft log. An empty key means that the log must be decrypted. Return None if nothing
        has to change. Call `finish_locking` when the log uses the new key. Raises OSError.
        """
        with self._lock:
            if _role(self._keys.bundle) is Role.WORKER or self._is_done(unlock_key):
                return None
            log_keys = self._keys.log_keys
            if unlock_key != self._unlock_key or bool(log_keys[0]) != bool(unlock_key):
                log_keys = (os.urandom(SIZE) if unlock_key else b"", *log_keys)
                self._write(replace(self._keys, log_keys=log_keys), unlock_key)
            return log_keys[0]

    def finish_locking(self) -> None:
        """Delete the old log keys. Raises OSError."""
        with self._lock:
            self._write(replace(self._keys, log_keys=self._keys.log_keys[:1]), self._unlock_key)

    def _is_done(self, unlock_key: bytes) -> bool:
        log_keys = self._keys.log_keys
        return self._unlock_key == unlock_key and len(log_keys) == 1 and bool(log_keys[0]) == bool(unlock_key)

    def _write(self, keys: NodeKeys, unlock_key: bytes) -> None:
        save(self._folder, keys, unlock_key)
        self._keys, self._unlock_key = keys, unlock_key


def load_keychain(folder: Path, unlock_key: bytes = b"") -> Keychain | None:
    """Return the keychain in `folder`, if any. Raises the errors of identity.files.load."""
    keys = load(folder, unlock_key)
    return None if keys is None else Keychain(folder, keys, unlock_key)


def new_keychain(folder: Path, credentials: Credentials) -> Keychain:
    """Save `credentials` in `folder`. Raises OSError."""
    made = Keychain(folder, NodeKeys(credentials.bundle))
    made.save(credentials.bundle)
    return made


def _role(bundle: PemBundle) -> Role:
    return read_leaf(bundle.certificate).identity.role
