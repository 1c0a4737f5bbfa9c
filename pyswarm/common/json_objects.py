"""Builds the API's JSON objects from keys that annotations cannot describe.

If the caller of `omit_zero` or `omit_none` expects a shape of `api`, scripts/mypy_plugin.py checks the call against it.
"""

from collections.abc import Mapping
from typing import Any


def omit_zero(**values: object) -> dict[str, Any]:
    """Return the values that are not zero or empty, like Go's `omitempty` on a value."""
    return {key: value for key, value in values.items() if value}


def omit_none(**values: object) -> dict[str, Any]:
    """Return the values that are not None, like Go's `omitempty` on a pointer."""
    return {key: value for key, value in values.items() if value is not None}


def with_named_fields(section: Mapping[str, object]) -> dict[str, Any]:
    """Return a part of a spec for a table of flags that names its fields. mypy cannot check such names."""
    assert isinstance(section, dict)
    return section
