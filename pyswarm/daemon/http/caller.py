"""The user of a request that comes through the gateway. Requests on the daemon's own socket have none."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from aiohttp import web

if TYPE_CHECKING:  # a worker does not load the manager's modules at its start
    from core.model import Token
    from manager.state.store import View
    from manager.teams.rights import Rights


@dataclass(frozen=True, slots=True)
class Caller:
    user_id: str
    name: str
    token: Token
    address: str
    rights: Rights


CALLER: web.RequestKey[Caller] = web.RequestKey("user")
LOGIN: web.RequestKey[Caller] = web.RequestKey("login")
"""Set by a request that has issued a token to its client."""
WHOLE_VIEW: web.RequestKey[View] = web.RequestKey("whole_view")
"""The whole store, if the caller sees only a part. It is for findings that depend on the router or other services."""
