"""Read the files of `--env-file` by Docker's rules."""

import os
from pathlib import Path

import click

from core.errors import InvalidArgument
from pyswarm.client.inputs.files import read_text

_HOW = "write the line like KEY=VALUE"


def read_env_file(path: str) -> list[str]:
    """Return the variables in the file at `path` as `KEY=VALUE`.

    Empty lines and lines that start with `#` are skipped. Quotes and trailing spaces belong to the value. If a line has
    only a name, the value comes from this process's environment. Names that are not set there are skipped. Raises
    click.ClickException with the line's number, but without its text, which may be secret.
    """
    try:
        text = read_text(Path(path))
    except InvalidArgument as error:
        raise click.ClickException(error.message) from None
    variables: list[str] = []
    for number, line in enumerate(text.split("\n"), 1):
        variable = line.lstrip()
        if not variable or variable.startswith("#"):
            continue
        name, separator, _ = variable.partition("=")
        if reason := _name_error(name):
            raise click.ClickException(f"invalid env file ({path}): line {number}: {reason}")
        if separator:
            variables.append(variable)
        elif name in os.environ:
            variables.append(f"{name}={os.environ[name]}")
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
