"""The file in which a context keeps its login at a gateway.

A CI job's token is encrypted with a secret of that job, because later jobs on the runner can read the file.
"""

import asyncio
import json
import os
import secrets
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from core.errors import FailedPrecondition, InvalidArgument, PyswarmError
from core.files import replace_private_file
from pyswarm.client.gateway.ci import has_new_id_tokens, id_token
from pyswarm.client.gateway.dialer import Dialer
from pyswarm.client.gateway.job import job_key
from pyswarm.client.gateway.tunnel import GatewayTunnel
from pyswarm.common import api
from pyswarm.common.gateway import TOKEN, parse_link

_RENEWAL_AGE = 30 * 60
"""In seconds: half of the life of a job's token. The other half is left for an upload that has just begun."""
_URGENT_AGE = 55 * 60
"""From this age of the token, a failed renewal is an error."""
_RETRY_INTERVAL = 60


class StoredLogin:
    """`issued_at` is the time (s) at which a CI job has got the token for its ID token; None for other logins."""

    def __init__(self, file: Path, dialer: Dialer, issued_at: float | None) -> None:
        self._file = file
        self._dialer = dialer
        self._issued_at = issued_at
        self._retry_at = 0.0

    def store(self, login: api.Login) -> None:
        """Store the token, the root, and the managers' present addresses with the one that has worked first."""
        dialer = self._dialer
        addresses = tuple(dict.fromkeys((dialer.addresses[0], *login["Managers"])))
        secret = login.get("Token") or dialer.link.secret
        link = replace(dialer.link, addresses=addresses, secret=secret)
        if link == dialer.link and self._file.exists():
            return
        content: dict[str, object] = {"Root": dialer.root}
        nonce = secrets.token_hex(16)
        key = job_key(nonce)
        if key and self._issued_at is not None:
            link = replace(link, secret=_xor(secret, key))
            content |= {"Nonce": nonce, "IssuedAt": self._issued_at}
        content["Link"] = link.text
        # Commands that run at the same time must not share a temporary file.
        temporary = self._file.with_name(f".{self._file.name}.{os.getpid()}")
        replace_private_file(temporary, json.dumps(content).encode())
        temporary.replace(self._file)

    def remember(self, login: api.Login) -> None:
        with suppress(OSError):  # a read-only home folder must not stop the command
            self.store(login)

    def is_due(self) -> bool:
        """Return whether the job should log in again now, and can."""
        age = self._age()
        if age < _RENEWAL_AGE or not has_new_id_tokens():
            return False
        return age >= _URGENT_AGE or time.time() >= self._retry_at

    async def renew(self) -> None:
        """Log in with a new ID token, which the cluster checks like the first. The old token plays no part."""
        dialer = self._dialer
        try:
            token = await asyncio.to_thread(id_token, str(dialer.link))
            login = await dialer.get_token("id-token", {"IDToken": token or ""})
        except PyswarmError:
            if self._age() >= _URGENT_AGE:
                raise
            self._retry_at = time.time() + _RETRY_INTERVAL
            return
        self._issued_at = time.time()
        self.remember(login)
        dialer.link = replace(dialer.link, secret=login["Token"])

    def _age(self) -> float:
        return 0.0 if self._issued_at is None else time.time() - self._issued_at


def stored_tunnel(file: Path) -> GatewayTunnel:
    """Return a tunnel with the stored login. Raises FailedPrecondition if the file is missing or damaged."""
    issued_at = None
    try:
        stored = json.loads(file.read_bytes())
        link = parse_link(stored["Link"])
        if "Nonce" in stored and (key := job_key(stored["Nonce"])):
            link = replace(link, secret=_xor(link.secret, key))
            issued_at = float(stored["IssuedAt"])
        dialer = Dialer(link, str(stored["Root"]))
    except FileNotFoundError, ValueError, LookupError, TypeError, AttributeError, InvalidArgument:
        raise FailedPrecondition(f"the context {file.stem} has no login: run `pyswarm login`") from None
    return GatewayTunnel(dialer, StoredLogin(file, dialer, issued_at))


def _xor(token: str, key: bytes) -> str:
    """Encrypt or decrypt a token with a key of its length, which is used for no other token.

    Clients on macOS have no library with ciphers.
    """
    data = bytes.fromhex(token.removeprefix(TOKEN))
    return TOKEN + bytes(one ^ other for one, other in zip(data, key, strict=True)).hex()
