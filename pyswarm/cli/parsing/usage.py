"""Messages and exit codes, similar to Docker's, for command lines that cannot be parsed."""

from collections.abc import Collection, Mapping
from difflib import get_close_matches

import click

from core.words import pluralize

FLAG_ERROR = 125
"""Docker's exit code for an unknown flag or an invalid value of a flag."""
ERROR = 1

_UNSUPPORTED_SERVICE_FLAGS = frozenset({"credential-spec", "isolation"})
UNSUPPORTED_FLAGS: Mapping[str, frozenset[str]] = {
    "service create": _UNSUPPORTED_SERVICE_FLAGS,
    "service update": _UNSUPPORTED_SERVICE_FLAGS,
    "init": frozenset({"external-ca"}),
    "network create": frozenset({"config-from", "config-only"}),
    "update": frozenset({"external-ca"}),
    "ca": frozenset({"external-ca"}),
    "secret create": frozenset({"driver"}),
}
"""Docker's flags that pyswarm lacks. The keys are the commands' names without `swarm`."""

_OTHER_WORDS = {
    "node drain": "node update --availability drain NODE",
    "service restart": "pyswarm restart SERVICE, or service update --force SERVICE",
    "service stop": "pyswarm stop SERVICE, or service scale SERVICE=0",
    "service start": "pyswarm start SERVICE, or service scale SERVICE=1",
    **dict.fromkeys(("up", "stack up"), "stack deploy"),
    "build": "pyswarm deploy, which builds the images",
    **dict.fromkeys(("down", "stack down"), "stack rm STACK"),
    **dict.fromkeys(("service exec", "stack exec"), "pyswarm exec SERVICE"),
}
"""Commands that users guess, and the commands that do what they want."""
_HARMFUL = frozenset(
    {"rm", "remove", "prune", "forget", "unset", "revoke", "logout", "restore", "recover", "rollback", "cancel", "back"}
    | {"stop", "restart", "leave", "demote", "disable", "disconnect", "finish", "on"}
    | {"down", "poweroff", "powercut", "cut", "freeze", "stall"}
)
"""Commands that stop or delete something. A user who meant another word must not be led to them."""

_SIMILARITY = 0.7
"""Names below this similarity (0 to 1) are not suggested. With a lower value, `restore` is suggested for `create`."""


class TooManyArguments(click.UsageError):
    pass


class UnknownCommand(click.UsageError):
    """`known` are the commands of the group in `ctx`."""

    def __init__(self, name: str, ctx: click.Context, known: Collection[str]) -> None:
        whole = f"{ctx.command_path} {name}"
        meant = _OTHER_WORDS.get(whole.partition(" ")[2]) or _harmless(closest(name, known))
        super().__init__(f"unknown command: {whole}{_did_you_mean(meant)}", ctx)


def explain(error: click.ClickException) -> tuple[str, int]:
    if not isinstance(error, click.UsageError) or error.ctx is None:
        return error.format_message(), ERROR
    path = error.ctx.command_path
    message, status = _reason(error, error.ctx)
    usage = " ".join([path, *error.ctx.command.collect_usage_pieces(error.ctx)])
    return f"{message}\n\nUsage:  {usage}\n\nRun '{path} --help' for more information", status


def _harmless(command: str | None) -> str | None:
    return None if command in _HARMFUL else command


def closest(typed: str, known: Collection[str]) -> str | None:
    return next(iter(get_close_matches(typed, known, n=1, cutoff=_SIMILARITY)), None)


def closest_flag(typed: str, known: Collection[str]) -> str | None:
    """Return the known flag that is most similar to `typed`, if any.

    A missing ending `-add` makes no difference: `--publish` finds `--publish-add`.
    """
    flags = {flag.removesuffix("-add"): flag for flag in known} | {flag: flag for flag in known}
    found = closest(typed, flags)
    return None if found is None else flags[found]


def _reason(error: click.UsageError, ctx: click.Context) -> tuple[str, int]:
    if isinstance(error, click.NoSuchOption):
        return _unknown_flag(error, ctx), FLAG_ERROR
    if isinstance(error, click.BadOptionUsage):
        return f"flag needs an argument: {error.option_name}", FLAG_ERROR
    if isinstance(error, TooManyArguments) or (
        isinstance(error, click.MissingParameter) and isinstance(error.param, click.Argument)
    ):
        return f"pyswarm: '{ctx.command_path}' {_required_arguments(ctx.command)}", ERROR
    if isinstance(error, click.MissingParameter) and error.param is not None:
        return f"{error.param.opts[0]} is required", ERROR
    if isinstance(error, click.BadParameter):
        return error.message, FLAG_ERROR if isinstance(error.param, click.Option) else ERROR
    return f"pyswarm: {error.message}" if isinstance(error, UnknownCommand) else error.message, ERROR


def _unknown_flag(error: click.NoSuchOption, ctx: click.Context) -> str:
    flag = error.option_name
    if unsupported := _unsupported_flag(ctx.command_path.partition(" ")[2], flag):
        return f"{unsupported} is not supported by pyswarm yet"
    if flag in ("-H", "--host"):
        return f"unknown flag: {flag} (write it before the command: pyswarm {flag} unix://PATH ...)"
    message = f"unknown flag: {flag}" if flag.startswith("--") else f"unknown shorthand flag: '{flag[1:]}' in {flag}"
    options = [param for param in ctx.command.get_params(ctx) if isinstance(param, click.Option)]
    names = [name for option in options if not option.hidden for name in option.opts if name.startswith("--")]
    return message + _did_you_mean(closest_flag(flag, names) if flag.startswith("--") else None)


def _unsupported_flag(command: str, flag: str) -> str | None:
    """Return the long form of `flag` if Docker's `command` has the flag, but pyswarm's does not."""
    name = flag.lstrip("-")
    return f"--{name}" if name in UNSUPPORTED_FLAGS.get(command.removeprefix("swarm "), ()) else None


def _did_you_mean(suggestion: str | None) -> str:
    return f" (did you mean {suggestion}?)" if suggestion else ""


def _required_arguments(command: click.Command) -> str:
    """Describe the number of arguments in Docker's words."""
    arguments = [param for param in command.params if isinstance(param, click.Argument)]
    least = sum(argument.required for argument in arguments)
    if not arguments:
        return "accepts no arguments"
    if any(argument.nargs == -1 for argument in arguments):
        return f"requires at least {least} {pluralize(least, 'argument')}"
    if least < len(arguments):
        lower_limit = f"at least {least} and " if least else ""
        return f"requires {lower_limit}at most {len(arguments)} {pluralize(len(arguments), 'argument')}"
    return f"requires {least} {pluralize(least, 'argument')}"
