"""The encoding of a registry's credentials."""

import base64
import json

from core.errors import InvalidArgument

HEADER = "X-Registry-Auth"


def checked_credentials(header: str) -> str:
    """Return the header if it is valid. The error must not contain the header's content."""
    try:
        credentials = json.loads(base64.b64decode(header, altchars=b"-_", validate=True)) if header else {}
    except (ValueError, RecursionError):
        credentials = None
    if not isinstance(credentials, dict):
        raise InvalidArgument(f"{HEADER} is not base64 of a JSON object")
    return header
