"""Decides which objects belong to a stack. Anyone can set a label, so the name must agree with it."""

from collections.abc import Iterable, Mapping

from core.limits import MAX_SERVICE_NAME
from core.settings.labels import STACK

_LONGEST_PREFIX = MAX_SERVICE_NAME - 7
"""A service's name that is too long is cut to this length, and gets a hash."""

VARIABLE_NAME = r"[\w.\[\]-]+"
"""The pattern of a name in `.env`, and of a stored variable."""


def has_prefix(stack: str, name: str) -> bool:
    """Return whether the name is one that the stack gives its objects, such as `shop_db` or `shop.data`."""
    return name.startswith((f"{stack}_"[:_LONGEST_PREFIX], f"{stack}."))


def is_in_stack(stack: str, name: str, labels: Mapping[str, str]) -> bool:
    """Return whether an object has both the stack's prefix and its label."""
    return has_prefix(stack, name) and labels.get(STACK) == stack


def full_name(key: str, names: Iterable[str]) -> str:
    """Return the first of the services' `names` that a stack would make of `key`, such as shop_db for db, or ""."""
    key = key.replace(".", "-")
    return min((name for name in names if name == key or name.endswith(f"_{key}")), default="")
