"""Reads what a route adds to its responses: headers, and the page for maintenance and for a service without tasks."""

import re

from core.errors import InvalidArgument
from core.settings.label_families import invalid
from core.text import decode_text

MAX_HEADERS = 20
MAX_HEADER_BYTES = 4_000
"""Of a route's header lines together."""
MAX_PAGE = 30_000
"""Bytes in UTF-8. HAProxy's own responses must fit into one buffer."""

_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_-]{0,63}")
_RESERVED = re.compile(
    r"(proxy-)?connection|content-(encoding|length|range|type)|keep-alive|set-cookie|trailer|transfer-encoding|upgrade",
    re.IGNORECASE,
)


def parse_headers(text: str) -> tuple[str, ...]:
    """Return the lines `NAME: VALUE` in their normal form. Raises InvalidArgument."""
    lines: dict[str, str] = {}
    for line in text.strip().split("\n"):
        name, colon, value = map(str.strip, line.partition(":"))
        if not colon or not _NAME.fullmatch(name):
            raise invalid("header", line, "write NAME: VALUE, with a name of letters, digits and hyphens")
        if not (value.isascii() and value.isprintable()):
            raise invalid("header", line, "use only printable ASCII characters in the value")
        if _RESERVED.fullmatch(name):
            raise InvalidArgument(f"a route cannot replace the header {name}: let the application set it")
        if name.lower() in lines:
            raise InvalidArgument(f"the header {name} is given twice: join its values with a comma")
        lines[name.lower()] = f"{name}: {value}".rstrip()
    if len(lines) > MAX_HEADERS or sum(map(len, lines.values())) > MAX_HEADER_BYTES:
        raise InvalidArgument(f"a route can have at most {MAX_HEADERS} headers with {MAX_HEADER_BYTES} bytes together")
    return tuple(lines.values())


def parse_page(data: bytes, config: str) -> str:
    """Return the page in the data of the config with this name. Raises InvalidArgument."""
    subject = f"the page in config {config}"
    text = decode_text(data, subject)
    size = len(text.encode())
    if size > MAX_PAGE:
        raise InvalidArgument(f"{subject} has {size} bytes, but can have {MAX_PAGE}: load its images from another host")
    if not text.strip():
        raise InvalidArgument(f"{subject} is empty: write its HTML")
    return text
