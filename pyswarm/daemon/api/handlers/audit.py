"""The audit trail of all managers."""

import asyncio
import json

from aiohttp import web

from core.errors import InvalidArgument, PyswarmError
from core.model import Role
from proto.streams_pb2 import AuditRequest, StreamRequest
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.daemon.http import audit_files
from pyswarm.daemon.http.request import moment, node_of
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.task_lookup import hostname
from pyswarm.daemon.wire.json_types import show_log_time

_MOST_ENTRIES = 10_000
_LAST_MOMENT = 1 << 63
_TIMEOUT = 30.0


async def show_trail(request: web.Request) -> web.Response:
    """Return the last `tail` (default 1000) `Entries` that match `since`, `until`, `user`, `stack` and `object`.

    `More` says that older ones match too. `Unreachable` maps the managers whose entries are missing to the reasons,
    and `Damaged` has each manager's number of damaged lines. Deployers get [a part](audit.md#for-deployers).
    """
    return json_response(await read_trail(node_of(request), *wanted_by(request)))


async def read_trail(node: NodeApi, wanted: AuditRequest, tail: int) -> api.AuditTrail:
    streams, view, unreachable = node.streams(), node.view(), dict[str, str]()  # without a quorum too
    assert view is not None, "only managers have streams"
    damaged: dict[str, int] = {}

    async def excerpt_of(node_id: str) -> audit_files.Excerpt:
        if node_id == node.status().node_id:
            return await audit_files.read(node.audit_folder, wanted)
        async with asyncio.timeout(_TIMEOUT), streams.open(node_id, StreamRequest(audit=wanted)) as stream:
            return audit_files.Excerpt(*json.loads(b"".join([data async for data in stream.data()])))

    async def entries_of(node_id: str) -> list[api.AuditEntry]:
        try:
            excerpt = await excerpt_of(node_id)
        except (PyswarmError, OSError) as error:
            unreachable[hostname(view, node_id)] = str(error) or f"it has not responded within {_TIMEOUT:g} s"
            return []
        if excerpt.damaged:
            damaged[hostname(view, node_id)] = excerpt.damaged
        return excerpt.entries

    parts = await asyncio.gather(*(entries_of(item.id) for item in view.nodes() if item.role is Role.MANAGER))
    entries = audit_files.last((entry for part in parts for entry in part), tail)
    return api.AuditTrail(Entries=entries, Unreachable=unreachable, Damaged=damaged, More=sum(map(len, parts)) > tail)


def wanted_by(request: web.Request) -> tuple[AuditRequest, int]:
    """Return the request for each manager, and the number of entries. One more shows whether older ones exist."""
    text = request.query.get("tail") or "1000"
    if not (text.isascii() and text.isdigit() and len(text) < 9 and 0 < (tail := int(text)) <= _MOST_ENTRIES):
        raise InvalidArgument(f"invalid tail {text!r}: give a number from 1 to {_MOST_ENTRIES}")
    times = {key: show_log_time(min(at, _LAST_MOMENT)) for key in ("since", "until") if (at := moment(request, key))}
    names = {key: request.query.get(key, "").encode("unicode_escape").decode() for key in ("user", "stack", "object")}
    return AuditRequest(**times, **names, tail=tail + 1), tail
