"""Finds the user who sends a request, and logs which user accesses a container or changes a service.

In a cluster with teams, `api/audit.py` also gives requests an `Entry` for the audit trail, which handlers complete.
"""

import os
import pwd
import re
import socket
import struct
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from aiohttp import web

from core.logs import logger
from core.model import Task
from pyswarm.daemon.http.caller import CALLER
from worker.engine_calls.allowed import Call

_CREDENTIALS = struct.Struct("3i")
"""The process id, user id and group id of the process at the other end of a unix socket."""
_CALLER: web.RequestKey[tuple[int, str]] = web.RequestKey("caller")
_PROGRAM = re.compile(r"[\w.+-]+", re.ASCII)
"""Only program names that match this pattern are shown, because a process can set its name to any bytes."""
_TEXTS = {
    "exec": "a user runs a command in a container",
    "attach": "a user attaches to a container",
    "attach/ws": "a user attaches to a container",
    "archive": "a user copies files from or to a container",
    "kill": "a user sends a signal to a container",
}

log = logger("pyswarm.containers")


@dataclass(slots=True)
class Entry:
    """Collects the parts of a request's line in the audit trail."""

    write: Callable[[Entry, int], None]
    """Takes the status of the response."""
    name: str = ""
    fields: Sequence[str] = ()


ENTRY: web.RequestKey[Entry] = web.RequestKey("audit_entry")
"""Removed when the line is written."""
REFUSED: web.RequestKey[bool] = web.RequestKey("refused")
"""Set if the line is that of a refusal. The response may still have a status of success."""


def note(request: web.Request, name: str, fields: Sequence[str] = ()) -> None:
    """Name the request's object and its changed parts in the audit trail."""
    if (entry := request.get(ENTRY)) is not None:
        entry.name, entry.fields = name, fields or entry.fields


def record(request: web.Request, status: int) -> None:
    """Write the request's line of the audit trail, once. Call it when a stream begins, which may last for days."""
    if (entry := request.pop(ENTRY, None)) is not None:
        entry.write(entry, status)
        if status in (401, 403):
            request[REFUSED] = True


def log_access(request: web.Request, call: Call, task: Task, node: str, program: str = "") -> None:
    """Log the user, the task, and the program that an exec call runs.

    Do not log the program's arguments, input and output, because they can be secret.
    """
    if call.action in _TEXTS and call.method != "HEAD":
        more = {"program": program} if program else {}
        _log(request, _TEXTS[call.action], task=task.name, node=node, **more)


def log_connection(request: web.Request, task: Task, port: int) -> None:
    _log(request, "a user connects to a port of a container", task=task.name, port=port)
    note(request, task.name)
    record(request, 200)


def log_change(request: web.Request, service: str, change: str, parts: Sequence[str] = ()) -> None:
    """Log who changes a service, or the services `parts` of a release."""
    note(request, service, parts)
    _log(request, "a user changes a service", service=service, change=change)


def sender(request: web.Request, node: str) -> str:
    """Return who sends the request, such as `root on m1 with docker`. `node` is the name of this node.

    The program is left out if its name is unknown. The result is empty if the client has closed the connection.
    """
    if CALLER in request:
        return f"{request[CALLER].name} through the gateway of {node}"
    if request.transport is None:
        return ""
    process, user = peer(request)
    program = ""
    # The process may have ended, or run in another PID namespace.
    with suppress(OSError), open(f"/proc/{process}/comm", "rb", buffering=0) as file:
        program = file.read().decode(errors="replace").strip()
    return f"{user} on {node}" + (f" with {program}" if _PROGRAM.fullmatch(program) else "")


def _log(request: web.Request, text: str, **fields: str | int) -> None:
    if CALLER in request:
        log.info(text, user=request[CALLER].name, address=request[CALLER].address, **fields)
    elif request.transport is not None:
        process, user = peer(request)
        log.info(text, user=user, process=process, **fields)


def peer(request: web.Request) -> tuple[int, str]:
    """Return the client's process id and user name. The connection must be open."""
    if _CALLER not in request:
        with socket.socket(fileno=os.dup(request.get_extra_info("socket").fileno())) as connection:
            data = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
        process, user, _ = _CREDENTIALS.unpack(data)
        request[_CALLER] = process, _user_name(user)
    return request[_CALLER]


def _user_name(user: int) -> str:
    with suppress(KeyError):
        return pwd.getpwuid(user).pw_name
    return str(user)
