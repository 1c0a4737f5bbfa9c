"""Fetches the settings and keys of OIDC issuers, and verifies their ID tokens."""

import asyncio
import json
import re
from contextlib import suppress
from functools import cache
from time import monotonic, time
from typing import Any

import aiohttp
import jwt

from core.errors import Unauthenticated, Unavailable
from manager.teams.oidc import is_safe_url

Json = dict[str, Any]

ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")
LEEWAY = 60
"""For the difference between clocks. All times here are seconds."""
_LONGEST_LIFETIME = 32 * 24 * 3600
"""The store keeps the digest of a used token until it expires. GitLab's tokens last for the job's timeout."""
_KEEP, _PAUSE = 600.0, 10.0
"""The longest and the shortest time between two fetches of an issuer's keys."""
_TIMEOUT = 5.0
_MAX_RESPONSE = 256 << 10
_TOKEN = re.compile(r"[\w-]{1,4096}\.[\w-]{1,32768}\.[\w-]{1,4096}", re.ASCII)
_MALFORMED = (jwt.PyJWTError, ValueError, TypeError, LookupError, OverflowError, RecursionError)


class Issuer:
    """Methods raise Unavailable if the issuer does not respond as it should."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._lock = asyncio.Lock()
        self._settings: Json = {}
        self._keys: list[Json] = []
        self._tried_at = self._fetched_at = float("-inf")
        self._error = ""

    async def settings(self, wants_new: bool = False) -> Json:
        """Return the discovery document. Fetch it and the keys if they are old, or if the caller `wants_new` ones."""
        async with self._lock:
            if (wants_new or monotonic() - self._fetched_at > _KEEP) and monotonic() - self._tried_at > _PAUSE:
                try:
                    await self._refresh()
                except Unavailable as error:
                    self._error = error.message
                finally:
                    self._tried_at = monotonic()
        if monotonic() - self._fetched_at > _KEEP:
            raise Unavailable(self._error or f"cannot fetch the keys of {self._url}: try again")
        return self._settings

    async def _refresh(self) -> None:
        settings = await self.fetch(f"{self._url.rstrip('/')}/.well-known/openid-configuration")
        if settings.get("issuer") != self._url:
            raise Unavailable(f"the discovery document of {self._url} names another issuer: use its value of `issuer`")
        if not isinstance(keys := (await self.fetch(settings.get("jwks_uri"))).get("keys"), list):
            raise Unavailable(f"{self._url} publishes no keys")
        self._settings, self._fetched_at = settings, monotonic()
        self._keys = [key for key in keys if isinstance(key, dict) and key.get("use", "sig") == "sig"]

    def checked(self, url: object) -> str:
        """Return an address from the discovery document."""
        if not is_safe_url(url, self._url):
            raise Unavailable(f"an endpoint of {self._url} is missing or lacks HTTPS: check its discovery document")
        return str(url)

    async def fetch(self, url: object, form: dict[str, str] | None = None, authorization: str = "") -> Json:
        """Return the JSON object at `url`. With `form`, post it, and raise Unauthenticated if the issuer refuses it."""
        url, body = self.checked(url), b""
        headers = {"Accept": "application/json", **({"Authorization": authorization} if authorization else {})}
        try:
            async with (
                asyncio.timeout(_TIMEOUT),
                aiohttp.ClientSession(headers=headers, trust_env=url.startswith("https:")) as session,
                session.request("POST" if form else "GET", url, data=form, allow_redirects=False) as response,
            ):
                if form and 400 <= response.status < 500:
                    raise Unauthenticated(
                        "the provider has refused the code: sign in again, or ask an admin to check the client's secret"
                    )
                while len(body) <= _MAX_RESPONSE and (part := await response.content.read(_MAX_RESPONSE)):
                    body += part
            if response.status == 200 and len(body) <= _MAX_RESPONSE and isinstance(found := json.loads(body), dict):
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
                if (key := _key_for(header, data)) and (claims := _decode(token, key, self._url, audience)):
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


def _key_for(header: Json, data: Json) -> jwt.PyJWK | None:
    with suppress(*_MALFORMED):  # a key of another type
        if header.get("kid") in (None, data.get("kid")) and data.get("alg") in (None, header["alg"]):
            return jwt.PyJWK(data, header["alg"])
    return None


def _decode(token: str, key: jwt.PyJWK, issuer: str, audience: str) -> Json | None:
    """Return the claims, or None if another key has signed the token. Raises Unauthenticated."""
    options: Any = {"require": ["iss", "sub", "aud", "exp"], "enforce_minimum_key_length": True}
    try:
        claims = jwt.decode(token, key, ALGORITHMS, options, issuer=issuer, audience=audience, leeway=LEEWAY)
        if claims["aud"] not in (audience, [audience]) and claims.get("azp") != audience:
            raise jwt.InvalidAudienceError  # the other audiences could use the token here
        if not claims["sub"].encode() or claims["exp"] > time() + _LONGEST_LIFETIME:
            raise ValueError
    except (jwt.InvalidSignatureError, jwt.InvalidKeyError):
        return None
    except (jwt.ExpiredSignatureError, jwt.ImmatureSignatureError):
        raise Unauthenticated("the ID token has expired or is not valid yet: get a new one, or check clocks") from None
    except jwt.InvalidAudienceError:
        raise Unauthenticated(f"the ID token must have only the audience {audience}") from None
    except _MALFORMED:
        raise Unauthenticated(f"the ID token needs the issuer {issuer}, a subject, and an expiry in 32 days") from None
    return claims
