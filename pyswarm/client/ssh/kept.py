"""Keeps a login open for some minutes after its command, so that further commands need none.

Each login has a private folder, whose name has a digest of ssh's settings for the host. Besides the control socket,
it has a file that says how the daemon was reached, and a file for each process that has used the login.
"""

import hashlib
import os
import stat
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

from core.ci import is_in_ci
from core.clock import SECOND
from core.errors import InvalidArgument
from core.units import parse_duration
from pyswarm.client.ssh.address import SshAddress
from pyswarm.client.ssh.session import CONTROL, Session, SharedLogin, request, socket_parent

VARIABLE = "PYSWARM_SSH_PERSIST"
_DEFAULT = "5m"
_WORKS, _DIALS = "works", "dials"
# ssh's own ControlPersist would hide the messages of jump hosts, and end a login whose command is idle.
_EXPIRY = """
folder=$1 seconds=$2; shift 2
is_used() { for file in "$folder"/user.*; do kill -0 "${file##*.}" && return; done; false; }
exec 3<&0
{
    read -r _
    test -e "$folder/works" && sleep "$seconds"
    rm -f -- "$folder/works"
    while is_used; do sleep 2; done
    "$@"
    rm -rf -- "$folder"
} <&3 &
"""
"""Begins to count when its input ends, so also if the command that has logged in is killed."""


def seconds_to_keep() -> int:
    """Return how long a login stays open; 0 if it ends with its command. Raises InvalidArgument."""
    default = "0" if is_in_ci(os.environ) else _DEFAULT  # a runner's next job could use the login without the key
    with suppress(InvalidArgument):
        if (duration := parse_duration(os.environ.get(VARIABLE) or default)) >= 0:
            return -(-duration // SECOND)
    raise InvalidArgument(f"invalid {VARIABLE}: give a duration such as 10m, or 0 to log in for each command")


class KeptLogin(SharedLogin):
    """Forwards the new socket `local` over the login in `folder`. Closing the pipe `expiry` starts its expiry."""

    def __init__(self, address: SshAddress, folder: Path, local: str, expiry: int | None = None) -> None:
        self._folder, self._expiry = folder, expiry
        self._user = folder / f"user.{id(self)}.{os.getpid()}"
        self._user.touch()
        if expiry is None:
            (folder / _WORKS).stat()  # the expiry removes this file before it looks for users
        super().__init__(address, folder / CONTROL, local)

    @classmethod
    def find(cls, address: SshAddress, settings: bytes, local: str) -> KeptLogin | None:
        """Return the newest of this user's logins with these settings."""
        found = []
        for marker in Path(socket_parent()).glob(f"{_prefix(settings)}*/{_WORKS}"):
            with suppress(OSError):
                status = marker.parent.lstat()
                if status.st_uid == os.getuid() and status.st_mode == stat.S_IFDIR | 0o700:
                    found.append((marker.stat().st_mtime_ns, marker.parent))
        with suppress(FileNotFoundError):  # it has just expired
            return cls(address, max(found)[1], local) if found else None
        return None

    @classmethod
    def log_in(cls, address: SshAddress, settings: bytes, local: str, may_prompt: bool, timeout: int) -> KeptLogin:
        """Log in like `Session`. The login outlives this process only after a call of `keep`."""
        folder = Path(tempfile.mkdtemp(prefix=_prefix(settings), dir=socket_parent()))
        theirs, ours = os.pipe()
        try:
            subprocess.run(
                [
                    "/bin/sh",
                    "-c",
                    _EXPIRY,
                    "pyswarm",
                    folder,
                    str(seconds_to_keep()),
                    *request(folder / CONTROL, "exit"),
                ],
                stdin=theirs,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                cwd="/",
                start_new_session=True,
            )
            Session(address, folder, may_prompt, timeout, detaches=True).close()
            return cls(address, folder, local, ours)
        except BaseException:
            os.close(ours)
            raise
        finally:
            os.close(theirs)

    @property
    def dials(self) -> bool:
        """Whether the server forbids forwarding."""
        return (self._folder / _DIALS).exists()

    def keep(self, dials: bool) -> None:
        """Offer the login to other commands."""
        if dials:
            (self._folder / _DIALS).touch()
        (self._folder / _WORKS).touch()

    def close(self) -> None:
        super().close()
        self._user.unlink(missing_ok=True)
        if self._expiry is not None:
            os.close(self._expiry)
            self._expiry = None


def _prefix(settings: bytes) -> str:
    return f"pyswarm-{hashlib.sha256(settings).hexdigest()[:10]}"
