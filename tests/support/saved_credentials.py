"""Reads the credentials that a node has saved."""

from pathlib import Path

from identity.credentials import Credentials
from identity.files import load


def load_credentials(folder: Path, unlock_key: bytes = b"") -> Credentials | None:
    """Return the saved credentials, if any. Raises the errors of `load`."""
    keys = load(folder, unlock_key)
    return None if keys is None else Credentials(keys.bundle.key, keys.bundle.certificate, keys.bundle.root)
