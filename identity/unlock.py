"""The unlock key, in Swarm's format: `SWMKEY-1-` and 32 bytes in Base64."""

import base64
import binascii
import os

from core.errors import InvalidArgument

SIZE = 32
_PREFIX = "SWMKEY-1-"


def new_unlock_key() -> bytes:
    return os.urandom(SIZE)


def unlock_key_text(key: bytes) -> str:
    """Return the key as text; empty if `key` is empty."""
    return _PREFIX + base64.b64encode(key).decode().rstrip("=") if key else ""


def parse_unlock_key(text: str) -> bytes:
    """Return the key in `text`. Raises InvalidArgument for a malformed key. The message does not contain the key."""
    encoded = text.strip()
    if encoded.startswith(_PREFIX):
        try:
            key = base64.b64decode(encoded.removeprefix(_PREFIX) + "=", validate=True)
        except binascii.Error, ValueError:
            key = b""
        if len(key) == SIZE:
            return key
    raise InvalidArgument(
        "invalid unlock key: a key looks like SWMKEY-1-<43 characters>; to show the key, run `pyswarm unlock-key` on a "
        "manager that is not locked"
    )
