"""The calls of Docker's API that a manager passes on to other nodes. A node refuses all other calls."""

import re
from dataclasses import dataclass

from core.errors import PermissionDenied
from proto.streams_pb2 import EngineCall

_CONTAINER = re.compile(r"/containers/([^/?]+)/([a-z]+)(?:\?(.*))?", re.DOTALL)
_EXEC = re.compile(r"/exec/([0-9a-f]{64})/([a-z]+)(?:\?(.*))?", re.DOTALL)
_CONTAINER_CALLS = {
    "json": ("GET", "HEAD"),
    "top": ("GET", "HEAD"),
    "stats": ("GET", "HEAD"),
    "logs": ("GET", "HEAD"),
    "archive": ("GET", "HEAD", "PUT"),
    "exec": ("POST",),
    "attach": ("POST",),
    "resize": ("POST",),
    # `docker attach` waits for the exit code, and passes signals on.
    "wait": ("POST",),
    "kill": ("POST",),
}
_ANY_CONTAINER_CALL = re.compile(r"/containers/([^/?]+)(?:/([a-z/]+))?(?:\?.*)?", re.DOTALL)
_EXEC_CALLS = {"start": ("POST",), "resize": ("POST",), "json": ("GET", "HEAD")}


@dataclass(frozen=True, slots=True)
class Call:
    """A call about a container, or about a command that runs in a container (`is_exec`)."""

    method: str
    ref: str
    action: str
    query: str = ""
    is_exec: bool = False


def parse_call(method: str, path: str) -> Call | None:
    """Return None if the call is not passed on to other nodes. `path` includes the query, but no API version."""
    for pattern, calls in ((_CONTAINER, _CONTAINER_CALLS), (_EXEC, _EXEC_CALLS)):
        match = pattern.fullmatch(path)
        if match is not None and method in calls.get(match[2], ()):
            return Call(method, match[1], match[2], match[3] or "", is_exec=pattern is _EXEC)
    return None


def parse_any_container_call(method: str, path: str) -> Call | None:
    """Return a call about one container, even if managers do not forward it. For a removal, `action` is empty."""
    match = _ANY_CONTAINER_CALL.fullmatch(path)
    if match is None or not (match[2] or method == "DELETE"):
        return None
    return Call(method, match[1], match[2] or "")


def path_of(call: EngineCall, container_id: str) -> str:
    """Return the path for the node's engine. Raises PermissionDenied if the node must refuse the call."""
    place = f"/exec/{call.exec_id}" if call.exec_id else f"/containers/{container_id}"
    path = f"{place}/{call.action}"
    if parse_call(call.method, path) is None:
        raise PermissionDenied(f"a node does not accept the call {call.method} {call.action} from a manager")
    return f"{path}?{call.query}" if call.query else path
