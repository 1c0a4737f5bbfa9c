"""Runs the system's short-lived programs, such as `ip` and `iptables`, with a timeout."""

import signal
import subprocess
from collections.abc import Sequence

TIMEOUT = 60.0
NEW_SESSION = "setsid"
"""The program of util-linux that runs a command in its own session, with the same process ID. Builds of Python for an
old C library, such as conda's, lack this option of `os.posix_spawn`."""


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
