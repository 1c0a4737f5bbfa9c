"""Parses the body and the query of a request by Docker's rules."""

import hashlib
import re
import secrets
import zlib
from collections.abc import Collection
from typing import Any, NamedTuple, Protocol, cast

from aiohttp import web

from core.clock import SECOND
from core.errors import InvalidArgument, PermissionDenied
from core.limits import MAX_STACK_SIZE
from core.units import format_size
from pyswarm.common.batch import DEFLATE
from pyswarm.common.headers import REQUEST_KEY_HEADER
from pyswarm.common.http import parse_json
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.response import JsonCache
from pyswarm.daemon.http.writes import NotingWrites
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.wire.fields import UINT64_MAX
from worker.engine_calls.local_engine import LocalEngine
lazy from manager.control.api import ControlApi, Filters

MAX_BODY = 3 << 19
"""The maximum size of a body in bytes. A config of 1000 KiB in base64 fits."""
_MAX_LARGE_BODY = 2 * MAX_STACK_SIZE
"""In bytes. A client adds digests, logins and the services' order to a stack after it has checked its size."""


class Scope(NamedTuple):
    """The node and the engine for a request. Handlers get them only from here, so none can skip the checks."""

    node: NodeApi
    engine: LocalEngine | None
    """None if the caller may not use the node's engine."""


class EngineVersion(Protocol):
    """The part of `LocalEngine` that every caller may use."""

    @property
    def api_version(self) -> str: ...

    async def find_api_version(self) -> str: ...


class NodeForAdmins(PermissionDenied):
    def __init__(self) -> None:
        super().__init__("only admins may use a node's own containers, images, volumes and networks")


SCOPE: web.RequestKey[Scope] = web.RequestKey("scope")
"""Set by the dispatcher. There is no default, so a request without it reaches nothing."""
ENGINE_VERSION: web.AppKey[EngineVersion] = web.AppKey("engine_version")
JSON_CACHE: web.AppKey[JsonCache] = web.AppKey("json_cache")
_LARGE_BODY: web.RequestKey[object] = web.RequestKey("large_body")
_MOMENT = re.compile(r"(\d{1,12})(?:\.(\d{1,9}))?", re.ASCII)
_REQUEST_ID_BYTES = 16
_FALSE = ("", "0", "no", "false", "none")


def node_of(request: web.Request) -> NodeApi:
    """Return the node, limited to the caller's rights."""
    return request[SCOPE].node


def engine_of(request: web.Request) -> LocalEngine:
    """Return the node's engine. Raises PermissionDenied if the caller may not use it."""
    engine = request[SCOPE].engine
    if engine is None:
        raise NodeForAdmins
    return engine


def control(request: web.Request) -> ControlApi:
    """Return the control API of the cluster. Raises NotManager if this node is not a manager."""
    return cast("ControlApi", NotingWrites(node_of(request).control(), request))


def new_request_id() -> bytes:
    """Return a random id, by which the leader recognises retries."""
    return secrets.token_bytes(_REQUEST_ID_BYTES)


def request_id_of(request: web.Request, content: bytes) -> bytes:
    """Return an id by which the leader also recognises the client's retries, if the request has a key.

    The id depends on `content`, so that a client cannot give another object the id of an earlier one.
    """
    key = request.headers.get(REQUEST_KEY_HEADER)
    if not key:
        return new_request_id()
    digest = hashlib.sha256(key.encode(errors="replace") + b"\n" + content).digest()
    return digest[:_REQUEST_ID_BYTES]


async def read_large_body(request: web.Request, what: str = "this request", advice: str = "split the stack") -> object:
    """Return the JSON value of a body that may have all specs of a stack, and may be compressed.

    `what` and `advice` are for the error with the status 413.
    """
    if _LARGE_BODY not in request:  # the handlers for teams read it first
        request[_LARGE_BODY] = parse_json(await _read_large(request, what, advice), "the request body")
    return request[_LARGE_BODY]


async def _read_large(request: web.Request, what: str, advice: str) -> bytes:
    too_large = ApiError(413, f"{what} can have {format_size(_MAX_LARGE_BODY)}: {advice}")
    try:
        data = await request.clone(client_max_size=_MAX_LARGE_BODY).read()
    except web.HTTPRequestEntityTooLarge:
        raise too_large from None
    if request.headers.get("Content-Encoding") == DEFLATE:
        try:
            data = zlib.decompressobj().decompress(data, _MAX_LARGE_BODY + 1)
        except zlib.error:
            raise InvalidArgument(f"the request body is not compressed with {DEFLATE}") from None
    if len(data) > _MAX_LARGE_BODY:
        raise too_large
    return data


def flag(request: web.Request, name: str) -> bool:
    """Return a Boolean of the query. Absent, empty, 0, no, false and none mean false; case is ignored."""
    return request.query.get(name, "").strip().lower() not in _FALSE


def version(request: web.Request, noun: str) -> int:
    """Return the object version on which the client bases its update. `noun` names the object in the error message."""
    text = request.query.get("version", "")
    if not (text.isascii() and text.isdigit() and len(text) <= 20 and int(text) <= UINT64_MAX):
        raise InvalidArgument(f"invalid {noun} version {text!r}: set ?version= to the Version.Index of the {noun}")
    return int(text)


def filters(request: web.Request) -> Filters:
    """Return the filters, sent as `{"name": {"web": true}}` or `{"name": ["web"]}`."""
    text = request.query.get("filters", "")
    if not text:
        return {}
    given = parse_json(text, "filters")
    if not isinstance(given, dict):
        raise InvalidArgument("filters must be a JSON object")
    return {key: _filter_values(key, values) for key, values in given.items()}


def supported_filters(request: web.Request, known: Collection[str], owner: str) -> Filters:
    """Return the filters that have values. Raises InvalidArgument, which names `owner`, for one that is not `known`."""
    given = filters(request)
    if unknown := sorted(given.keys() - set(known)):
        raise InvalidArgument(f"invalid filter '{unknown[0]}'; {owner} has: {', '.join(sorted(known))}")
    return {key: values for key, values in given.items() if values}


def moment(request: web.Request, name: str) -> int | None:
    """Convert the query parameter `name` from seconds to nanoseconds. Return None if the parameter is absent."""
    text = request.query.get(name, "")
    if not text:
        return None
    match = _MOMENT.fullmatch(text)
    if match is None:
        raise InvalidArgument(f"invalid {name} {text!r}: give seconds since 1970, such as 1795241473.5")
    return int(match[1]) * SECOND + int((match[2] or "").ljust(9, "0"))


def _filter_values(key: str, values: Any) -> list[str]:
    if isinstance(values, dict) and all(isinstance(wanted, bool) for wanted in values.values()):
        return [value for value, wanted in values.items() if wanted]
    if isinstance(values, list) and all(isinstance(value, str) for value in values):
        return values
    raise InvalidArgument(
        f"invalid filter {key!r}: its values must be a list of strings, or an object whose values are Booleans"
    )
