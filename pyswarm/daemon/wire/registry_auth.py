"""The encoding of a registry's credentials."""

import base64
import json

from core.errors import InvalidArgument

HEADER = "X-Registry-Auth"


def checked_credentials(header: str) -> str:
    """Return the header if it is valid. The error must not contain the header's content."""
    if _decoded(header) is None:
        raise InvalidArgument(f"{HEADER} is not base64 of a JSON object")
    return header


def has_login(header: str) -> bool:
    """Return false for the header that a client sends if it has no login for the registry."""
    return any(value for key, value in (_decoded(header) or {}).items() if key != "serveraddress")


def _decoded(header: str) -> dict[str, object] | None:
    try:
        credentials = json.loads(base64.b64decode(header, altchars=b"-_", validate=True)) if header else {}
    except ValueError, RecursionError:
        return None
    return credentials if isinstance(credentials, dict) else None
