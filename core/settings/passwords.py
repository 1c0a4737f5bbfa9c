"""The passwords of routes: the htpasswd lines in their secrets."""

import re

from core.errors import InvalidArgument

MAX_USERS = 50
"""HAProxy computes each hash once when it loads its configuration."""
_MAX_COST, _MAX_ROUNDS = 8, 20_000
"""Either takes about 20 ms, in which a thread of HAProxy serves no other request."""
_LINE_END = re.compile(r"\r\n?|\n")
_USER = re.compile(r"[A-Za-z0-9_.@+-]{1,64}")
_BCRYPT = re.compile(r"\$2[aby]\$(0[4-9]|[12][0-9]|3[01])\$[./A-Za-z0-9]{53}")
_SHA = re.compile(r"\$[56]\$(?:rounds=([1-9][0-9]{3,8})\$)?[./A-Za-z0-9]{1,16}\$(?:[./A-Za-z0-9]{43}){1,2}")
_ADVICE = "make each line with `htpasswd -nB USER`, or take the hash from `openssl passwd -6`"


def parse_users(text: str) -> dict[str, str]:
    """Return the hashes in htpasswd lines by their users. Raise InvalidArgument, which quotes nothing of the text."""
    users: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, _LINE_END.split(text)), 1):
        if not line or line.startswith("#"):
            continue
        user, colon, hashed = line.partition(":")
        bcrypt, sha = _BCRYPT.fullmatch(hashed), _SHA.fullmatch(hashed)
        if not colon or not _USER.fullmatch(user) or user in users:
            raise InvalidArgument(
                f"line {number} is not USER:HASH with a new name of letters, digits and _.@+-: {_ADVICE}"
            )
        if not (bcrypt or sha):
            raise InvalidArgument(
                f"line {number} has no bcrypt, SHA-256 or SHA-512 hash; the router checks no other: {_ADVICE}"
            )
        if (bcrypt and int(bcrypt[1]) > _MAX_COST) or (sha and int(sha[1] or 0) > _MAX_ROUNDS):
            raise InvalidArgument(
                f"the hash in line {number} would delay other requests, because its cost is above {_MAX_COST} or it "
                f"has more than {_MAX_ROUNDS} rounds: {_ADVICE}"
            )
        users[user] = hashed
    if not 0 < len(users) <= MAX_USERS:
        raise InvalidArgument(f"it must have 1 to {MAX_USERS} users, not {len(users)}: {_ADVICE}")
    return users
