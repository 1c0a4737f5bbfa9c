"""OIDC issuers on this machine: a real provider for people, and a small one whose tokens the test signs."""

import asyncio
import hashlib
import json
import secrets
import subprocess
import sys
import time
from base64 import urlsafe_b64encode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import aiohttp
import jwt
from aiohttp import web
from aiohttp.test_utils import TestServer
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from yarl import URL

CLIENT_ID, CLIENT_SECRET = "pyswarm", "s3cret-of-the-client"
_NEW_KEY = {
    "RS256": lambda: rsa.generate_private_key(65537, 2048),
    "ES256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "EdDSA": ed25519.Ed25519PrivateKey.generate,
}


@dataclass
class Provider:
    """django-oidc-provider. Its ID tokens lack the e-mail address, so clients must ask for the user's info."""

    issuer: str
    _process: asyncio.subprocess.Process

    @property
    def settings(self) -> dict[str, str]:
        """The fields of GatewaySpec."""
        return {"oidc_issuer": self.issuer, "oidc_client_id": CLIENT_ID, "oidc_client_secret": CLIENT_SECRET}

    def register(self, redirect_uri: str) -> None:
        """Add the client. The provider responds only after this call."""
        client = {"client_id": CLIENT_ID, "client_secret": CLIENT_SECRET, "_redirect_uris": redirect_uri}
        self._process.stdin.write(json.dumps(client).encode() + b"\n")

    async def sign_in(self, offer: dict[str, str], email: str, account: str = "") -> dict[str, str]:
        """Act as a browser after `GET /login/oidc` has returned `offer`. Return the body for `POST /login/oidc`."""
        verifier, nonce = secrets.token_urlsafe(32), secrets.token_urlsafe(32)
        challenge = urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).decode().rstrip("=")
        query = {"client_id": offer["ClientID"], "redirect_uri": offer["RedirectURI"], "response_type": "code"}
        query |= {"scope": "openid email", "nonce": nonce, "code_challenge": challenge, "code_challenge_method": "S256"}
        url = URL(offer["AuthorizationEndpoint"]).with_query(query)
        async with aiohttp.ClientSession(cookie_jar=aiohttp.CookieJar(unsafe=True)) as browser:
            async with browser.get(url) as form:
                fields = {"email": email, "account": account or email}
            async with browser.post(form.url, data=fields, allow_redirects=False):
                pass
            async with browser.get(url, allow_redirects=False) as response:
                return {"Code": URL(response.headers["Location"]).query["code"], "Verifier": verifier, "Nonce": nonce}


@asynccontextmanager
async def provider(address: str = "127.0.0.1") -> AsyncIterator[Provider]:
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "tests.support.processes.oidc_provider_site", address),
        cwd=Path(__file__).parents[3],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    try:
        issuer = (await process.stdout.readline()).decode().strip()
        assert issuer, "the provider has not started"
        yield Provider(issuer, process)
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


class SigningIssuer:
    """Publishes a discovery document and a key, like a CI system."""

    def __init__(self, url: str = "") -> None:
        self.url = url
        self.asked: list[str] = []
        """The paths of the requests."""
        self.posted: list[tuple[dict[str, str], str]] = []
        """The form and the header `Authorization` of each POST."""
        self.settings: dict[str, object] = {}
        """Replaces values of the discovery document."""
        self.handlers = {}
        """By path. They replace the usual responses."""
        self.rotate()

    def rotate(self, algorithm: str = "ES256", key: object = None) -> None:
        self.algorithm, self.key, self.key_id = algorithm, key or _NEW_KEY[algorithm](), secrets.token_hex(4)

    @property
    def public_key(self) -> dict[str, str]:
        shown = jwt.get_algorithm_by_name(self.algorithm).to_jwk(self.key.public_key(), as_dict=True)
        return {**shown, "kid": self.key_id}

    def token(self, audience: object, **claims: object) -> str:
        """Return a new token that is valid for five minutes. A claim with the value None is left out."""
        usual = {"iss": self.url, "aud": audience, "sub": "repo:acme/shop", "exp": int(time.time()) + 300}
        payload = {**usual, "jti": secrets.token_hex(8), **claims}
        return self.sign(json.dumps({key: value for key, value in payload.items() if value is not None}).encode())

    def sign(self, payload: bytes) -> str:
        key = jwt.Key.load(self.key, self.algorithm)
        return jwt.PyJWS().encode(payload, key, self.algorithm, {"kid": self.key_id})

    async def respond(self, request: web.Request) -> web.StreamResponse:
        self.asked.append(request.path)
        if request.method == "POST":
            self.posted.append((dict(await request.post()), request.headers.get("Authorization", "")))
        if request.path in self.handlers:
            return await self.handlers[request.path](request)
        if request.path == "/keys":
            return web.json_response({"keys": [self.public_key]})
        urls = {"jwks_uri": "keys", "token_endpoint": "token", "authorization_endpoint": "authorize"}
        return web.json_response(
            {"issuer": self.url, **{key: f"{self.url}/{path}" for key, path in urls.items()}, **self.settings}
        )


@asynccontextmanager
async def signing_issuer() -> AsyncIterator[SigningIssuer]:
    issuer, app = SigningIssuer(), web.Application()
    app.router.add_route("*", "/{path:.*}", issuer.respond)
    async with TestServer(app) as server:
        issuer.url = f"http://127.0.0.1:{server.port}"
        yield issuer
