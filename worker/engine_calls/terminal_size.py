"""Lets a command wait for its terminal's size, for engines that set the size only after the command's start."""

import json
import re
from collections.abc import Iterable
from contextlib import suppress

SHELL, STTY = "/bin/sh", "/bin/stty"
"""The programs that the container must have."""
_WAIT = f"""(
for pause in 0.01 0.01 0.02 0.04 0.08 0.15 0.2; do
    case $({STTY} size) in "" | "0 0") sleep $pause ;; *) break ;; esac
done 2>/dev/null
)
unset PWD
exec "$@"
"""
"""The `stty` of busybox prints nothing if there is no size. Because of the subshell and `unset`, the script
adds no variable to the command's environment."""
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*(=.*)?", re.ASCII | re.DOTALL)


def has_terminal(body: bytes) -> bool:
    """Return whether the exec request `body` asks for a terminal and for the command's output."""
    with suppress(ValueError, RecursionError):
        match json.loads(body):
            case {"Tty": True, "AttachStdout": True, "Cmd": [str(), *_]}:
                return True
    return False


def wants_size_at_start(body: bytes) -> bool:
    """Return whether the exec request `body` already has the terminal's size, which old engines ignore."""
    return has_terminal(body) and bool(json.loads(body).get("ConsoleSize"))


def wait_for_size(body: bytes, environment: Iterable[str]) -> bytes:
    """Return an exec request whose command first waits until the terminal has a size, for about half a second at most.

    `body` is a request for which `has_terminal` is true. `environment` has the container's variables, like KEY=VALUE.
    Return `body` unchanged if the shell would lose a variable, such as `discovery.type`, or read the
    command as an option.
    """
    options = json.loads(body)
    command, variables = options["Cmd"], [*environment, *(options.get("Env") or ())]
    if command[0].startswith("-") or not all(_VARIABLE.fullmatch(str(variable)) for variable in variables):
        return body
    return json.dumps({**options, "Cmd": [SHELL, "-c", _WAIT, "sh", *command]}).encode()
