"""Says what to do if the daemon's socket is missing or forbidden."""

import grp
import os
import pwd
import shlex
import sys
from contextlib import suppress

from pyswarm.common.socket_path import DEFAULT_SOCKET, HOST_VARIABLE


def how_to_start(socket_path: str) -> str:
    remote = "To use another machine, add `-H ssh://USER@HOST`, or see `pyswarm context` and `pyswarm login`."
    if sys.platform != "linux":
        return f"The daemon runs only on Linux. {remote}"
    if socket_path == DEFAULT_SOCKET:
        return (
            "To start it, run `systemctl start pyswarm` as root, or `pyswarm daemon` if there is no systemd unit.\n"
            f"{remote}"
        )
    return (
        f"To start it there, run `pyswarm daemon --socket {shlex.quote(socket_path)}` as root. Without --host and "
        f"{HOST_VARIABLE}, `pyswarm` connects to {DEFAULT_SOCKET}."
    )


def how_to_join_group(socket_path: str) -> str:
    with suppress(OSError, KeyError):
        if group := os.stat(socket_path).st_gid:
            command = shlex.join(("usermod", "-aG", grp.getgrgid(group).gr_name, pwd.getpwuid(os.getuid()).pw_name))
            return (
                f"\nMembers have root's rights on all nodes. To become one, run `{command}` as root, and log in again."
            )
    return ""
