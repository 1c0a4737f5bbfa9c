"""Reduces a request and its response to what the leader needs for a verdict. No query, id or token remains."""

import re
from contextlib import suppress
from functools import lru_cache
from http import HTTPStatus
from urllib.parse import urljoin
from zlib import crc32

from core.model.requests import LONGEST_PATH, RequestOutcome

_DEEPEST = 5
_WORD = re.compile(r"v[0-9]{1,2}|(?:[._~-]*[A-Z]?[a-z]{2,20}(?![a-z])|\.v[0-9]{1,2}){0,6}|[A-Za-z]{1,4}")
"""Matches names such as `sign-in`, `index.html` and `shop.v1.OrderService`."""
_ASSET = re.compile(r"\.(?:js|mjs|css|map|wasm|woff2?|ttf|otf|svg|png|jpe?g|gif|webp|avif|ico)\Z")
_DENIALS = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.TOO_MANY_REQUESTS)
_GRPC_SERVER_ERRORS = (2, 4, 13, 14, 15)
"""UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE and DATA_LOSS."""
_GRPC_DENIALS = (7, 8, 16)
"""PERMISSION_DENIED, RESOURCE_EXHAUSTED and UNAUTHENTICATED."""


@lru_cache(maxsize=1024)
def path_pattern(method: str, path: str) -> str:
    """Return a text such as `GET /orders/*/items`, with `*` for each segment that may be an id or a token."""
    segments = path.split("/", _DEEPEST)
    pattern = "/".join(segment if _is_name(segment) else "*" for segment in segments)
    if pattern.endswith("*") and (extension := _ASSET.search(path)):
        pattern += extension[0]
    return f"{method if method.isalpha() else '*'} {pattern}"[:LONGEST_PATH]


def _is_name(segment: str) -> bool:
    """Return False for ids, tokens and slugs such as `big-red-lamp`."""
    return segment.count("-") < 2 and _WORD.fullmatch(segment) is not None


def is_get(pattern: str) -> bool:
    """Return false if the pattern names another method than GET."""
    return pattern.startswith("GET ") or " " not in pattern


def is_asset(pattern: str) -> bool:
    return _ASSET.search(pattern) is not None


def outcome_of(status: int, grpc_status: int = 0) -> RequestOutcome:
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR or grpc_status in _GRPC_SERVER_ERRORS:
        return RequestOutcome.SERVER_ERROR
    if status in _DENIALS or grpc_status in _GRPC_DENIALS:
        return RequestOutcome.DENIED
    if status >= HTTPStatus.BAD_REQUEST or grpc_status:
        return RequestOutcome.CLIENT_ERROR
    if status >= HTTPStatus.MULTIPLE_CHOICES and status != HTTPStatus.NOT_MODIFIED:
        return RequestOutcome.REDIRECT
    return RequestOutcome.SUCCESS


def locations_of(method: str, url: str, location: str) -> tuple[int, int]:
    """Return `SampledRequest.source` and `target`. A form may redirect to its own page, so only a GET has them.

    They lack the text of the query, because it grows in a loop such as that of `/login?next=/login`.
    """
    if method != "GET":
        return 0, 0
    base, question_mark, _ = url.partition("?")
    source = crc32(f"{base}{question_mark}".encode())
    path, question_mark, _ = location.partition("?")
    with suppress(ValueError):  # an invalid host name
        if location:
            return source, crc32(f"{urljoin(base, path)}{question_mark}".encode())
    return source, 0
