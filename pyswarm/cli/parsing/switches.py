"""Rewrites Boolean flags with a value, such as `--detach=false`, which click cannot parse."""

from collections.abc import Collection, Mapping, Sequence

from pyswarm.client.inputs.fields import parse_bool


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
