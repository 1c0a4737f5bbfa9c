"""Turns the response headers of a route into map entries.

The values are in Base64 there, so HAProxy interprets none of them, and their change needs no reload. Only the names
are part of the configuration.
"""

import hashlib
from base64 import b64encode
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from core.errors import InvalidArgument
from core.settings.route_responses import parse_headers
from core.settings.routes import MAX_CLUSTER_ROUTES

_REMOVED = "-"
"""Stands for an empty value. No text in Base64 is this short."""


class Headers(NamedTuple):
    prefix: str
    """The beginning of the keys; empty without headers."""
    names: tuple[str, ...]
    """In lower case."""
    entries: Mapping[str, str]


@lru_cache(maxsize=MAX_CLUSTER_ROUTES)
def headers_of(lines: tuple[str, ...]) -> Headers:
    """Return no headers if a line is invalid."""
    text = "\n".join(lines)
    try:
        parts = [line.partition(":") for line in parse_headers(text)]
    except InvalidArgument:
        return Headers("", (), {})
    prefix = ":" + hashlib.sha256(text.encode()).hexdigest()[:32]
    values = {name.lower(): b64encode(value.strip().encode()).decode() for name, _, value in parts}
    return Headers(prefix, tuple(values), {f"{prefix}:{name}:": value or _REMOVED for name, value in values.items()})
