"""The flags of `service create` and `service update` for the options of `docker run` (core.settings.run_options)."""

import re
import shlex
from collections.abc import Iterator, Sequence
from functools import partial

import click

from core.errors import InvalidArgument
from core.settings.run_options import OPTIONS, Kind, Option
from core.units import format_size, parse_size
from pyswarm.cli.parsing.commands import CommandFunction, FlagValue
from pyswarm.cli.parsing.options import Parsed, Switch, parse_command, parse_count
from pyswarm.client.inputs.security_options import parse_security_option
from pyswarm.common import api
from pyswarm.common.rights import short_value

_VALUE_NAMES = {Kind.NUMBER: "uint", Kind.SIZE: "bytes", Kind.HOOKS: "command"}
_SINGLE = [option for option in OPTIONS if option.kind not in (Kind.TEXTS, Kind.HOOKS)]
REPEATABLE = [option for option in OPTIONS if option not in _SINGLE]
"""The options that are lists. `lists` makes their flags."""


def single_flags[F: CommandFunction](command: F) -> F:
    """Add the flags of the options that are no lists to a command."""
    for option in reversed(_SINGLE):
        settings: dict[str, FlagValue] = {"cls": Switch} if option.kind is Kind.FLAG else {"type": type_of(option)}
        command = click.option(f"--{option.flag}", help=help_of(option), **settings)(command)
    return command


def apply_single(container: api.ContainerSpec, given: dict[str, FlagValue]) -> None:
    """Write the given flags of `single_flags` into a container's spec. 0 and an empty text remove an option."""
    for option in _SINGLE:
        if (value := given[option.flag.replace("-", "_")]) is not None:
            container.setdefault("RunOptions", {})[option.field] = value


def help_of(option: Option) -> str:
    return f"{option.help}, like {option.example}." if option.example else f"{option.help}."


def type_of(option: Option) -> Parsed[str | int | api.Hook]:
    return Parsed(_VALUE_NAMES.get(option.kind, "text"), partial(_parse, option))


def key_of(option: Option, item: str | api.Hook) -> str:
    """Return the text by which a new item of a list replaces `item`."""
    return option.key_of(item) if isinstance(item, str) else shlex.join(item["Command"])


def unless_named(item: str | api.Hook, remove: Sequence[str]) -> str | api.Hook | None:
    """Return `item`, or None if a value of an -rm flag is the item or its part before a `:` or `=`."""
    if not isinstance(item, str):
        return None if item["Command"] in map(parse_command, remove) else item
    return None if any(re.match(f"{re.escape(text)}($|[:=])", item) for text in remove) else item


def pretty_lines(options: api.RunOptions | None) -> Iterator[str]:
    """Yield the lines of `service inspect --pretty`."""
    if options:
        yield "RunOptions:"
    for option in OPTIONS:
        value = (options or {}).get(option.field)
        for item in value if isinstance(value, list) else filter(None, [value]):
            size = item if option.kind is Kind.SIZE and isinstance(item, int) else 0
            yield f" {option.field}: {format_size(size) if size > 0 else short_value(item)}"


def _parse(option: Option, text: str) -> str | int | api.Hook:
    if option.kind is Kind.HOOKS:
        if not (words := parse_command(text)):
            raise InvalidArgument("a hook needs a command")
        return {"Command": words}
    value: str | int = text
    if option.kind is Kind.NUMBER:
        value = parse_count(text)
    elif option.kind is Kind.SIZE:
        value = -1 if text == "-1" else parse_size(text)
    elif option.name == "security_opt":
        value = parse_security_option(text)
    if value or option.kind is Kind.TEXTS:
        option.check(value)
    return value
