"""Logins with OIDC: of people through the gateway's provider, and of CI jobs with the ID token of their system."""

import time
from base64 import b64encode
from urllib.parse import quote_plus

from aiohttp import web

from core.clock import SECOND
from core.errors import InvalidArgument, NotFound, Unauthenticated
from core.model import GatewaySpec, Token, TokenChange, User
from manager.rules.teams import gateway_of
from manager.state.store import View
from manager.teams.oidc import find_by_account, find_job, find_person, subject_of
from manager.teams.users import digest_of
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.access.issuers import LEEWAY, Issuer, Json, issuer_at, parse
from pyswarm.daemon.access.logins import logged_in
from pyswarm.daemon.api.start_endpoints import Route
from pyswarm.daemon.http.audit import note
from pyswarm.daemon.http.request import control
from pyswarm.daemon.wire.fields import Fields

PERSON_LIFETIME = 12 * 3600 * SECOND
JOB_LIFETIME = 3600 * SECOND


async def show_provider(request: web.Request) -> web.Response:
    """Return what a browser needs to begin the code flow. The status is 404 without a provider."""
    view, _ = await control(request).read_state()
    spec = _provider(view)
    issuer = issuer_at(spec.oidc_issuer)
    settings = await issuer.settings()
    endpoint = issuer.checked(settings.get("authorization_endpoint"))
    return json_response(
        api.Provider(AuthorizationEndpoint=endpoint, ClientID=spec.oidc_client_id, RedirectURI=_callback(spec))
    )


async def log_in_person(request: web.Request) -> web.Response:
    """Exchange the provider's `Code`, with PKCE's `Verifier`. The ID token must have the `Nonce`."""
    fields = Fields(await read_body(request))
    code = fields.text("Code")
    verifier = fields.text("Verifier")
    nonce = fields.text("Nonce")
    if not (code and verifier and nonce):
        raise InvalidArgument("the body needs Code, Verifier and Nonce")
    view, _ = await control(request).read_state()
    spec = _provider(view)
    issuer = issuer_at(spec.oidc_issuer)
    tokens = await _exchange(spec, code, verifier)
    token = str(tokens.get("id_token"))
    claims = await issuer.verify(token, spec.oidc_client_id)
    if claims.get("nonce") != nonce:
        raise Unauthenticated("the ID token belongs to another login: sign in again")
    if "email_verified" not in claims and find_by_account(view, claims) is None:
        claims |= await _email_claims(issuer, tokens, claims["sub"])
    note(request, str(claims.get("email") or claims["sub"]))
    change = TokenChange(subject=subject_of(claims), id_token=_unused(view, token, claims))
    return await logged_in(request, find_person(view, claims), PERSON_LIFETIME, "a browser, with OIDC", change)


async def log_in_job(request: web.Request) -> web.Response:
    """Exchange a CI job's `IDToken`, whose audience is the gateway."""
    token = Fields(await read_body(request)).text("IDToken")
    view, _ = await control(request).read_state()
    _, unverified = parse(token)
    url = unverified.get("iss")
    gateway = gateway_of(view)
    is_known = bool(url) and any(user.spec.issuer == url for user in view.all(User))
    if gateway is None or not is_known:
        raise Unauthenticated("no user has the issuer of this ID token: ask an admin for `pyswarm user add --issuer`")
    claims = await issuer_at(str(url)).verify(token, _origin(gateway.spec))
    subject = str(claims["sub"])
    note(request, subject)
    change = TokenChange(id_token=_unused(view, token, claims))
    return await logged_in(request, find_job(view, claims), _job_lifetime(claims), subject, change)


def _job_lifetime(claims: Json) -> int:
    """Return how long (ns) a job's login lasts. GitLab gives a job one ID token, which expires at its timeout."""
    left = _expiry(claims) - time.time_ns()
    return min(max(JOB_LIFETIME, left), PERSON_LIFETIME)


async def _exchange(spec: GatewaySpec, code: str, verifier: str) -> Json:
    """Return the provider's tokens for a code."""
    issuer = issuer_at(spec.oidc_issuer)
    settings = await issuer.settings()
    form = {
        "grant_type": "authorization_code",
        "code": code,
        "code_verifier": verifier,
        "redirect_uri": _callback(spec),
        "client_id": spec.oidc_client_id,
    }
    methods = settings.get("token_endpoint_auth_methods_supported")
    lacks_basic_auth = isinstance(methods, list) and "client_secret_basic" not in methods
    authorization = ""
    if spec.oidc_client_secret and lacks_basic_auth:
        form["client_secret"] = spec.oidc_client_secret
    elif spec.oidc_client_secret:
        del form["client_id"]  # Okta refuses it beside the header, as a second set of credentials
        pair = f"{quote_plus(spec.oidc_client_id)}:{quote_plus(spec.oidc_client_secret)}"
        authorization = f"Basic {b64encode(pair.encode()).decode()}"
    return await issuer.fetch(settings.get("token_endpoint"), form, authorization)


async def _email_claims(issuer: Issuer, tokens: Json, subject: object) -> Json:
    """Return the claims about the subject's e-mail address from the UserInfo endpoint, if the provider has one."""
    settings = await issuer.settings()
    url = settings.get("userinfo_endpoint")
    if not url:
        return {}
    info = await issuer.fetch(url, authorization=f"Bearer {tokens.get('access_token')}")
    if info.get("sub") != subject:
        return {}
    return {"email": info.get("email", ""), "email_verified": info.get("email_verified")}


def _unused(view: View, token: str, claims: Json) -> Token:
    """Return what the store keeps of an ID token. Raises Unauthenticated if any user has logged in with it.

    The leader repeats this check, but only for the user who logs in.
    """
    digest = digest_of(token.rpartition(".")[0])  # without the signature, which has several valid forms
    if any(used.digest == digest for user in view.all(User) for used in user.id_tokens):
        raise Unauthenticated("this ID token was used before: get a new one for each login")
    return Token(digest, expires_at=_expiry(claims) + 5 * LEEWAY * SECOND)  # the leader's clock may be ahead


def _expiry(claims: Json) -> int:
    """Return the ID token's end, in nanoseconds since the epoch."""
    expiry = claims["exp"]
    assert isinstance(expiry, int | float), "the claims are verified"
    return int(expiry) * SECOND


def _provider(view: View) -> GatewaySpec:
    if (gateway := gateway_of(view)) is None or not gateway.spec.oidc_issuer:
        raise NotFound("the gateway has no OIDC provider: log in with an invitation")
    return gateway.spec


def _origin(spec: GatewaySpec) -> str:
    return f"https://{spec.host}:{spec.port}"


def _callback(spec: GatewaySpec) -> str:
    return f"{_origin(spec)}/callback"


OIDC_ROUTES: tuple[Route, ...] = (
    ("GET", "/pyswarm/login/oidc", show_provider),
    ("POST", "/pyswarm/login/oidc", log_in_person),
    ("POST", "/pyswarm/login/id-token", log_in_job),
)
