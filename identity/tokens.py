"""Join tokens, in Swarm's format: `SWMTKN-1-<digest of the root certificate>-<secret>`."""

import hmac
import re
import secrets
from dataclasses import dataclass, field

from core.errors import InvalidArgument
from core.ids import base36
from identity.root import root_digest

MAX_TOKEN_LENGTH = 128
_TOKEN = re.compile(r"SWMTKN-1-([0-9a-z]{50})-([0-9a-z]{25})")


@dataclass(frozen=True, slots=True)
class JoinToken:
    digest: str
    """The digest of the root certificate (PEM). A node sends the secret only to managers with this certificate."""
    secret: str = field(repr=False)


def parse_token(text: str) -> JoinToken:
    """Return the parts of the token. Raises InvalidArgument, without the token in the message."""
    match = _TOKEN.fullmatch(text) if len(text) <= MAX_TOKEN_LENGTH else None
    if match is None:
        raise InvalidArgument(
            "invalid join token: a token looks like SWMTKN-1-<50 characters>-<25 characters>; to show the token, run "
            "`pyswarm join-token worker` (or manager) on a manager"
        )
    return JoinToken(match[1], match[2])


def new_token(root_cert: bytes) -> str:
    """Return a join token with a new secret of 128 bits, for the cluster with this root certificate (PEM)."""
    return f"SWMTKN-1-{root_digest(root_cert)}-{base36(secrets.randbits(128), 25)}"


def same_token(given: str, expected: str) -> bool:
    """Return whether the tokens are equal. The comparison takes constant time, to reveal nothing about `expected`."""
    return hmac.compare_digest(given.encode(), expected.encode())
