"""Types of flags with their parsers, and flags that many commands share."""

import os
import shlex
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime
from typing import Any, NoReturn

import click
from click.shell_completion import CompletionItem

from core.clock import SECOND
from core.errors import InvalidArgument
from core.units import parse_cpus, parse_duration, parse_size
from pyswarm.cli.parsing.commands import CommandFunction
from pyswarm.client.inputs.env_file import read_env_file
from pyswarm.client.inputs.fields import comma_separated, parse_bool
from pyswarm.client.inputs.mounts import parse_mount
from pyswarm.client.inputs.ports import parse_publish
lazy from pyswarm.cli.parsing.completion import BY_TYPE

_MAX_COUNT = 2**64 - 1
_CONFIDENTIAL = ("command", "env", "label", "mount", "network")
"""The types of flags whose values may have a password, so that no error repeats them."""


def refuse(reason: str, value: str, param: click.Parameter | None, ctx: click.Context | None) -> NoReturn:
    """Raise click.BadParameter with Docker's message."""
    if not isinstance(param, click.Option):
        raise click.BadParameter(reason, ctx, param)
    names = ", ".join(sorted(param.opts, key=len))
    argument = "argument" if param.type.name in _CONFIDENTIAL else f'argument "{value}"'
    raise click.BadParameter(f'invalid {argument} for "{names}" flag: {reason}', ctx, param)


class Parsed[T](click.ParamType[T]):
    """A flag's type, defined by a parser that raises InvalidArgument."""

    def __init__(self, name: str, parse: Callable[[str], T]) -> None:
        self.name = name
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if not isinstance(value, str):
            return value
        try:
            return self._parse(value)
        except InvalidArgument as error:
            refuse(error.message, value, param, ctx)

    def shell_complete(self, ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        # Imported here because it loads HTTP modules.
        complete = BY_TYPE.get(self.name)
        return complete(ctx, param, incomplete) if complete is not None else []


class IntRange(click.IntRange):
    """A number with limits. The error of a wrong number names the flag."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            return super().convert(value, param, ctx)
        except click.BadParameter:
            refuse(f"write a number from {self.min} to {self.max}", value, param, ctx)


class Switch(click.Option):
    """A boolean flag with three values: on, off, and None if it is not given.

    `normalize_switches` rewrites `--NAME=false` to `--no-NAME`.
    """

    def __init__(self, declarations: Sequence[str], **attributes: Any) -> None:
        *short, name = declarations
        off = f"--no-{name.removeprefix('--')}"
        super().__init__([*short, f"{name}/{off}"], default=None, **attributes)

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        record = super().get_help_record(ctx)
        return record and (", ".join(sorted(self.opts, key=len)), record[1])


class Choice(click.Choice[str]):
    """Accepts only the given words. As with Docker, other words lead to exit code 1, not 125."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if value in self.choices:
            return value
        reason = f"{value}: write {' or '.join(map(str, self.choices))}"
        if isinstance(param, click.Option):
            raise click.ClickException(f"unknown {param.opts[0].removeprefix('--')} {reason}")
        raise click.BadParameter(f"unknown {param.name if param is not None else 'value'} {reason}", ctx, param)


def parse_ratio(text: str) -> float:
    try:
        ratio = float(text)
    except ValueError:
        ratio = -1
    if not 0 <= ratio <= 1:
        raise InvalidArgument(f"invalid ratio {text!r}: write a number from 0 to 1, like 0.25")
    return ratio


def parse_count(text: str) -> int:
    if not (text.isascii() and text.isdigit()) or int(text) > _MAX_COUNT:
        raise InvalidArgument(f"invalid number {text!r}: write it like 3")
    return int(text)


def parse_number(text: str) -> int:
    return -parse_count(text[1:]) if text.startswith("-") else parse_count(text)


def parse_positive_duration(text: str) -> int:
    """Return nanoseconds."""
    duration = parse_duration(text)
    if duration < 0:
        raise InvalidArgument("duration cannot be negative")
    return duration


def not_zero(parse: Callable[[str], int]) -> Callable[[str], int]:
    """Return a parser that also refuses 0, for settings whose 0 the API reads as the default value."""

    def parse_not_zero(text: str) -> int:
        if not (value := parse(text)):
            raise InvalidArgument("it must be more than 0")
        return value

    return parse_not_zero


def parse_swap(text: str) -> int:
    """Return bytes, or -1 for no limit."""
    return -1 if text.strip() == "-1" else parse_size(text)


def parse_command(text: str) -> list[str]:
    """Split a command line into words as a shell does."""
    try:
        return shlex.split(text)
    except ValueError as error:
        raise InvalidArgument(f"invalid command: {str(error).lower()}; close every quote") from None


def parse_label(text: str) -> str:
    """Check the key of `KEY=VALUE` or `KEY`."""
    name = text.partition("=")[0].lstrip()
    if not name:
        raise InvalidArgument("invalid label: empty name; write it like key=value")
    if name.split() != [name]:
        raise InvalidArgument("invalid label: the name contains whitespaces; write it like key=value")
    return text


def parse_env(text: str) -> str:
    """Return `KEY=VALUE`. `KEY` alone gets its value from this process's environment, if it is set there."""
    name, separator, _ = text.partition("=")
    if not name:
        raise InvalidArgument("invalid environment variable: write it like KEY=VALUE")
    return text if separator or name not in os.environ else f"{name}={os.environ[name]}"


def parse_filter(text: str) -> tuple[str, str]:
    name, separator, value = text.partition("=")
    if not separator:
        raise InvalidArgument("bad format of filter (expected name=value)")
    return name.strip().lower(), value.strip()


def parse_boolean_flag(text: str) -> bool:
    return parse_bool(text, "for a boolean flag")


DURATION = Parsed("duration", parse_duration)
POSITIVE_DURATION = Parsed("duration", parse_positive_duration)
PERIOD = Parsed("duration", not_zero(parse_duration))
SIZE = Parsed("bytes", parse_size)
SWAP = Parsed("bytes", parse_swap)
CPUS = Parsed("decimal", parse_cpus)
COUNT = Parsed("uint", parse_count)
POSITIVE_COUNT = Parsed("uint", not_zero(parse_count))
RATIO = Parsed("ratio", parse_ratio)
NUMBER = Parsed("int", parse_number)
COMMAND = Parsed("command", parse_command)
LABEL = Parsed("label", parse_label)
ENV = Parsed("env", parse_env)
ENV_FILE = Parsed("file", read_env_file)
LIST = Parsed("list", comma_separated)
FILTER = Parsed("filter", parse_filter)
BOOLEAN = Parsed("true|false", parse_boolean_flag)
PUBLISH = Parsed("port", parse_publish)
MOUNT = Parsed("mount", parse_mount)
SECRET_NAME = Parsed("secret", str)
CONFIG_NAME = Parsed("config", str)
NETWORK_NAME = Parsed("network", str)

format_option = click.option("--format", "template", default="", help="'table', 'json', 'raw' or a Go template.")
inspect_format_option = click.option("-f", "--format", "template", default="", help="'json' or a Go template.")
pretty_option = click.option("--pretty", is_flag=True, help="Print the information in a human friendly format.")
quiet_option = click.option("-q", "--quiet", is_flag=True, help="Only display ids.")
no_trunc_option = click.option("--no-trunc", is_flag=True, help="Do not truncate output.")
no_resolve_option = click.option("--no-resolve", is_flag=True, help="Do not map ids to names.")
filter_option = click.option(
    "-f", "--filter", "filters", type=FILTER, multiple=True, help="Filter the output, by KEY=VALUE; repeatable."
)


def listing_flags[F: CommandFunction](command: F) -> F:
    return filter_option(format_option(quiet_option(command)))


def parse_moment(flag: str, text: str, now: float) -> str:
    """Return seconds since 1970, the format of the API.

    `text` is a date and time, a duration before `now`, or a number of seconds since 1970. A time without a zone is in
    local time. Raises click.ClickException.
    """
    if not text or text.replace(".", "", 1).isdigit():
        return text
    try:
        return f"{max(now - parse_duration(text) / SECOND, 0):.9f}"
    except InvalidArgument:
        pass
    try:
        moment = datetime.fromisoformat(text).astimezone(UTC)
    except ValueError:
        raise click.ClickException(
            f'invalid value for "{flag}": {text!r}: write it like 2013-01-02T13:23:37Z or 42m'
        ) from None
    return f"{max(moment.timestamp(), 0):.9f}"


def filters_of(pairs: Iterable[tuple[str, str]]) -> dict[str, dict[str, bool]]:
    """Return filters in the API's format, for example `{"name": {"web": True}}`."""
    filters: dict[str, dict[str, bool]] = {}
    for name, value in pairs:
        filters.setdefault(name, {})[value] = True
    return filters


def mapping(pairs: Sequence[str]) -> dict[str, str]:
    """Return `key=value` texts as a dict. A `key` without `=` gets an empty value."""
    return {key: value for key, _, value in (pair.partition("=") for pair in pairs)}
