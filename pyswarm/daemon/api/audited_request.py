"""Serves a request, and writes its line of the audit trail. A line has names, but no values and no error messages."""

import asyncio
import re
from contextlib import suppress
from time import time_ns
from typing import Any

from aiohttp import web
from aiohttp.typedefs import Handler

from core.errors import PyswarmError
from core.logs import logger
from core.model import (
    BackupTarget,
    Cluster,
    Config,
    Gateway,
    Image,
    Network,
    Node,
    Notifier,
    Router,
    Secret,
    Service,
    Team,
    User,
    Volume,
)
from core.settings.teams import stack_of
from manager.routing.settings import router_of
from manager.state.store import STORED, View, lookup
from manager.teams.users import ID_LENGTH
from pyswarm.common import api
from pyswarm.common.gateway import ADDRESS_HEADER, LIMITED_HEADER
from pyswarm.common.http import read_body
from pyswarm.daemon.api.audited_calls import call_of, changed_fields
from pyswarm.daemon.api.endpoints import CANCELLED_WITH_CLIENT, ROUTER
from pyswarm.daemon.http.audit import ENTRY, Entry, peer, record
from pyswarm.daemon.http.audit_files import append
from pyswarm.daemon.http.caller import CALLER, LOGIN
from pyswarm.daemon.http.request import flag
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.task_lookup import find_task, hostname
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_log_time

_OF_STACKS = {"services": Service, "secrets": Secret, "configs": Config, "networks": Network, "volumes": Volume}
_KINDS: dict[str, type[Any]] = {**_OF_STACKS, "images": Image, "nodes": Node, "teams": Team, "users": User}
_KINDS |= {"notifiers": Notifier, "backup-targets": BackupTarget}
_SINGLE: dict[str, type[Any]] = {"swarm": Cluster, "router": Router, "gateway": Gateway}
_IN_STACKS = (*_OF_STACKS, "images", "stacks", "tasks", "containers", "port-forward", "runs")
_INTERRUPTED = 499
_RESULTS = {401: "refused", 403: "refused", _INTERRUPTED: "interrupted"}
_SECRET = re.compile(r"(ps[it]_|SWM(?:TKN|KEY)-)[\w-]{20,}|eyJ[\w.-]{20,}")
"""A user may paste a token in place of a name."""
_LONGEST_TEXT = 200
_MOST_FIELDS = 50
_DETAILS_TIMEOUT = 2.0

log = logger("pyswarm.audit")


class AuditedRequest:
    """Without `is_on`, the request is recorded only if it succeeds, and so begins the audit trail."""

    def __init__(self, node: NodeApi, view: View, request: web.Request, is_on: bool) -> None:
        self._node, self._view, self._request, self._is_on = node, view, request, is_on
        self._call = call_of(request.method, request.path, flag(request, "dryRun"), request.query.get("intent", ""))
        self._is_dry_run = False
        self._peer = self._local_user() if self._call.is_recorded else ""  # while the connection is open

    async def serve(self, handler: Handler) -> web.StreamResponse:
        request = self._request
        if request.method in ("GET", "HEAD") or (await ROUTER.resolve(request)).handler in CANCELLED_WITH_CLIENT:
            return await self._follow(handler)
        # The change finishes even if the client closes its connection, so its line must wait for the result.
        return await asyncio.shield(asyncio.ensure_future(self._follow(handler)))

    async def _follow(self, handler: Handler) -> web.StreamResponse:
        request, status, stored = self._request, _INTERRUPTED, self._stored()
        entry = request[ENTRY] = Entry(self._write, self._name(stored))
        try:
            response = await handler(request)
            status = response.status
            if ENTRY in request and self._has_line(status):
                with suppress(PyswarmError, OSError, web.HTTPException):
                    async with asyncio.timeout(_DETAILS_TIMEOUT):
                        await self._complete(entry, stored, status)
            return response
        finally:
            record(request, status)

    def _stored(self) -> Any:
        """Return the object that the path names, if this manager has it."""
        noun, ref = self._call.noun, self._call.ref
        if noun in _SINGLE:
            return next(iter(self._view.all(_SINGLE[noun])), router_of(self._view) if noun == "router" else None)
        with suppress(PyswarmError):
            if ref and self._request.method != "GET" and noun in _KINDS:
                return lookup(self._view, _KINDS[noun], ref)
        return find_task(self._view, ref) if noun == "containers" and self._call.verb != "read" else None

    def _name(self, stored: Any) -> str:
        if stored is not None and self._call.ref:
            return STORED[type(stored)].shown_name(stored) or self._call.ref
        return self._call.ref or next(filter(None, map(self._request.query.get, ("name", "fromImage", "path"))), "")

    async def _complete(self, entry: Entry, stored: Any, status: int) -> None:
        """Add the fields that an update has changed, or the name of a new object."""
        call = self._call
        if call.verb == "update" and stored is not None and status < 400:
            view, _ = await self._node.control().read_state()
            entry.fields = list(changed_fields(stored.spec, (view.get(type(stored), stored.id) or stored).spec))
        elif not entry.name and call.verb in ("create", "adopt", "prune") and call.noun in (*_KINDS, "runs", "paths"):
            body = Fields(await read_body(self._request))
            self._is_dry_run = self._request.path.endswith("/pyswarm/images/prune") and body.flag("DryRun")
            entry.name = (body.child("Spec") or body).text("Path" if call.noun == "paths" else "Name")

    def _has_line(self, status: int) -> bool:
        if self._call.noun == "login" and status >= 400 and LIMITED_HEADER in self._request.headers:
            return False  # one address must not push the other refusals out of the files
        if status in (401, 403):
            return self._is_on
        return self._call.is_recorded and not self._is_dry_run and (self._is_on or status < 400)

    def _write(self, entry: Entry, status: int) -> None:
        if not self._has_line(status):
            return
        user, token, address = self._sender(status)
        line = api.AuditEntry(
            Time=show_log_time(time_ns()),
            Manager=hostname(self._view, self._node.status().node_id),
            User=_text(user),
            TokenID=token,
            Address=_text(address),
            Action=_text(self._call.action),
            Object=_text(entry.name),
            Stack=stack_of(_text(entry.name)) if self._call.noun in _IN_STACKS else "",
            Result="ok" if status < 400 else _RESULTS.get(status, "failed"),
            Status=status,
            Fields=list(entry.fields[:_MOST_FIELDS]),
        )
        # The log has its own time, and would print the key `stack` as a traceback on another line.
        log.info("audit", **{key.lower(): value for key, value in line.items() if key not in ("Time", "Stack")})
        try:
            if self._node.view() is not None:  # otherwise, the node has left and deleted its files
                append(self._node.audit_folder, line)
        except OSError as error:
            log.error("the audit trail cannot be written", reason=str(error))

    def _sender(self, status: int) -> tuple[str, str, str]:
        """Return the user, the token's id and the address."""
        request = self._request
        if (caller := request.get(LOGIN) or request.get(CALLER)) is not None:
            return caller.name, caller.token.digest[:ID_LENGTH], caller.address
        if status == 401 or self._call.noun == "login":  # on the socket, the header must not hide who makes a change
            return "", "", request.headers.get(ADDRESS_HEADER, "")
        return self._peer or self._local_user(), "", "socket"

    def _local_user(self) -> str:
        return peer(self._request)[1] if self._request.transport is not None else ""


def _text(text: str) -> str:
    """Return a user's text as one short line of printable ASCII, without tokens."""
    return _SECRET.sub("(hidden)", text[: 2 * _LONGEST_TEXT]).encode("unicode_escape").decode()[:_LONGEST_TEXT]
