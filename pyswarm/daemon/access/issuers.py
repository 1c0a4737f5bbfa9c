"""Fetches the settings and keys of OIDC issuers, and verifies their ID tokens."""

import asyncio
import json
import re
from contextlib import suppress
from functools import cache
from time import monotonic, time

import aiohttp
import jwt
from jwt.types import Options

from core.errors import Unauthenticated, Unavailable
from core.words import shortened
from manager.teams.oidc import is_safe_url

Json = dict[str, object]

ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")
LEEWAY = 60
"""For the difference between clocks. All times here are seconds."""
_LONGEST_LIFETIME = 32 * 24 * 3600
"""The store keeps the digest of a used token until it expires. GitLab's tokens last for the job's timeout."""
_KEYS_LIFETIME = 600.0
_FETCH_PAUSE = 10.0
"""The shortest time between two fetches of an issuer's keys."""
_TIMEOUT = 5.0
_MAX_RESPONSE = 256 << 10
_TOKEN = re.compile(r"[\w-]{1,4096}\.[\w-]{1,32768}\.[\w-]{1,4096}", re.ASCII)
_ERROR_CODE = re.compile(r"[a-z_]{1,40}")
_ENTRA_CODE = re.compile(r"AADSTS[0-9]{1,10}\b")
_REMEDIES = {
    "invalid_grant": "sign in again",
    "invalid_client": "ask an admin to check the client's id and secret",
    "unauthorized_client": "ask an admin to check the client's secret, and that it may use the code flow",
}
_MALFORMED = (jwt.PyJWTError, ValueError, TypeError, LookupError, OverflowError, RecursionError)


class Issuer:
    """Methods raise Unavailable if the issuer does not respond as it should."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._lock = asyncio.Lock()
        self._settings: Json = {}
        self._keys: list[Json] = []
        self._tried_at = float("-inf")
        self._fetched_at = float("-inf")
        self._error = ""

    async def settings(self, wants_new: bool = False) -> Json:
        """Return the discovery document. Fetch it and the keys if they are old, or if the caller `wants_new` ones."""
        async with self._lock:
            may_fetch = monotonic() - self._tried_at > _FETCH_PAUSE
            if may_fetch and (wants_new or self._is_stale()):
                try:
                    await self._refresh()
                except Unavailable as error:
                    self._error = error.message
                finally:
                    self._tried_at = monotonic()
        if self._is_stale():
            raise Unavailable(self._error or f"cannot fetch the keys of {self._url}: try again")
        return self._settings

    def _is_stale(self) -> bool:
        return monotonic() - self._fetched_at > _KEYS_LIFETIME

    async def _refresh(self) -> None:
        settings = await self.fetch(f"{self._url.rstrip('/')}/.well-known/openid-configuration")
        if settings.get("issuer") != self._url:
            named = shortened(ascii(settings.get("issuer")), 200)
            raise Unavailable(f"the discovery document of {self._url} names another issuer: an admin must set {named}")
        key_set = await self.fetch(settings.get("jwks_uri"))
        keys = key_set.get("keys")
        if not isinstance(keys, list):
            raise Unavailable(f"{self._url} publishes no keys")
        self._settings = settings
        self._fetched_at = monotonic()
        self._keys = [key for key in keys if isinstance(key, dict) and key.get("use", "sig") == "sig"]

    def checked(self, url: object) -> str:
        """Return `url`, a value from the discovery document, if it is safe to call."""
        if not is_safe_url(url, self._url):
            raise Unavailable(f"an endpoint of {self._url} is missing or lacks HTTPS: check its discovery document")
        return str(url)

    async def fetch(self, url: object, form: dict[str, str] | None = None, authorization: str = "") -> Json:
        """Return the JSON object at `url`. With `form`, post it, and raise Unauthenticated if the issuer refuses it."""
        url = self.checked(url)
        method = "POST" if form else "GET"
        headers = {"Accept": "application/json"}
        if authorization:
            headers["Authorization"] = authorization
        try:
            async with (
                asyncio.timeout(_TIMEOUT),
                aiohttp.ClientSession(headers=headers, trust_env=url.startswith("https:")) as session,
                session.request(method, url, data=form, allow_redirects=False) as response,
            ):
                body = await _read_limited(response)
            if form and 400 <= response.status < 500:
                raise Unauthenticated(_refusal(response.status, body))
            if response.status == 200 and len(body) <= _MAX_RESPONSE:
                found = json.loads(body)
                if isinstance(found, dict):
                    return found
            reason = f"status {response.status}, not a JSON object of at most {_MAX_RESPONSE >> 10} KiB"
        except (aiohttp.ClientError, OSError, ValueError, RecursionError) as error:
            reason = type(error).__name__  # its text may quote a secret
        raise Unavailable(f"cannot read {url} ({reason}): check the issuer, and that the managers can reach it")

    async def verify(self, token: str, audience: str) -> Json:
        """Return the claims of a valid token for `audience`. Raises Unauthenticated."""
        header, _ = parse(token)
        for wants_new in (False, True):  # the issuer may have a new key
            await self.settings(wants_new)
            for data in self._keys:
                key = _key_for(header, data)
                if key is None:
                    continue
                claims = _decode(token, key, self._url, audience)
                if claims is not None:
                    return claims
        raise Unauthenticated(f"the ID token is not signed with a key of {self._url}")


issuer_at = cache(Issuer)
"""Returns the issuer with its keys. Call it only with URLs that an admin has configured."""


def parse(token: str) -> tuple[Json, Json]:
    """Return the header and the claims, which are not verified. Raises Unauthenticated."""
    with suppress(*_MALFORMED):
        if _TOKEN.fullmatch(token):
            parts = jwt.decode_complete(token, options={"verify_signature": False})
            if parts["header"].get("alg") in ALGORITHMS:
                return parts["header"], parts["payload"]
    raise Unauthenticated(f"this is not an ID token that is signed with one of {', '.join(ALGORITHMS)}")


async def _read_limited(response: aiohttp.ClientResponse) -> bytes:
    """Return the body. Stop reading as soon as it is longer than _MAX_RESPONSE."""
    body = b""
    while len(body) <= _MAX_RESPONSE:
        part = await response.content.read(_MAX_RESPONSE)
        if not part:
            break
        body += part
    return body


def _refusal(status: int, body: bytes) -> str:
    """Describe an error of the token endpoint by its codes. Its description may quote a secret."""
    code = f"status {status}"
    detail = ""
    with suppress(*_MALFORMED):
        fields = json.loads(body)
        if _ERROR_CODE.fullmatch(fields["error"]):
            code = fields["error"]
        if number := _ENTRA_CODE.match(fields["error_description"]):
            detail = f", {number[0]}"
    remedy = _REMEDIES.get(code, "sign in again, or ask an admin to check the client's settings at the provider")
    return f"the provider has refused the code ({code}{detail}): {remedy}"


def _key_for(header: Json, data: Json) -> jwt.PyJWK | None:
    """Return the published key `data`, or None if it does not fit the token's header."""
    algorithm = str(header["alg"])
    with suppress(*_MALFORMED):  # a key of another type
        id_fits = header.get("kid") in (None, data.get("kid"))
        algorithm_fits = data.get("alg") in (None, algorithm)
        if id_fits and algorithm_fits:
            return jwt.PyJWK(data, algorithm)
    return None


def _decode(token: str, key: jwt.PyJWK, issuer: str, audience: str) -> Json | None:
    """Return the claims, or None if another key has signed the token. Raises Unauthenticated."""
    options: Options = {"require": ["iss", "sub", "aud", "exp"], "enforce_minimum_key_length": True}
    try:
        claims = jwt.decode(token, key, ALGORITHMS, options, issuer=issuer, audience=audience, leeway=LEEWAY)
        if claims["aud"] not in (audience, [audience]) and claims.get("azp") != audience:
            raise jwt.InvalidAudienceError  # the other audiences could use the token here
        subject = claims["sub"].encode()  # raises ValueError for invalid Unicode, which the store cannot keep
        if not subject or claims["exp"] > time() + _LONGEST_LIFETIME:
            raise ValueError
    except jwt.InvalidSignatureError, jwt.InvalidKeyError:
        return None
    except jwt.ExpiredSignatureError, jwt.ImmatureSignatureError:
        raise Unauthenticated("the ID token has expired or is not valid yet: get a new one, or check clocks") from None
    except jwt.InvalidAudienceError:
        raise Unauthenticated(f"the ID token must have only the audience {audience}") from None
    except _MALFORMED:
        raise Unauthenticated(f"the ID token needs the issuer {issuer}, a subject, and an expiry in 32 days") from None
    return claims
