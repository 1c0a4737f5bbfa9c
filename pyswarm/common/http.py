"""What the HTTP servers of the daemon and the dashboard share: JSON bodies, a size limit and a log filter."""

import json
import logging
from typing import NoReturn

from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError

from core.errors import InvalidArgument
from core.units import format_size

MAX_HEAD = 1 << 20
"""The maximum size of a request's or response's first line, and of each header, in bytes. Docker has the same limit."""

JSON = {"Content-Type": "application/json"}
"""If this had a charset, the docker command would print errors as raw JSON."""
_ENCODER = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False)


def json_response(value: object, status: int = 200) -> web.Response:
    return web.Response(status=status, body=as_json(value), headers=JSON)


def as_json(value: object) -> bytes:
    """Return `value` as JSON. Bytes must be JSON already. Invalid Unicode becomes `?`."""
    if isinstance(value, bytes):
        return value
    return _ENCODER.encode(value).encode(errors="replace")


async def read_body(request: web.Request) -> object:
    """Return the JSON value of the body. Raises InvalidArgument if the body is not valid JSON."""
    return parse_json(await request.read(), "the request body")


def too_large_text(request: web.Request) -> str:
    """Return the message for a body above the request's limit. aiohttp's own names neither the call nor a remedy."""
    limit = format_size(request.client_max_size)
    return f"the body of {request.method} {request.path} can have at most {limit}: send less data in one request"


def parse_json(data: bytes | str, what: str) -> object:
    """Return the JSON value of `data`. `what` names the data in the error message."""
    try:
        return json.loads(data, parse_constant=_refuse_constant)
    except (ValueError, RecursionError) as error:
        raise InvalidArgument(f"{what} cannot be read as JSON: {error}") from error


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number")


class HideRequests(logging.Filter):
    """Removes the text of HTTP errors from the log, because the text may quote secrets."""

    def filter(self, record: logging.LogRecord) -> bool:
        error = record.exc_info[1] if record.exc_info else None
        if isinstance(error, HttpProcessingError):
            record.msg, record.args = "a request is not valid HTTP: %s", (type(error).__name__,)
            record.exc_info = record.exc_text = None
        return True
