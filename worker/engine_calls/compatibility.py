"""Adapts or refuses calls whose effect depends on the API version.

A call to the engine uses the client's API version, or the nearest version that the engine supports.
"""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qs, unquote, urlencode

API_VERSION = "1.46"
"""The newest version that is advertised to clients.

A node with an older engine advertises the engine's version.
"""


class UnsupportedCall(Exception):
    """The engine would do something else than the client expects. The client gets status 400."""


def number(version: str) -> tuple[int, int]:
    """Return the major and minor number of an API version, so that versions can be compared."""
    major, _, minor = version.partition(".")
    return int(major), int(minor)


@dataclass(frozen=True)
class _Change:
    """A call whose effect changed in API version `since`."""

    method: str
    path: re.Pattern[str]
    since: str
    kind: str
    before: str
    """What the call removes in earlier versions."""
    after: str
    """What the call removes in `since` and later versions."""
    instead: str
    """Advice for the user."""
    parameters: frozenset[str] = frozenset()
    """The change affects only requests with one of these parameters. An empty set means all requests."""


_CHANGES = (
    _Change(
        "POST",
        re.compile(r"/volumes/prune"),
        "1.42",
        "volume",
        "all unused volumes, including named ones",
        "unused anonymous volumes, and named ones only with the filter all=true",
        "To remove a named volume, use `docker volume rm`. To remove all unused volumes, also the data of stopped "
        "services, use `DOCKER_API_VERSION=1.42 docker volume prune --all`",
    ),
    _Change(
        "POST",
        re.compile(r"/build/prune"),
        "1.48",
        "build cache",
        "build cache by the rules of API versions before 1.48, which ignore reserved-space, max-used-space and "
        "min-free-space",
        "only as much build cache as reserved-space, max-used-space and min-free-space require",
        "Use keep-storage instead",
        frozenset({"reserved-space", "max-used-space", "min-free-space"}),
    ),
    _Change(
        "DELETE",
        re.compile(r"/images/.+"),
        "1.50",
        "image",
        "the whole image",
        "only the requested platforms of the image",
        "To remove the whole image, omit the platforms",
        frozenset({"platforms"}),
    ),
)
DOCKER_COMMAND = re.compile(r"Docker-Client/(\d{1,4})\.")
_ANONYMOUS_SINCE = 23
"""The first major version of the docker command whose prompt mentions only anonymous volumes."""
_MOUNT_LIMITS = {
    "subpath": ("1.45", "mount the whole volume"),
    "readonlyforcerecursive": ("1.44", "leave mounts below the folder writable"),
}
"""Mount options that restrict a container's access, and that older engines ignore. The names are in lower case.

The values are the first API version with the option, and what an older engine would do.
"""


def adapt(method: str, path: str, client_version: str, engine_version: str, user_agent: str = "") -> str:
    """Translate `path` from the client's API version to the engine's API version, so that the call has the same effect.

    `path` and the result include the query but no version. Raise UnsupportedCall if the engine would remove other
    objects than the client expects.
    """
    if method == "POST" and number(engine_version) < (1, 42) and (all_volumes := _without_all(path)) is not None:
        return all_volumes
    place, _, query = path.partition("?")
    place, parameters = unquote(place), parse_qs(query, keep_blank_values=True).keys()
    for change in _CHANGES:
        if method != change.method or not change.path.fullmatch(place):
            continue
        if change.parameters and not change.parameters & parameters:
            continue
        means_new = number(client_version) >= number(change.since) or _has_anonymous_only_prompt(place, user_agent)
        if means_new != (number(engine_version) >= number(change.since)):
            meant, done = (change.after, change.before) if means_new else (change.before, change.after)
            raise UnsupportedCall(
                f"no {change.kind} was removed: this client asks to remove {meant}, but this node's Docker Engine has "
                f"API version {engine_version} and would remove {done}. {change.instead}",
            )
    return path


def _without_all(path: str) -> str | None:
    """Return `path` without the filter all=true. Return None if `path` does not prune volumes with this filter.

    Engines before API 1.42 do not know the filter, and always remove all unused volumes.
    """
    place, _, query = path.partition("?")
    if unquote(place) != "/volumes/prune":
        return None
    try:
        filters = json.loads(parse_qs(query).get("filters", ["{}"])[0])
        values = filters.pop("all", None)
    except ValueError, RecursionError, AttributeError, TypeError:
        return None  # the engine will report the error
    if values not in (["true"], ["1"], {"true": True}, {"1": True}):
        return None
    return f"{place}?{urlencode({'filters': json.dumps(filters)})}"


def _has_anonymous_only_prompt(place: str, user_agent: str) -> bool:
    """Return whether the call prunes volumes, and the user has confirmed only the removal of anonymous volumes.

    `docker system prune --volumes` asks the user only about anonymous volumes. But in API versions before 1.42, the
    engine also removes named volumes.
    """
    command = DOCKER_COMMAND.match(user_agent)
    return place == "/volumes/prune" and command is not None and int(command[1]) >= _ANONYMOUS_SINCE


def refuse_ignored_limits(container: bytes, engine_version: str) -> None:
    """Raise UnsupportedCall if a mount has an option of `_MOUNT_LIMITS` that the engine would ignore.

    `container` is the JSON body of a request to create a container.
    """
    try:
        names = set(_nonempty_fields(_field(_field(json.loads(container), "hostconfig"), "mounts")))
    except ValueError, RecursionError:
        return  # the engine will report the error
    for name, (since, done) in _MOUNT_LIMITS.items():
        if name in names and number(engine_version) < number(since):
            raise UnsupportedCall(
                f"the container was not created: this node's Docker Engine uses API version {engine_version}, which "
                f"does not have the mount option {name}. The engine would {done}",
            )


def _field(value: Any, name: str) -> Any:
    """Return a field of a JSON object, None if it is absent. The case of keys is ignored."""
    fields = value.items() if isinstance(value, dict) else ()
    return next((found for key, found in fields if key.lower() == name), None)


def _nonempty_fields(value: Any) -> Iterator[str]:
    """Yield the name of each field in a JSON value, in lower case. Omit fields that are empty or false."""
    if isinstance(value, list):
        for item in value:
            yield from _nonempty_fields(item)
    elif isinstance(value, dict):
        for name, item in value.items():
            if item:
                yield name.lower()
            yield from _nonempty_fields(item)
