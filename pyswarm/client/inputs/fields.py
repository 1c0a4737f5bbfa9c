"""Parses Booleans and `key=value` lists by Docker's rules."""

import csv

from core.errors import InvalidArgument

_TRUE = ("1", "t", "true")
_FALSE = ("0", "f", "false")


def parse_bool(text: str, where: str) -> bool:
    """Raises InvalidArgument with `where` in the message."""
    if text.lower() in _TRUE:
        return True
    if text.lower() in _FALSE:
        return False
    raise InvalidArgument(f'invalid argument "{text}" {where}: write true or false')


def fields(text: str) -> list[tuple[str, str]]:
    """Parse a list such as `type=bind,readonly`. A key without `=` gets an empty value. Raises InvalidArgument."""
    pairs = [item.partition("=")[::2] for item in comma_separated(text)]
    return [(key.strip().lower(), value) for key, value in pairs]


def comma_separated(text: str) -> list[str]:
    """Split `text` at its commas. As in CSV, an item in quotes may contain commas. Raises InvalidArgument."""
    try:
        return next(csv.reader([text], strict=True), [])
    except csv.Error as error:
        raise InvalidArgument(f"invalid fields: {error}") from None
