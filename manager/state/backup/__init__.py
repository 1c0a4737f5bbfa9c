"""Encrypted backups of the whole cluster state."""

from manager.state.backup.copy import BlobData, read_copy, write_copy
from manager.state.backup.sealed import MIN_PASSPHRASE

__all__ = ["MIN_PASSPHRASE", "BlobData", "read_copy", "write_copy"]
