"""The variables that select Docker's engine, inside and outside `pyswarm connect`."""

from collections.abc import Mapping

_SELECTORS = ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH")
_SAVED = "PYSWARM_OUTER_"
"""The prefix of the variables that keep the values from outside."""
_WITHOUT_BUILDS = "PYSWARM_TEAM_DOCKER_HOST"
"""Has the value of DOCKER_HOST at which the user may not build."""


def for_cluster(environment: Mapping[str, str], host: str, may_build: bool) -> dict[str, str]:
    """Return the environment in which `docker` uses the cluster at `host`."""
    outer = for_builds(environment)
    inner = {key: value for key, value in outer.items() if key.removeprefix(_SAVED) not in _SELECTORS}
    inner["DOCKER_HOST"] = host
    if not may_build:
        inner[_WITHOUT_BUILDS] = host
        inner |= {_SAVED + key: outer[key] for key in _SELECTORS if key in outer}
    return inner


def for_builds(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment with the user's own engine, if it selects a cluster at which the user may not build."""
    found = dict(environment)
    if _WITHOUT_BUILDS in found and found[_WITHOUT_BUILDS] == found.get("DOCKER_HOST"):
        del found["DOCKER_HOST"]
        found |= {key: found[_SAVED + key] for key in _SELECTORS if _SAVED + key in found}
    return found
