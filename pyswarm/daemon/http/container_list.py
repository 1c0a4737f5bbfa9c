"""The parameters of `docker ps`, for lists that no Docker Engine makes."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from aiohttp import web

from manager.control.filters import has_labels
from pyswarm.daemon.http.request import flag
from pyswarm.daemon.wire.json_types import Json

Wanted = Mapping[str, Sequence[str]]


class ListedContainer(NamedTuple):
    shown: Json
    is_running: bool
    health: str = ""


CONTAINER_FILTERS: Mapping[str, Callable[[ListedContainer, str], bool]] = {
    "id": lambda item, value: item.shown["Id"].startswith(value),
    "name": lambda item, value: _has_name(item.shown["Names"][0], value),
    "status": lambda item, value: item.shown["State"] == value,
    "health": lambda item, value: item.health == value,
    "is-task": lambda _, value: value == "true",
    "volume": lambda item, value: any(value in (m.get("Name"), m["Destination"]) for m in item.shown["Mounts"]),
    "network": lambda item, value: any(
        value in (name, endpoint.get("NetworkID"))
        for name, endpoint in item.shown["NetworkSettings"]["Networks"].items()
    ),
}


def select_containers(request: web.Request, containers: Iterable[ListedContainer], wanted: Wanted) -> list[Json]:
    """Return the containers that match the filters, and the parameters `all` and `limit`."""
    limit = _limit(request)
    includes_ended = flag(request, "all") or limit is not None or "status" in wanted
    found = [item.shown for item in containers if (item.is_running or includes_ended) and _matches(item, wanted)]
    return found[:limit]


def _limit(request: web.Request) -> int | None:
    """Return the parameter `limit`, or None unless it is a positive number of at most nine digits."""
    text = request.query.get("limit", "")
    if text.isascii() and text.isdigit() and len(text) < 10:
        return int(text) or None
    return None


def _matches(item: ListedContainer, wanted: Wanted) -> bool:
    """Return whether the container has all wanted labels, and matches at least one value of each other filter."""
    for key, matches in CONTAINER_FILTERS.items():
        if key in wanted and not any(matches(item, value) for value in wanted[key]):
            return False
    return has_labels(item.shown["Labels"], wanted.get("label", ()))


def _has_name(name: str, pattern: str) -> bool:
    """Return whether `pattern` is a part of the name. Of Docker's regular expressions, only ^ and $ have a meaning."""
    return any(pattern in f"^{text}$" for text in (name, name.removeprefix("/")))
