"""Decides who may use the dashboard.

A browser exchanges a one-time token for a session key, which it sends in the header `Authorization`. There are no
cookies, because browsers send a cookie to every port of a host.
"""

import secrets

TOKEN_SECONDS = 300
"""How long a token can be exchanged for a session."""
IDLE_SECONDS = 12 * 3600
"""A session ends after this time without a request. An open tab alone does not prolong it."""
_BYTES = 32
_LOCAL_HOSTS = ("127.0.0.1", "localhost", "[::1]")


class Access:
    """Creates and checks tokens and session keys. `now` is in seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._token = ""
        self._token_ends = 0.0
        self._sessions: dict[str, float] = {}
        """Maps the key of each session to the time of its last request."""

    def new_token(self, now: float) -> str:
        """Return a token for one session. It replaces the previous token."""
        self._token = secrets.token_urlsafe(_BYTES)
        self._token_ends = now + TOKEN_SECONDS
        return self._token

    def open_session(self, token: str, now: float) -> str | None:
        """Return the key of a new session, or None if the token is wrong, used or too old."""
        if not self._token or now > self._token_ends or not _equal(token, self._token):
            return None
        self._token = ""
        key = secrets.token_urlsafe(_BYTES)
        self._sessions[key] = now
        return key

    def admits(self, key: str, now: float) -> bool:
        """Return whether `key` belongs to an open session. If so, the session's idle time begins again."""
        if not self.is_open(key, now):
            return False
        self._sessions[key] = now
        return True

    def is_open(self, key: str, now: float) -> bool:
        """Return whether `key` belongs to an open session."""
        self._sessions = {known: used for known, used in self._sessions.items() if now - used < IDLE_SECONDS}
        return any(_equal(key, known) for known in self._sessions)


def is_local(host: str) -> bool:
    """Return whether the header `Host` names this machine.

    Other names are refused: a foreign website can let its own name point to 127.0.0.1, to read the responses.
    """
    name, _, port = host.rpartition(":")
    return host in _LOCAL_HOSTS or (name in _LOCAL_HOSTS and port.isascii() and port.isdigit())


def is_own_page(origin: str | None, host: str, required: bool = False, scheme: str = "http") -> bool:
    """Return whether the header `Origin` names the dashboard itself. Without `required`, it may be absent."""
    if origin is None:
        return not required
    return origin == f"{scheme}://{host}"


def _equal(one: str, other: str) -> bool:
    return secrets.compare_digest(one.encode(errors="replace"), other.encode())
