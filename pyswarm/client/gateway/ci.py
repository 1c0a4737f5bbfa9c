"""Gets the ID token with which a job of GitHub Actions or GitLab CI logs in."""

import json
import os
from http.client import HTTPException
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from core.errors import Unavailable
from pyswarm.client.gateway.job import GITHUB_SECRET_VARIABLE

ID_TOKEN_VARIABLE = "PYSWARM_ID_TOKEN"  # noqa: S105 - a variable's name
_TIMEOUT = 30.0
_MAX_RESPONSE = 64 << 10


def id_token(audience: str) -> str | None:
    """Return the job's ID token, or None outside a job that may have one. Raises Unavailable.

    GitHub issues a new token for `audience` at each call. On GitLab, the job's `id_tokens` state the audience.
    """
    if given := os.environ.get(ID_TOKEN_VARIABLE, "").strip():
        return given
    url = os.environ.get("ACTIONS_ID_TOKEN_REQUEST_URL", "")
    secret = os.environ.get(GITHUB_SECRET_VARIABLE, "")
    if not (url.startswith(("https://", "http://")) and secret):
        return None
    return _token_from_github(url, secret, audience)


def has_new_id_tokens() -> bool:
    """Return whether `id_token` returns another token at each call. Each one works for one login."""
    is_given = bool(os.environ.get(ID_TOKEN_VARIABLE, "").strip())
    return not is_given and GITHUB_SECRET_VARIABLE in os.environ


def _token_from_github(url: str, secret: str, audience: str) -> str:
    separator = "&" if "?" in url else "?"
    try:
        query = urlencode({"audience": audience})
        request = Request(f"{url}{separator}{query}")  # noqa: S310 - the scheme is checked
        request.add_unredirected_header("Authorization", f"Bearer {secret}")
        with urlopen(request, timeout=_TIMEOUT) as response:  # noqa: S310 - the scheme is checked
            token = json.loads(response.read(_MAX_RESPONSE))["value"]
    except OSError as error:
        raise Unavailable(f"cannot get an ID token from GitHub Actions: {error}. Run the job again") from None
    except HTTPException, ValueError, LookupError, TypeError:  # their texts may quote a token
        token = None
    if not isinstance(token, str) or not token:
        raise Unavailable("the response of GitHub Actions has no ID token: check ACTIONS_ID_TOKEN_REQUEST_URL")
    return token
