"""Issues and revokes the tokens of users. Only the response that issues a token contains it."""

import secrets
from dataclasses import replace
from time import time_ns

from aiohttp import web

from core.errors import InvalidArgument, NotFound
from core.model import Token, TokenChange, User
from core.text import printable
from core.words import shortened
from manager.state.store import View, lookup
from manager.teams.users import ID_LENGTH, INVITATION_LIFETIME, LONGEST_LIFETIME, TOKEN_LIFETIME, digest_of
from pyswarm.common import api
from pyswarm.common.gateway import INVITATION, TOKEN
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.api.handlers.gateway import link_of
from pyswarm.daemon.http.request import control
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_time

_LONGEST_DEVICE = 80


async def invite(request: web.Request) -> web.Response:
    """Return a `Link` with an invitation, which the user can exchange once for a token until it `ExpiresAt`."""
    view, _ = await control(request).read_state()
    user = lookup(view, User, request.match_info["ref"])
    return await issue_link(
        request, view, user.id, Token(expires_at=time_ns() + INVITATION_LIFETIME, is_invitation=True)
    )


async def create(request: web.Request) -> web.Response:
    """Return a `Link` with a token. The body may have its `Lifetime` in nanoseconds, and the name of its `Device`."""
    (view, _), fields = await control(request).read_state(), Fields(await read_body(request))
    lifetime, device = fields.integer("Lifetime") or TOKEN_LIFETIME, fields.text("Device")
    fields.refuse_others()
    if lifetime > LONGEST_LIFETIME:
        raise InvalidArgument("a token can last for at most two years")
    user = lookup(view, User, request.match_info["ref"])
    return await issue_link(request, view, user.id, Token(expires_at=time_ns() + lifetime, device=device))


async def revoke(request: web.Request) -> web.Response:
    """Revoke the token or invitation with the parameter `id`, or else all of the user. Their connections end."""
    user, wanted = await control(request).get_object(User, request.match_info["ref"]), request.query.get("id")
    digests = tuple(token.digest for token in user.tokens if wanted in (None, token.digest[:ID_LENGTH]))
    if wanted is not None and not digests:
        raise NotFound(f"{user.spec.name} has no token with this id: see `pyswarm user inspect {user.spec.name}`")
    await control(request).change_tokens(TokenChange(user.id, removed=digests))
    return done(204)


def new_token(wanted: Token) -> tuple[str, Token]:
    """Return a new secret, and `wanted` with its digest."""
    secret = (INVITATION if wanted.is_invitation else TOKEN) + secrets.token_hex(32)
    device = shortened(printable(" ".join(wanted.device.split())), _LONGEST_DEVICE)
    return secret, replace(wanted, digest=digest_of(secret), created_at=time_ns(), device=device)


async def issue_link(request: web.Request, view: View, user_id: str, wanted: Token) -> web.Response:
    link, (secret, token) = link_of(view), new_token(wanted)
    await control(request).change_tokens(TokenChange(user_id, token))
    issued = api.IssuedToken(Link=replace(link, secret=secret).text, ExpiresAt=show_time(token.expires_at))
    return json_response(issued, status=201)
