"""Changes one field of a sample at a time, to each edge value of the field's type."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from tests.support.spec_edges.samples import Json, Kind, Pairs, Sample

ODD_TEXTS = {"with a space": " x", "with a final dot": ".", "not ASCII": "ü", "long": "x" * 300}
"""What is appended to a valid text."""
_HUGE = 2**63 - 1
_LEFT_OUT = {
    ("service Mode.Replicated.Replicas", "huge"),  # Swarm would try to create that many tasks
    ("container Healthcheck.Test", "only the first item"),  # Docker Engine 20.10 crashes
}


class Case(NamedTuple):
    field: str
    value: str
    """The name of the edge value."""
    kind: Kind
    spec: Json


class _Change(NamedTuple):
    path: tuple[str, ...]
    name: str
    result: Any


def cases_of(sample: Sample) -> list[Case]:
    """Return the sample itself, and each of its changes."""
    first = Case(f"{sample.title} {_path_of_all(sample.part)}", "unchanged", sample.kind, sample.complete(sample.part))
    changed = [
        Case(f"{sample.title} {'.'.join(change.path)}", change.name, sample.kind, sample.complete(change.result))
        for change in _changes_of_fields(sample, (), sample.part)
    ]
    return [first, *(case for case in changed if (case.field, case.value) not in _LEFT_OUT)]


def _path_of_all(part: Json) -> str:
    """Return the path of the first field that has no fields of its own."""
    key, value = next(iter(part.items()))
    return f"{key}.{_path_of_all(value)}" if type(value) is dict else key


def _changes_of_fields(sample: Sample, path: tuple[str, ...], fields: Json) -> Iterator[_Change]:
    for key, value in fields.items():
        for change in _changes(sample, (*path, key), value):
            yield change._replace(result={**fields, key: change.result})


def _changes(sample: Sample, path: tuple[str, ...], value: Any) -> Iterator[_Change]:
    """Yield the changes of the value itself, and those of all values inside it. A list changes in its first item."""
    edges = _edges(value)
    if isinstance(value, str | int):
        edges |= {str(more): more for more in sample.more.get(path[-1], ())}
    yield from (_Change(path, name, edge) for name, edge in edges.items() if edge != value)
    if isinstance(value, list):
        yield from (change._replace(result=[change.result, *value[1:]]) for change in _changes(sample, path, value[0]))
    elif type(value) is dict:
        yield from _changes_of_fields(sample, path, value)


def _edges(value: Any) -> dict[str, Any]:
    match value:
        case bool():
            return {str(not value).lower(): not value}
        case int() | float():
            return {"0": 0, "1": 1, "negative": -1, "huge": _HUGE}
        case str():
            return _edges_of_text(value)
        case list():
            return {"no items": [], "twice": value * 2, "only the first item": value[:1]}
        case Pairs():
            return _edges_of_pairs(value)
        case _:
            return {"no fields": {}}


def _edges_of_text(text: str) -> dict[str, str]:
    return {"empty": "", "upper case": text.upper(), **{name: text + end for name, end in ODD_TEXTS.items()}}


def _edges_of_pairs(pairs: Pairs) -> dict[str, dict[str, str]]:
    key, text = next(iter(pairs.items()), ("key", "value"))
    return {
        "empty key": {"": text},
        "odd key": {f"{key} =ü": text},
        "empty value": {key: ""},
        "huge value": {key: "x" * 100_000},
    }
