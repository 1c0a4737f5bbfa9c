"""Reads from the text of an error what daemons of version 0.3.0 and earlier do not send in a header.

The texts of those versions cannot change. Delete this module when support for feature level 5 ends.
"""

import re

from core.docker.images import lookup_error_code
from core.errors import OUT_OF_SEQUENCE, WRONG_PASSPHRASE

_KINDS = {"update out of sequence": OUT_OF_SEQUENCE, "the passphrase is wrong": WRONG_PASSPHRASE}


def kind_from(reason: str) -> str:
    return next((kind for text, kind in _KINDS.items() if text in reason), "")


def service_from(reason: str) -> str:
    return match[1] if (match := re.match(r"service (\S+): ", reason)) else ""


def lookup_code_from(reason: str) -> str:
    """Return the code that newer daemons send after a failed lookup of an image."""
    return lookup_error_code(reason)
