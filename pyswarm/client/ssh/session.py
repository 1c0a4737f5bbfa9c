"""One SSH login, over which commands run and sockets are forwarded."""

import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from core.errors import FailedPrecondition
from core.text import printable
from pyswarm.client.errors import CannotConnect
from pyswarm.client.ssh.address import SshAddress
from pyswarm.client.ssh.failures import login_failure

CONNECT_TIMEOUT = 20
"""In seconds."""
SSH_FAILED = 255
"""The exit code of `ssh` for its own errors."""
CONTROL = "control"
"""The name of a login's control socket."""
_POLL = 0.005
_QUIET = 3.0
"""Seconds after which a login shows ssh's messages, because they may ask the user to touch a key or to open a page."""
_MAX_TEMPORARY_PATH = 50
"""A socket's path has at most 104 bytes on macOS, and ssh appends 17 to the path of its control socket."""
_OPTIONS = (
    *("ControlMaster=yes", "ControlPersist=no", "RemoteCommand=none", "ClearAllForwardings=yes"),
    *("StreamLocalBindUnlink=yes", "ServerAliveInterval=10", "ServerAliveCountMax=3"),
)
# `supervise` ends ssh when its input ends, so also if this process is killed. In that case it reads no line, and
# removes the folder too. Before the login, it also ends ssh's proxies, which may wait at a prompt of their own.
# ssh ignores Ctrl-C, because a command may still call the daemon after it.
_SUPERVISED = """
trap '' INT QUIT
folder=$1; shift
kill_tree() { set -- "$1" $(pgrep -P "$1"); kill "$1"; shift; for child; do kill_tree "$child"; done; }
supervise() {
    trap '' HUP TERM
    read -r _; is_killed=$?
    if test -S "$folder/control"; then kill $$; else kill_tree $$; fi
    test $is_killed = 0 || rm -rf -- "$folder"
}
exec 3<&0
supervise <&3 2>/dev/null &
exec "$@" </dev/null >/dev/null 3<&-
"""
_AT_THE_END = '''trap '' INT QUIT HUP TERM; read -r _ || rm -rf -- "$1"; shift; exec "$@"'''
"""Runs a command when its input ends. Like `supervise`, it removes the folder if this process is killed."""


def socket_parent() -> str:
    """Return the temporary folder in which ssh can have sockets."""
    parent = tempfile.gettempdir()
    is_usable = len(os.fsencode(parent)) <= _MAX_TEMPORARY_PATH and not set(parent) & set(":%$\\[")
    return parent if is_usable else "/tmp"  # noqa: S108


def private_folder() -> tempfile.TemporaryDirectory[str]:
    """Return a new folder for sockets that only this user can enter."""
    return tempfile.TemporaryDirectory(prefix="pyswarm-", dir=socket_parent())


class Session:
    """Logs in to `address`, and keeps its files in `folder`, which comes from `private_folder`.

    With `may_prompt`, ssh may ask on the terminal for a password, or whether to accept a host key. With `detaches`, ssh
    continues in the background after the login, and `close` does not end it. Raises CannotConnect if the login fails,
    and FailedPrecondition if ssh is not installed.
    """

    def __init__(
        self,
        address: SshAddress,
        folder: Path,
        may_prompt: bool = True,
        timeout: int = CONNECT_TIMEOUT,
        detaches: bool = False,
    ) -> None:
        if shutil.which("ssh") is None:
            raise FailedPrecondition(f"cannot reach {address}: the command `ssh` is missing; install OpenSSH's client")
        self.address = address
        self._control = folder / CONTROL
        self._log = folder / "log"
        self._control.unlink(missing_ok=True)
        options = [*_OPTIONS, f"ConnectTimeout={timeout}", *(() if may_prompt else ("BatchMode=yes",))]
        command = [
            *(
                "ssh",
                "-fN" if detaches else "-N",
                "-a",
                "-x",
                "-S",
                str(self._control),
                *(f"-o{option}" for option in options),
            ),
            *_destination(address),
        ]
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(
                ["/bin/sh", "-c", _SUPERVISED, "pyswarm", folder, *command],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
            )
        try:
            self._wait_for_login(may_prompt)
            if detaches:
                self._process.wait()
        except BaseException:
            self.close()
            raise

    @property
    def is_open(self) -> bool:
        return self._process.poll() is None

    def command(self, remote: str) -> list[str]:
        """Return the command line that runs the shell command `remote` on the host."""
        return _command(self._control, self.address, remote)

    def forward(self, local: str) -> None:
        """Forward the connections to the new socket `local` to the address's socket, if the server allows it."""
        _succeeds(request(self._control, "forward", "-L", f"{local}:{self.address.socket}"))

    def close(self) -> None:
        """End the login, and wait until ssh has ended."""
        with suppress(ValueError):  # it is closed already
            self._process.communicate(b"\n")

    def _wait_for_login(self, shows_messages: bool) -> None:
        start, shown = time.monotonic(), 0
        while not self._control.exists():
            is_open, output = self.is_open, self._log.read_text(errors="replace")
            if not (is_open or self._control.exists()):
                raise CannotConnect(login_failure(self.address, output.strip()))
            if shows_messages and time.monotonic() > start + _QUIET and len(output) > shown:
                sys.stderr.write(printable(output[shown:]))
                shown = len(output)
            time.sleep(_POLL)


class SharedLogin:
    """Forwards the new socket `local` over a login that another process keeps open at the socket `control`."""

    def __init__(self, address: SshAddress, control: Path, local: str) -> None:
        self.address = address
        self._control = control
        forwarding = ("-L", f"{local}:{address.socket}")
        self._canceller = subprocess.Popen(
            ["/bin/sh", "-c", _AT_THE_END, "pyswarm", Path(local).parent, *request(control, "cancel", *forwarding)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        Path(local).unlink(missing_ok=True)
        _succeeds(request(control, "forward", *forwarding))

    @property
    def is_open(self) -> bool:
        with socket.socket(socket.AF_UNIX) as probe, suppress(OSError):
            probe.connect(str(self._control))
            return True
        return False

    def command(self, remote: str) -> list[str]:
        return _command(self._control, self.address, remote)

    def close(self) -> None:
        """End the forwarding. The login stays open."""
        self._canceller.communicate(b"\n")


def settings_of(address: SshAddress) -> bytes:
    """Return all settings that the user's configuration gives ssh for `address`."""
    with suppress(FileNotFoundError):  # `Session` reports that ssh is missing
        return subprocess.run(
            ["ssh", "-G", *_destination(address)], stdin=subprocess.DEVNULL, capture_output=True
        ).stdout
    return b""


def users_control_socket(settings: bytes) -> Path | None:
    """Return the socket that the settings name as ControlPath, if it exists."""
    found = re.search(rb"(?m)^controlpath (.+)", settings)
    return Path(os.fsdecode(found[1])) if found and os.path.exists(found[1]) else None


def _command(control: Path, address: SshAddress, remote: str) -> list[str]:
    return [*_client(control), "-T", "--", address.host, remote]


def _destination(address: SshAddress) -> list[str]:
    user, port = ("-l", address.user) if address.user else (), ("-p", str(address.port)) if address.port else ()
    return [*user, *port, "--", address.host]


def _client(control: Path) -> list[str]:
    # Without the ProxyCommand, ssh would log in again if it cannot use the control socket.
    return ["ssh", "-F", os.devnull, "-S", str(control).replace("%", "%%"), "-oProxyCommand=false"]


def request(control: Path, *words: str) -> list[str]:
    """Return the command line that sends a request to the login at `control`. ssh needs a host, but ignores it."""
    return [*_client(control), "-O", *words, "host"]


def _succeeds(command: list[str]) -> bool:
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True).returncode == 0
