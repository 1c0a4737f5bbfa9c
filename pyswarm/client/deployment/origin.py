"""Finds out who sends a release, from which machine, and from which Git commit."""

import getpass
import socket
import subprocess
from contextlib import suppress
from pathlib import Path

from pyswarm.client.connection import Json

_COMMIT = "# branch.oid "
_GIT_SECONDS = 10


def sender() -> Json:
    """Return the fields of a release with the user and the machine."""
    found = {"ClientHost": socket.gethostname()}
    with suppress(KeyError, OSError):  # a user in a container may have no name
        found["ClientUser"] = getpass.getuser()
    return found


def commit_in(folder: Path) -> Json:
    """Return the fields of a release with the commit of `folder`, and whether tracked files differ from it.

    Return no fields if the folder is in no repository, or if Git is missing.
    """
    command = ("git", "--no-optional-locks", "status", "--porcelain=v2", "--branch", "--untracked-files=no")
    with suppress(OSError, subprocess.SubprocessError):
        done = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, timeout=_GIT_SECONDS)
        lines = done.stdout.decode(errors="replace").splitlines()
        for commit in (line.removeprefix(_COMMIT) for line in lines if line.startswith(_COMMIT)):
            if commit != "(initial)":
                return {"Commit": commit, "Dirty": not all(line.startswith("#") for line in lines)}
    return {}
