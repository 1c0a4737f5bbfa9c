"""The user of a request that comes through the gateway. Requests on the daemon's own socket have none."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from aiohttp import web

if TYPE_CHECKING:  # a worker does not load the manager's modules at its start
    from core.model import Token
    from manager.teams.rights import Rights

ADDRESS_HEADER = "Pyswarm-Client-Address"
"""The gateway sets it in the requests with which clients log in."""


@dataclass(frozen=True, slots=True)
class Caller:
    user_id: str
    name: str
    token: Token
    address: str
    rights: Rights


CALLER: web.RequestKey[Caller] = web.RequestKey("user")
