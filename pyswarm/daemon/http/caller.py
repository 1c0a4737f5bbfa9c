"""The user of a request that comes through the gateway. Requests on the daemon's own socket have none."""

from dataclasses import dataclass

from aiohttp import web

from core.model import Token
lazy from manager.state.store import View
lazy from manager.teams.rights import Rights

type _Rights = Rights
"""A dataclass evaluates the types of its fields. This alias keeps a worker from loading the manager's modules."""


@dataclass(frozen=True, slots=True)
class Caller:
    user_id: str
    name: str
    token: Token
    address: str
    rights: _Rights


CALLER: web.RequestKey[Caller] = web.RequestKey("user")
LOGIN: web.RequestKey[Caller] = web.RequestKey("login")
"""Set by a request that has issued a token to its client."""
WHOLE_VIEW: web.RequestKey[View] = web.RequestKey("whole_view")
"""The whole store, if the caller sees only a part. It is for findings that depend on the router or other services."""
