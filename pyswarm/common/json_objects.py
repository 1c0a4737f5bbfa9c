"""Builds the API's JSON objects from keys that annotations cannot describe.

If the caller of `omit_zero` or `omit_none` expects a shape of `api`, scripts/mypy_plugin.py checks the call against it.
"""

from collections.abc import Sequence
from typing import Any


def omit_zero(**values: object) -> dict[str, Any]:
    """Return the values that are not zero or empty, like Go's `omitempty` on a value."""
    return {key: value for key, value in values.items() if value}


def omit_none(**values: object) -> dict[str, Any]:
    """Return the values that are not None, like Go's `omitempty` on a pointer."""
    return {key: value for key, value in values.items() if value is not None}


def put_at(spec: object, path: Sequence[str], value: object) -> None:
    """Write a value for a table of flags that names its field by a path of keys. Missing sections are created."""
    assert isinstance(spec, dict)
    key, *rest = path
    if rest:
        put_at(spec.setdefault(key, {}), rest, value)
    else:
        spec[key] = value


def list_at(spec: object, path: Sequence[str]) -> list[object]:
    """Return the list at a path of keys; an empty one if it is missing."""
    for key in path:
        spec = spec.get(key) if isinstance(spec, dict) else None
    return spec if isinstance(spec, list) else []


def content_of(value: object) -> object:
    """Return `value` without empty fields and with sorted lists, to compare specs by what they contain."""
    if isinstance(value, dict):
        return {key: content for key, item in sorted(value.items()) if (content := content_of(item))}
    if isinstance(value, list):
        return sorted(map(content_of, value), key=repr)
    return value
