"""Run the system's tools, and include their output in errors."""

import subprocess
from collections.abc import Sequence

from core.errors import PyswarmError


class LabError(PyswarmError):
    """A simulated host could not be created, found or changed."""


def run(*command: str, check: bool = True) -> str:
    """Run `command` and return what it prints. Raises LabError if `command` fails and `check` is true."""
    try:
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    except FileNotFoundError:
        raise LabError(
            f"{command[0]} is not installed; on Debian: apt-get install iproute2 util-linux e2fsprogs"
        ) from None
    if check and done.returncode:
        raise LabError(f"{shown(command)} failed ({done.returncode}): {done.stdout.strip()[-800:]}")
    return done.stdout


def shown(command: Sequence[str]) -> str:
    return " ".join(command[:6]) + (" ..." if len(command) > 6 else "")
