"""The versions of Docker's API that pyswarm supports."""

import re
from importlib.metadata import version as _installed

from pyswarm.common.greeting import greeting_headers
from pyswarm.daemon.http.errors import ApiError
from worker.engine_calls.compatibility import API_VERSION, number

PYSWARM_VERSION = _installed("pyswarm-orchestrator")
GREETING = greeting_headers(PYSWARM_VERSION)

MIN_API_VERSION = "1.24"
MAX_API_VERSION = "1.50"
"""The newest version that is accepted in a path."""

_NEEDS_1_44 = re.compile(r"Docker-Client/29\.[0-2]\.")


def check(version: str) -> None:
    """Raise ApiError if pyswarm does not support the client's API version."""
    if number(version) < number(MIN_API_VERSION):
        raise ApiError(
            400,
            f"client version {version} is too old. Minimum supported API version is {MIN_API_VERSION}, "
            "please upgrade your client to a newer version",
        )
    if number(version) > number(MAX_API_VERSION):
        raise ApiError(400, f"client version {version} is too new. Maximum supported API version is {API_VERSION}")


def advertised(version: str, user_agent: str) -> str:
    """Return the API version to advertise to a client: `version`, but at least 1.44 for docker 29.0 to 29.2.

    These releases of the docker command make no calls if an older version is advertised.
    """
    return max(version, "1.44", key=number) if _NEEDS_1_44.match(user_agent) else version
