"""Forwards a socket through an SSH server that forbids forwarding: one remote command serves each connection."""

import shlex
import socket
import subprocess
import threading
from contextlib import suppress
from pathlib import Path

from pyswarm.client.errors import CannotConnect
from pyswarm.client.ssh.failures import no_response
from pyswarm.client.ssh.session import Session, SharedLogin

_NOT_FOUND = 127
"""The exit code of a shell for an unknown command."""


class Dialer:
    """Listens on `path`, and runs `pyswarm system dial-stdio` for each connection.

    Raises CannotConnect if this command does not reach the daemon within `timeout` seconds.
    """

    def __init__(self, session: Session | SharedLogin, path: str, timeout: float) -> None:
        dial = ("pyswarm", "--host", f"unix://{session.address.socket}", "system", "dial-stdio")
        self._command = session.command(shlex.join(dial))
        self._path = path
        self.is_at_limit = False
        """Whether the server has refused the last connection, because too many are open (MaxSessions)."""
        try:
            problem = self._problem(timeout)
        except subprocess.TimeoutExpired:
            raise no_response(session.address, timeout) from None
        if problem:
            raise CannotConnect(f"cannot use the daemon on {session.address.login}: {problem}")
        Path(path).unlink(missing_ok=True)
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(path)
        self._listener.listen()
        self._is_closed = False
        self._thread = threading.Thread(target=self._accept, daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop listening. Open connections end with the session."""
        self._is_closed = True
        with socket.socket(socket.AF_UNIX) as wakeup, suppress(OSError):  # closing does not interrupt `accept`
            wakeup.connect(self._path)
            self._thread.join()
        self._listener.close()

    def _problem(self, timeout: float) -> str:
        """Run the command without input, and return why it fails, if it does."""
        done = subprocess.run(self._command, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout)
        output = (done.stderr or done.stdout).decode(errors="replace").strip()
        if done.returncode == _NOT_FOUND:
            return "pyswarm is not installed there. To create a cluster on the host, use `pyswarm init --ssh`."
        if done.returncode and "dial-stdio" in output:
            return (
                "its socket cannot be forwarded. Check that the daemon runs, that this user may open the socket, and "
                "that sshd allows forwarding, which this version of the host's pyswarm needs."
            )
        if done.returncode:
            return output or f"`pyswarm system dial-stdio` has ended with exit code {done.returncode}"
        if done.stdout:
            return "the user's shell prints text at its start. Remove that from files such as ~/.bashrc."
        return ""

    def _accept(self) -> None:
        while True:
            connection, _ = self._listener.accept()
            if self._is_closed:
                connection.close()
                return
            threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        with connection:
            ends = connection.fileno()
            done = subprocess.run(
                self._command, stdin=ends, stdout=ends, stderr=subprocess.PIPE, start_new_session=True
            )
            self.is_at_limit = b"Session open refused" in done.stderr
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
