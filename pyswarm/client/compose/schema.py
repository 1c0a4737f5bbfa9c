"""Checks a compose file against the keys and types in keys.toml."""

import re
from collections.abc import Collection, Iterator, Sequence
from difflib import get_close_matches
from typing import Any, NamedTuple

from pyswarm.client.compose.document import Items, Place, StackError, Table
from pyswarm.client.compose.keys import Type, file_type

_KINDS = {
    "mapping": "a mapping",
    "list": "a list",
    "text": "text",
    "integer": "a whole number",
    "number": "a number",
    "boolean": "true or false",
    "empty": "empty",
}
_CLASSES = {"text": str, "mapping": dict, "list": list, "boolean": bool, "empty": type(None)}
_MAX_SHOWN = 60
_MAX_KEYS = 20
"""The maximum number of valid keys that a message lists."""

_Path = tuple[str | int, ...]


class _Mistake(NamedTuple):
    path: _Path
    """The path of the wrong value. It decides which of several mistakes is reported."""
    shown_path: _Path
    """The path in the error. It may lead to a key inside the value."""
    message: str


def check(document: Table) -> None:
    """Raise StackError for the outermost mistake in the file."""
    found = max(_mistakes(document, file_type(), ()), key=_rank, default=None)
    if found:
        raise StackError(_place(document, found.shown_path), _joined(found.shown_path), found.message)


def _rank(mistake: _Mistake) -> tuple[int, _Path]:
    return -len(mistake.path), mistake.path


def _mistakes(value: Any, expected: Type | None, path: _Path) -> Iterator[_Mistake]:
    if expected is None or not expected.kinds:
        return
    if not _has_kind(value, expected):
        kinds = " or ".join(_KINDS[kind] for kind in expected.kinds)
        yield _Mistake(path, path, f"must be {kinds}, not {_shown(value)}")
    elif expected.forms:
        yield from _mistake_in_form(value, expected, path)
    elif isinstance(value, dict):
        yield from _mistakes_in_mapping(value, expected, path)
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from _mistakes(item, expected.items, (*path, index))
    elif problem := _scalar_problem(value, expected):
        yield _Mistake(path, path, problem if len(problem) < 2 * _MAX_SHOWN else f"{_shown(value)} is not valid here")
    if expected.words and value not in expected.words:
        yield _Mistake(path, path, f"must be {' or '.join(expected.words)}, not {_shown(value)}")


def _has_kind(value: Any, expected: Type) -> bool:
    if isinstance(value, int | float) and not isinstance(value, bool):
        return "number" in expected.kinds or ("integer" in expected.kinds and value % 1 == 0)
    return any(isinstance(value, _CLASSES.get(kind, ())) for kind in expected.kinds)


def _mistake_in_form(value: Any, expected: Type, path: _Path) -> Iterator[_Mistake]:
    """Yield the innermost mistake in a value that has several forms."""
    form = next(form for form in expected.forms if _has_kind(value, form))
    if found := min(_mistakes(value, form, path), key=_rank, default=None):
        yield found._replace(path=path)


def _mistakes_in_mapping(mapping: dict[str, Any], expected: Type, path: _Path) -> Iterator[_Mistake]:
    unknown = []
    for key, value in mapping.items():
        if key in expected.keys:
            yield from _mistakes(value, expected.keys[key], (*path, key))
        elif expected.names and expected.names.search(key):
            yield from _mistakes(value, expected.items, (*path, key))
        elif not expected.is_open:
            unknown.append(key)
    missing = [key for key, child in expected.keys.items() if child.is_required and key not in mapping]
    if unknown:
        yield _Mistake(path, (*path, unknown[0]), _explained_key(unknown[0], mapping[unknown[0]], expected.keys))
    yield from (_Mistake(path, path, f"the key {key} is missing") for key in missing)


def _scalar_problem(value: Any, expected: Type) -> str:
    if expected.pattern and isinstance(value, str) and not re.search(expected.pattern, value):
        return f"{value!r} does not match {expected.pattern!r}"
    if isinstance(value, int | float) and value < expected.minimum:
        return f"{value!r} is less than the minimum of {expected.minimum}"
    if isinstance(value, int | float) and value > expected.maximum:
        return f"{value!r} is greater than the maximum of {expected.maximum}"
    return ""


def _explained_key(key: str, value: Any, known: Collection[str]) -> str:
    if not known:
        return "the name may only have letters, digits, `.`, `_` and `-`"
    if similar := get_close_matches(key, known, 1):
        return f"unknown key; did you mean {similar[0]}?"
    if "services" in known and isinstance(value, dict) and value.keys() & {"image", "build"}:
        return "unknown key; a service belongs below `services:`"
    return f"unknown key; valid keys: {', '.join(known)}" if len(known) <= _MAX_KEYS else "unknown key"


def _shown(value: Any) -> str:
    if value is None:
        return "empty"
    if isinstance(value, dict | list):
        return "a mapping" if isinstance(value, dict) else "a list"
    text = repr(value)
    return text if len(text) <= _MAX_SHOWN else f"{text[:_MAX_SHOWN]}..."


def _place(document: Table, path: Sequence[str | int]) -> Place:
    """Return the place of the value at `path`, or of its closest existing parent."""
    place, value = document.place, document
    for key in path:
        if (isinstance(value, Table) and isinstance(key, str) and key in value) or (
            isinstance(value, Items) and isinstance(key, int)
        ):
            place, value = value.places[key], value[key]
    return place


def _joined(path: Sequence[str | int]) -> str:
    text = ""
    for key in path:
        text += f"[{key}]" if isinstance(key, int) else f".{key}" if text else key
    return text
