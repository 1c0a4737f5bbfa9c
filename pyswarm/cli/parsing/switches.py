"""Parsers that click lacks: for boolean flags with a value, such as `--detach=false`, and for `key=value` lists."""

import csv
from collections.abc import Collection, Mapping, Sequence

from core.errors import InvalidArgument

_TRUE = ("1", "t", "true")
_FALSE = ("0", "f", "false")


def normalize_switches(
    arguments: Sequence[str],
    switches: Mapping[str, str],
    valued: Collection[str],
    interspersed: bool = True,
) -> list[str]:
    """Rewrite flags for click: `--tty=false` to `--no-tty`, and `-n=5` to `-n 5`.

    `switches` maps each boolean flag to its opposite, or to an empty string if the flag has no opposite. `valued` are
    the flags that take a value. The last occurrence of a flag wins.

    If `interspersed` is false, flags end at the first argument that is not a flag. Raises InvalidArgument for a value
    that is neither true nor false.
    """
    normalized: list[str] = []
    position = 0
    while position < len(arguments):
        argument = arguments[position]
        position += 1
        if argument == "--" or (not interspersed and not _is_flag(argument)):
            return [*normalized, argument, *arguments[position:]]
        name, separator, value = argument.partition("=")
        if name in switches and separator:
            normalized = [before for before in normalized if before != name]
            normalized += filter(None, [name if parse_bool(value, f'for "{name}" flag') else switches[name]])
        elif name in valued and separator and not name.startswith("--"):
            normalized += [name, value]
        elif argument in valued:
            normalized += [argument, *arguments[position : position + 1]]
            position += 1
        else:
            normalized.append(argument)
    return normalized


def parse_bool(text: str, where: str) -> bool:
    """Raises InvalidArgument with `where` in the message."""
    if text.lower() in _TRUE:
        return True
    if text.lower() in _FALSE:
        return False
    raise InvalidArgument(f'invalid argument "{text}" {where}: write true or false')


def _is_flag(argument: str) -> bool:
    return len(argument) > 1 and argument.startswith("-")


def fields(text: str) -> list[tuple[str, str]]:
    """Parse a list such as `type=bind,readonly`. A key without `=` gets an empty value. Raises InvalidArgument."""
    pairs = [item.partition("=")[::2] for item in comma_separated(text)]
    return [(key.strip().lower(), value) for key, value in pairs]


def comma_separated(text: str) -> list[str]:
    """Split `text` at its commas. As in CSV, an item in quotes may contain commas. Raises InvalidArgument."""
    try:
        return next(csv.reader([text], strict=True), [])
    except csv.Error as error:
        raise InvalidArgument(f"invalid fields {text!r}: {error}") from None
