"""Runs commands as root on a host."""

import json
import shlex
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from core.errors import FailedPrecondition
from pyswarm.client.errors import OperationFailed
from pyswarm.client.ssh.address import SshAddress
from pyswarm.client.ssh.session import SSH_FAILED, Session, private_folder
from pyswarm.common import api

AskPassword = Callable[[str], str | None]
"""Gets a prompt, and returns the user's input, or None if it cannot ask."""
_SHOWN_LINES = 15
_SUDO_REFUSES = 1
_NOT_FOUND = 127


class RootShell:
    """Uses sudo if the login's user is not root. Raises FailedPrecondition if that is not possible."""

    def __init__(self, session: Session, ask_password: AskPassword) -> None:
        self.address = session.address
        self._session = session
        self._sudo: tuple[str, ...] = ()
        self._password_line = b""
        output = self.output("sh", "-c", 'echo; id -u; id -un; echo "$SSH_CONNECTION"')
        user_id, self.user, connection = output.splitlines()[-3:]
        self.server_address = "".join(connection.split()[2:3])
        """The host's own IP address at which ssh has reached it."""
        self.client_address = "".join(connection.split()[:1])
        """The IP address from which the host sees the connection."""
        self.is_root = user_id == "0"
        if not self.is_root:
            self._use_sudo(ask_password)

    def run(self, *command: str, input: bytes = b"") -> subprocess.CompletedProcess[str]:
        """Run `command`, which may fail. Raises OperationFailed if the connection is lost."""
        line = self._session.command(shlex.join((*self._sudo, *command)))
        done = subprocess.run(line, input=self._password_line + input, capture_output=True)
        if done.returncode == SSH_FAILED:
            raise OperationFailed(f"{self.address.host}: the SSH connection was lost: run this command again")
        texts = (data.decode(errors="replace") for data in (done.stdout, done.stderr))
        return subprocess.CompletedProcess(command, done.returncode, *texts)

    def output(self, *command: str, input: bytes = b"") -> str:
        """Run `command`, and return its output. Raises OperationFailed with the end of its errors if it fails."""
        done = self.run(*command, input=input)
        if done.returncode:
            lines = (done.stderr.strip() or done.stdout.strip()).splitlines()[-_SHOWN_LINES:]
            reason = "\n".join(lines) or f"a command has failed with exit code {done.returncode}"
            raise OperationFailed(f"{self.address.host}: {reason}")
        return done.stdout

    def pyswarm(self, *arguments: str) -> tuple[str, ...]:
        """Return a command for the host's own daemon, whichever context root uses there."""
        return ("pyswarm", "--host", f"unix://{self.address.socket}", *arguments)

    def objects(self, *arguments: str) -> list[str]:
        """Return the JSON objects that a command of pyswarm prints, one in each line; none if it fails."""
        return json_lines(self.run(*self.pyswarm(*arguments, "--format", "json")).stdout)

    def swarm(self) -> api.SwarmInfo | None:
        """Return the membership as in GET /info, or None if the daemon does not respond."""
        found: list[api.Info] = list(map(json.loads, self.objects("info")))
        return found[0]["Swarm"] if found else None

    def _use_sudo(self, ask_password: AskPassword) -> None:
        self._sudo = ("sudo", "-n", "--")
        done = self.run("true")
        if done.returncode == _SUDO_REFUSES:  # its message is in the host's language
            password = ask_password(f"Password for sudo of {self.user} on {self.address.host}")
            if password is not None:
                # With -k, sudo always reads the password's line, so that the command never gets it.
                self._sudo, self._password_line = ("sudo", "-S", "-k", "-p", "", "--"), f"{password}\n".encode()
                done = self.run("true")
        if done.returncode:
            reason = "sudo is not installed" if done.returncode == _NOT_FOUND else done.stderr.strip()
            raise FailedPrecondition(
                f"{self.address.host}: {self.user} cannot become root: {reason}\n"
                "Log in as root, or as a user with sudo. If sudo needs a password, run this command in a terminal."
            )


def json_lines(output: str) -> list[str]:
    """Return the JSON objects in the lines of `output`. A user's shell may print other lines at its start."""
    return [line for line in output.splitlines() if line.startswith('{"')]


@contextmanager
def root_shell(address: SshAddress, ask_password: AskPassword) -> Iterator[RootShell]:
    """Log in once, and stay logged in until the block ends."""
    with private_folder() as folder, closing(Session(address, Path(folder))) as session:
        yield RootShell(session, ask_password)
