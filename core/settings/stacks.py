"""Decides which objects belong to a stack. Anyone can set a label, so the name must agree with it."""

from collections.abc import Iterable, Mapping
from hashlib import sha256

from core.errors import InvalidArgument, ResourceExhausted
from core.limits import MAX_DATA, MAX_SERVICE_NAME, MAX_STACK_SERVICES, MAX_STACK_SIZE
from core.settings.labels import STACK
from core.units import format_size

_LONGEST_PREFIX = MAX_SERVICE_NAME - 7
"""A service's name that is too long is cut to this length, and gets a hash."""

VARIABLE_NAME = r"[\w.\[\]-]+"
"""The pattern of a name in `.env`, and of a stored variable."""
_MAX_SIZE = MAX_DATA["secret"]
_MAX_VARIABLES = 2_000
_DIGEST_LENGTH = 8


def check_size(variables: Mapping[str, str]) -> None:
    """Raise InvalidArgument if a stack cannot store these variables."""
    size = sum(len(f"{name}={value}".encode(errors="replace")) for name, value in variables.items())
    if size > _MAX_SIZE or len(variables) > _MAX_VARIABLES:
        raise InvalidArgument(
            f"a stack can have {_MAX_VARIABLES} variables with {format_size(_MAX_SIZE)} in total: store large values "
            "with `pyswarm secret create`"
        )


def check_stack_size(stack: str, services: int, size: int = 0) -> None:
    """Raise ResourceExhausted if a stack cannot have this number of services, or specs of `size` bytes."""
    if services > MAX_STACK_SERVICES:
        raise ResourceExhausted(
            f"stack {stack} would have {services:,} services, and a stack can have {MAX_STACK_SERVICES:,}: split it"
        )
    if size > MAX_STACK_SIZE:
        raise ResourceExhausted(
            f"the services, secrets and configs of stack {stack} would have {format_size(size)}, and a stack can have "
            f"{format_size(MAX_STACK_SIZE)}: split it, or create large secrets and configs as external ones"
        )


def digests_of(variables: Mapping[str, str]) -> dict[str, str]:
    """Return a short digest of each value. It helps to guess a weak password, so the API never shows it."""
    return {name: sha256(value.encode()).hexdigest()[:_DIGEST_LENGTH] for name, value in variables.items()}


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
