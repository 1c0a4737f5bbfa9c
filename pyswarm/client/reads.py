"""Requests that change nothing, as values, and their form in a batch. This module does no I/O."""

import json
from collections.abc import Mapping, Sequence
from typing import NamedTuple
from urllib.parse import urlencode

from pyswarm.common.batch import REGISTRY_AUTH, SPEC_KEY

Query = Mapping[str, object] | None
Headers = Mapping[str, str] | None


class ApiPath[T](str):
    """A path of the API with the shape of its response, such as `ApiPath[api.Router]("/pyswarm/router")`."""

    __slots__ = ()


class Read[T](NamedTuple):
    """A request that changes nothing: a GET, or a POST if it has a body."""

    path: ApiPath[T] | str
    query: Query = None
    body: object = None
    headers: Headers = None


def batch_of(reads: Sequence[Read[object]], prefix: str, is_guarded: bool) -> Mapping[str, object]:
    """Return the body of a batch, which has each spec of a service once. `prefix` comes before each path."""
    numbers: dict[str, int] = {}
    specs: list[object] = []

    def with_references(value: object) -> object:
        if isinstance(value, list | tuple):
            return [with_references(item) for item in value]
        if not isinstance(value, dict):
            return value
        if "TaskTemplate" not in value:
            return {key: with_references(item) for key, item in value.items()}
        number = numbers.setdefault(json.dumps(value), len(specs))
        if number == len(specs):
            specs.append(value)
        return {SPEC_KEY: number}

    items = [
        {
            "Path": prefix + target_of(read.path, read.query),
            "Body": with_references(read.body),
            "RegistryAuth": (read.headers or {}).get(REGISTRY_AUTH),
        }
        for read in reads
    ]
    return {"Specs": specs, "Reads": items, "Guarded": is_guarded}


def target_of(path: str, query: Query) -> str:
    """Return the path with its query."""
    parameters = urlencode({key: shown_parameter(value) for key, value in (query or {}).items()})
    return f"{path}?{parameters}" if parameters else path


def shown_parameter(value: object) -> str:
    """Return `value` as the API expects it in a query."""
    if isinstance(value, bool):
        return "1" if value else "0"
    return value if isinstance(value, str) else json.dumps(value)
