"""The part of the audit trail that a deployer may read."""

from aiohttp import web

from core.errors import PermissionDenied
from core.model import User
from core.settings.confidential import HIDDEN
from core.settings.teams import stack_of
from manager.rules.teams import team_of
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.daemon.access.team_handlers import TEAM_CONTROL, WHOLE_NODE
from pyswarm.daemon.api.handlers.audit import read_trail, wanted_by
from pyswarm.daemon.http.caller import CALLER, WHOLE_VIEW, Caller
from pyswarm.daemon.wire.json_types import show_log_time


async def show_trail(request: web.Request) -> web.Response:
    """Return the user's own entries. With `stack` or `object`, return everybody's entries about what its team owns."""
    caller = request[CALLER]
    view = request[WHOLE_VIEW]
    wanted, tail = wanted_by(request)
    for name in filter(None, (wanted.stack, wanted.object)):
        request[TEAM_CONTROL].require(name)
    wanted.stack = wanted.stack or stack_of(wanted.object)
    if not wanted.stack:
        if wanted.user not in ("", caller.name):
            raise PermissionDenied("you may read other users' lines only about your own stacks: add --stack")
        wanted.user = caller.name
    owner = team_of(view, wanted.stack) if wanted.stack else view.get(User, caller.user_id)
    assert owner is not None, "the caller's rights come from this state"
    wanted.since = max(wanted.since, show_log_time(owner.meta.created_at))  # the name may have had an earlier owner
    trail = await read_trail(request.app[WHOLE_NODE], wanted, tail)
    entries = [entry for entry in trail["Entries"] if wanted.stack or _is_own(caller, entry)]
    trail["Entries"] = [_shown(caller, entry) for entry in entries]
    return json_response(trail)


def _is_own(caller: Caller, entry: api.AuditEntry) -> bool:
    """Return whether the user has sent the request. A system's user on the socket may have the same name."""
    return entry["User"] == caller.name and bool(entry["TokenID"])


def _shown(caller: Caller, entry: api.AuditEntry) -> api.AuditEntry:
    shown = entry.copy()
    if not _is_own(caller, entry):
        shown["TokenID"] = ""
        shown["Address"] = HIDDEN
    if not caller.rights.role_for(entry["Stack"]):  # a line has the name of an object that was requested by its id
        shown["Object"] = entry["Object"] and HIDDEN
        shown["Stack"] = ""
        shown["Fields"] = []
    return shown
