"""Binds users to connections, and closes a connection when its user's token or rights end."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from time import monotonic, time_ns
from typing import NamedTuple

from aiohttp import web

from core.clock import SECOND
from core.errors import NotFound, PyswarmError, Unauthenticated
from core.model import Token, TokenChange, User
from manager.rules.teams import gateway_of
from manager.state.store import View
from manager.teams.rights import losses, rights_of
from manager.teams.users import ID_LENGTH, TOKEN_LIFETIME, InvalidToken, digest_of, find_token
from pyswarm.common import api
from pyswarm.common.gateway import ADDRESS_HEADER
from pyswarm.common.http import json_response, read_body
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.api.handlers.gateway import link_of
from pyswarm.daemon.api.handlers.tokens import issue_link, new_token
from pyswarm.daemon.http.caller import CALLER, LOGIN, Caller
from pyswarm.daemon.http.request import control
from pyswarm.daemon.http.response import done
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.versions import GREETING
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_time
from pyswarm.daemon.wire.users import show_user

CHECK_SECONDS = 0.5
NO_LEADER_SECONDS = 5.0
"""A manager that is cut off would miss a revocation, so it closes all connections after this time."""
_OWN_INVITATION = 600 * SECOND
_REASON_SECONDS = 60.0
"""How long a client can ask why its connections were closed."""


class _Session(NamedTuple):
    caller: Caller
    follows_state: bool
    """Whether the client keeps a copy of all that the user sees. It must begin again even if the rights grow."""


class _Loss(NamedTuple):
    reason: str
    forget_at: float


class Sessions:
    """The connections on which a user has logged in."""

    def __init__(self, node: NodeApi) -> None:
        self._node = node
        self._sessions: dict[asyncio.Transport, _Session] = {}
        self._losses: dict[str, _Loss] = {}
        """The keys are the digests of tokens."""
        self._is_used = asyncio.Event()

    def caller_of(self, request: web.Request) -> Caller | None:
        """Return the user of the request's connection, if any. Raises Unauthenticated if its token has ended."""
        if request.transport is None or request.transport not in self._sessions:
            return None
        caller = self._current(self._sessions[request.transport].caller)
        if caller is None:
            raise InvalidToken
        self.bind(request, caller)
        return caller

    def bind(self, request: web.Request, caller: Caller) -> None:
        if request.transport is not None:
            self._sessions[request.transport] = _Session(caller, request.path.endswith("/pyswarm/watch"))
            self._is_used.set()

    def unbind(self, request: web.Request) -> None:
        """Let the connection end after the response to this request."""
        request.protocol.close()
        if request.transport is not None:
            self._sessions.pop(request.transport, None)

    def lost_rights(self, token: Token) -> str:
        """Return the loss for which connections with the token were closed recently; empty if there is none."""
        loss = self._losses.get(token.digest)
        return loss.reason if loss else ""

    async def watch(self) -> None:
        """Close the connections of ended tokens and reduced rights, until cancelled. This also ends their streams."""
        unconfirmed = 0.0
        while True:
            if not self._sessions and not self._losses:
                self._is_used.clear()
                await self._is_used.wait()
                unconfirmed = 0.0
            start = monotonic()
            await asyncio.sleep(CHECK_SECONDS)
            with suppress(PyswarmError, TimeoutError):
                async with asyncio.timeout(2 * CHECK_SECONDS):
                    if self._sessions:
                        await self._node.control().read_state()
                unconfirmed = 0.0
                start = monotonic()
            # A stall of this process is no sign that it is cut off.
            unconfirmed += min(monotonic() - start, 3 * CHECK_SECONDS)
            is_cut_off = unconfirmed > NO_LEADER_SECONDS
            self._losses = {key: loss for key, loss in self._losses.items() if monotonic() < loss.forget_at}
            for transport in tuple(self._sessions):
                if is_cut_off or transport.is_closing() or not self._refresh(transport):
                    del self._sessions[transport]
                    transport.abort()

    def _refresh(self, transport: asyncio.Transport) -> bool:
        """Give the connection its user's present rights, and return whether it may stay open."""
        former, follows_state = self._sessions[transport]
        caller = self._current(former)
        if caller is None:
            return False
        if reason := next(losses(former.rights, caller.rights), ""):
            self._losses[caller.token.digest] = _Loss(reason, monotonic() + _REASON_SECONDS)
            return False
        self._sessions[transport] = _Session(caller, follows_state)
        return caller == former or not follows_state

    def _current(self, caller: Caller) -> Caller | None:
        """Return the caller with its present rights, or None if its token has ended."""
        view = self._node.view()
        if view is None or gateway_of(view) is None:
            return None
        try:
            user, _ = find_token(view, caller.token.digest, time_ns())
        except Unauthenticated:
            return None
        return replace(caller, rights=rights_of(view, user))


SESSIONS: web.AppKey[Sessions] = web.AppKey("sessions")


async def log_in(request: web.Request) -> web.Response:
    """Bind the user of the token in the header `Authorization` to this connection."""
    view, _ = await control(request).read_state()
    secret = request.headers.get("Authorization", "").removeprefix("Bearer ")
    user, token = find_token(view, digest_of(secret), time_ns())
    caller = _caller(request, view, user, token)
    request.app[SESSIONS].bind(request, caller)
    lost = request.app[SESSIONS].lost_rights(token)
    return json_response({**_show(view, caller), **omit_zero(LostRights=lost)})


async def accept_invitation(request: web.Request) -> web.Response:
    """Exchange the `Invitation` for a token, which the user's list of tokens shows with the name `Device`."""
    fields = Fields(await read_body(request))
    view, _ = await control(request).read_state()
    user, invitation = find_token(view, digest_of(fields.text("Invitation")), time_ns(), is_invitation=True)
    lifetime = TOKEN_LIFETIME
    if invitation.parent:
        _, parent = find_token(view, invitation.parent, time_ns())
        lifetime = parent.expires_at - time_ns()
    change = TokenChange(added=Token(parent=invitation.parent), removed=(invitation.digest,))
    return await logged_in(request, user, lifetime, fields.text("Device"), change)


async def logged_in(request: web.Request, user: User, lifetime: int, device: str, change: TokenChange) -> web.Response:
    """Issue a token for `lifetime` (ns) in one transaction with `change`, and return the response that has it."""
    wanted = replace(change.added or Token(), expires_at=time_ns() + lifetime, device=device)
    secret, token = new_token(wanted)
    await control(request).change_tokens(replace(change, user_id=user.id, added=token))
    view, _ = await control(request).read_state()
    caller = _caller(request, view, user, token)
    request[LOGIN] = caller
    return json_response({**_show(view, caller), "Token": secret})


async def terminal_files(request: web.Request) -> web.Response:
    """Return the packed files of the dashboard's terminal."""
    view, _ = await control(request).read_state()
    gateway = gateway_of(view)
    if gateway is None or not gateway.spec.terminal:
        raise web.HTTPNotFound
    return web.Response(body=gateway.spec.terminal)


async def show_own(request: web.Request) -> web.Response:
    """Return the caller's name, roles and token."""
    view, _ = await control(request).read_state()
    return json_response(_show(view, request[CALLER]))


async def invite_self(request: web.Request) -> web.Response:
    """Return a `Link` with which the caller logs in on another device. That login ends with the caller's token."""
    caller = request[CALLER]
    view, _ = await control(request).read_state()
    wanted = Token(expires_at=time_ns() + _OWN_INVITATION, is_invitation=True, parent=caller.token.digest)
    return await issue_link(request, view, caller.user_id, wanted)


async def log_out(request: web.Request) -> web.Response:
    """Revoke the caller's token."""
    return await _revoke(request, request[CALLER].token)


async def list_own_tokens(request: web.Request) -> web.Response:
    """Return the caller's valid tokens and invitations, without their secrets."""
    user = await control(request).get_object(User, request[CALLER].user_id)
    return json_response(show_user(user)["Tokens"])


async def revoke_own_token(request: web.Request) -> web.Response:
    """Revoke one of the caller's tokens or invitations."""
    user = await control(request).get_object(User, request[CALLER].user_id)
    for token in user.tokens:
        if token.digest[:ID_LENGTH] == request.match_info["id"]:
            return await _revoke(request, token)
    raise NotFound("you have no token with this id: see `pyswarm whoami --tokens`")


async def _revoke(request: web.Request, token: Token) -> web.Response:
    request.app[SESSIONS].unbind(request)  # otherwise, the connection could close before the response
    await control(request).change_tokens(TokenChange(request[CALLER].user_id, removed=(token.digest,)))
    return done(204)


def _caller(request: web.Request, view: View, user: User, token: Token) -> Caller:
    return Caller(user.id, user.spec.name, token, request.headers.get(ADDRESS_HEADER, ""), rights_of(view, user))


def _show(view: View, caller: Caller) -> api.Login:
    return {
        "User": caller.name,
        "Admin": caller.rights.is_admin,
        "Teams": [
            {"Name": team.name, "Role": str(role), "Stacks": list(team.stacks)} for team, role in caller.rights.teams
        ],
        "TokenID": caller.token.digest[:ID_LENGTH],
        "ExpiresAt": show_time(caller.token.expires_at),
        "Managers": list(link_of(view).addresses),
        "Greeting": GREETING,
    }
