"""Runs the system's short-lived programs, such as `ip`, with a timeout, and pyswarm's own modules as programs."""

import signal
import subprocess
import sys
from collections.abc import Sequence

TIMEOUT = 60.0
NEW_SESSION = "setsid"
"""The program of util-linux that runs a command in its own session, with the same process ID. Builds of Python for an
old C library, such as conda's, lack this option of `os.posix_spawn`."""


def module_command(module: str) -> list[str]:
    """Return the command line that runs a module of this installation, like `python -m MODULE`."""
    # -P: do not import modules from the working directory.
    return [sys.executable, "-P", "-m", "pyswarm_orchestrator.run", module]


def run_program(command: Sequence[str], stdin: str = "", timeout: float = TIMEOUT) -> subprocess.CompletedProcess[str]:
    """Run the command, and return its exit status and output. Blocks. Raises OSError if it cannot be started.

    After `timeout` seconds the program is killed. It then counts as failed, with the reason as its standard error.
    """
    try:
        # In its own session, the program and a daemon that it forks get no signals that are meant for this process.
        return subprocess.run(
            command,
            input=stdin,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout,
            cwd="/",
            start_new_session=True,
        )
    except subprocess.TimeoutExpired:
        reason = f"{command[0]} did not end within {timeout:g} s"
        return subprocess.CompletedProcess(command, -signal.SIGKILL, "", reason)
