"""Finds the user who sends a request, and logs which user accesses a container or changes a service."""

import os
import pwd
import re
import socket
import struct
from contextlib import suppress

from aiohttp import web

from core.logs import logger
from core.model import Task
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


def log_access(request: web.Request, call: Call, task: Task, node: str, program: str = "") -> None:
    """Log the user, the task, and the program that an exec call runs.

    Do not log the program's arguments, input and output, because they can be secret.
    """
    if call.action in _TEXTS and call.method != "HEAD":
        more = {"program": program} if program else {}
        _log(request, _TEXTS[call.action], task=task.name, node=node, **more)


def log_connection(request: web.Request, task: Task, port: int) -> None:
    _log(request, "a user connects to a port of a container", task=task.name, port=port)


def log_change(request: web.Request, service: str, change: str) -> None:
    """Log who changes a service."""
    _log(request, "a user changes a service", service=service, change=change)


def sender(request: web.Request, node: str) -> str:
    """Return who sends the request, such as `root on m1 with docker`. `node` is the name of this node.

    The program is left out if its name is unknown. The result is empty if the client has closed the connection.
    """
    if request.transport is None:
        return ""
    process, user = _caller(request)
    program = ""
    # The process may have ended, or run in another PID namespace.
    with suppress(OSError), open(f"/proc/{process}/comm", "rb", buffering=0) as file:
        program = file.read().decode(errors="replace").strip()
    return f"{user} on {node}" + (f" with {program}" if _PROGRAM.fullmatch(program) else "")


def _log(request: web.Request, text: str, **fields: str | int) -> None:
    if request.transport is not None:
        process, user = _caller(request)
        log.info(text, user=user, process=process, **fields)


def _caller(request: web.Request) -> tuple[int, str]:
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
