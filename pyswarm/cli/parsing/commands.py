"""Click commands with Docker's flag syntax, and command groups that import their subcommands on demand."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from importlib import import_module
from typing import Any

import click
from click.shell_completion import CompletionItem

from core.errors import InvalidArgument, PyswarmError
from pyswarm.cli.parsing.flag_sections import in_sections
from pyswarm.cli.parsing.help_pages import command_name, write_epilog
from pyswarm.cli.parsing.usage import TooManyArguments, UnknownCommand
from pyswarm.client.errors import ApiError, OperationFailed
from pyswarm.client.inputs.fields import parse_bool
lazy from pyswarm.cli.parsing.host import name_cluster
lazy from pyswarm.cli.parsing.outcomes import with_outcome

type FlagValue = Any
"""What click passes for a flag or an argument. Its type depends on the flag's declaration."""
CommandFunction = Callable[..., Any]
Decorator = Callable[[CommandFunction], CommandFunction]
Completions = list[CompletionItem]
Lazy = Mapping[str, tuple[str, str, str]]
"""The keys are names of subcommands. Each value is a module, the command's name in the module, and one line of help."""

_ALIASES = {"list": "ls", "remove": "rm"}
_NAMING_THE_CLUSTER = ("deploy", "rollback", "restart", "stop", "rm", "prune", "restore", "import", "set", "unset")
"""The commands that deploy, delete or replace something."""


class Command(click.Command):
    """A command whose flags are parsed as Docker parses them. Surplus arguments raise TooManyArguments."""

    def __init__(self, *args: Any, **attributes: Any) -> None:
        super().__init__(*args, **attributes)
        if not any(isinstance(param, click.Option) for param in self.params):
            self.options_metavar = None

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        options = [param for param in self.params if isinstance(param, click.Option)]
        switches = {
            name: next(iter(option.secondary_opts), "") for option in options if option.is_flag for name in option.opts
        }
        valued = {name for option in options if not option.is_flag for name in option.opts}
        ctx.allow_extra_args = True
        try:
            settled = normalize_switches(args, switches, valued, ctx.allow_interspersed_args)
        except InvalidArgument as error:
            raise click.BadParameter(error.message, ctx, options[0]) from None
        with _name_command_in_errors(ctx):
            rest = super().parse_args(ctx, settled)
        if ctx.args and not ctx.resilient_parsing:
            raise TooManyArguments("", ctx)
        return rest

    def invoke(self, ctx: click.Context) -> Any:
        if self.name in _NAMING_THE_CLUSTER:
            name_cluster(ctx)
        try:
            return super().invoke(ctx)
        except (PyswarmError, click.ClickException) as error:
            if message := with_outcome(error, ctx):
                raise OperationFailed(message) from None
            raise

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        flags = [param for param in self.get_params(ctx) if isinstance(param, click.Option)]
        for heading, options in in_sections(command_name(ctx), flags).items():
            if rows := [row for option in options if (row := option.get_help_record(ctx))]:
                with formatter.section(heading):
                    formatter.write_dl(rows)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the filter keys and examples of this command at the end of its help."""
        write_epilog(ctx, formatter)


class Group(click.Group):
    """A group that imports only the subcommand that is used. Without a subcommand, the group prints its help."""

    def __init__(self, name: str, commands: Lazy, **attributes: Any) -> None:
        super().__init__(name, **attributes)
        self._lazy = commands

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if not args and not ctx.resilient_parsing:
            click.echo(ctx.get_help())
            ctx.exit()
        with _name_command_in_errors(ctx):
            return super().parse_args(ctx, args)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(self._lazy)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name = cmd_name if cmd_name in self._lazy else _ALIASES.get(cmd_name, cmd_name)
        if name not in self._lazy:
            return None
        module, attribute, _ = self._lazy[name]
        command: click.Command = getattr(import_module(module), attribute)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        command = self.get_command(ctx, args[0])
        if command is None and not ctx.resilient_parsing:
            if args[0].startswith("-"):
                raise click.NoSuchOption(args[0], ctx=ctx)
            raise UnknownCommand(args[0], ctx, self._lazy)
        return args[0] if command else None, command, args[1:]

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl([(name, text) for name, (_, _, text) in self._lazy.items()])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        commands = [CompletionItem(name, help=text) for name, (_, _, text) in self._lazy.items()]
        options = click.Command.shell_complete(self, ctx, incomplete)
        return [item for item in commands if item.value.startswith(incomplete)] + options


@contextmanager
def _name_command_in_errors(ctx: click.Context) -> Iterator[None]:
    """Add `ctx` to each BadOptionUsage error, so that its message names the command."""
    try:
        yield
    except click.BadOptionUsage as error:
        error.ctx = ctx
        raise


def command(name: str, help: str, **attributes: Any) -> Callable[[CommandFunction], Command]:
    """Return a decorator that turns a function into the Command `name`."""
    return click.command(name, cls=Command, help=help, **attributes)


def for_each(things: Sequence[str], act: Callable[[str], None]) -> list[str]:
    """Call `act` for each of `things`, even after errors. Return the messages of the errors."""
    errors: list[str] = []
    for thing in things:
        try:
            act(thing)
        except (ApiError, OperationFailed, click.ClickException) as error:
            errors.append(error.message)
    return errors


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


def _is_flag(argument: str) -> bool:
    return len(argument) > 1 and argument.startswith("-")
