"""Read the files of `--env-file` by Docker's rules."""

import os
from collections.abc import Mapping
from pathlib import Path

from core.errors import InvalidArgument, PyswarmError
from pyswarm.client.inputs.files import MAX_PROJECT_FILE, read_text

_HOW = "write the line like KEY=VALUE"


class EnvFileError(PyswarmError):
    """An env file cannot be used. Unlike an InvalidArgument in a flag, it leads to exit code 1, as with Docker."""


def read_env_file(path: str) -> list[str]:
    """Return the variables in the file at `path` as `KEY=VALUE`. Raises EnvFileError."""
    try:
        text = read_text(Path(path), max_size=MAX_PROJECT_FILE)
    except InvalidArgument as error:
        raise EnvFileError(error.message) from None
    return [f"{name}={value}" for name, value in variables_by_line(text, path, os.environ).values()]


def variables_by_line(text: str, path: str, environment: Mapping[str, str]) -> dict[int, tuple[str, str]]:
    """Return the name and the value in each line, by the line's number.

    Empty lines and lines that start with `#` are skipped. Quotes and trailing spaces belong to the value. If a line has
    only a name, the value comes from `environment`. Names that are not set there are skipped. Raises EnvFileError with
    the line's number, but without its text, which may be secret.
    """
    variables = {}
    for number, line in enumerate(text.split("\n"), 1):
        variable = line.lstrip()
        if not variable or variable.startswith("#"):
            continue
        name, separator, value = variable.partition("=")
        if reason := _name_error(name):
            raise EnvFileError(f"invalid env file ({path}): line {number}: {reason}")
        if separator or name in environment:
            variables[number] = (name, value if separator else environment[name])
    return variables


def _name_error(name: str) -> str:
    """Return what is wrong with a variable's name, or an empty string."""
    if not name:
        return f"no variable name: {_HOW}"
    if name.startswith("export "):
        return f"`export` belongs to shell scripts: {_HOW}"
    if " " in name or "\t" in name:
        return f"the variable's name contains whitespaces: {_HOW}, without spaces around ="
    return ""
