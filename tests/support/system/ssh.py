"""Real SSH servers, and a user's laptop that reaches only them. Needs root.

    laptop = Laptop(tmp_path)
    with laptop.sshd(cluster.host("m1")) as m1:
        laptop.pyswarm("-H", m1.url, "stack", "deploy", "-c", "compose.yml", "shop", cwd=project)

Keys, known hosts, contexts and passwords exist only in the laptop's folder and in each server's mount namespace.
"""

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import psutil

from pyswarm.daemon.config import TIMEOUT_FACTOR
from pyswarm.tools.dev import Host
from tests.support.commands.docker_cli import Result
from tests.support.lab.cluster import PYSWARM, accepts, end
from tests.support.waiting import wait_for

MEMBER, GROUP, OTHER_USER = "games", "games", "nobody"
"""Every Debian system has these names, so a daemon knows them too. MEMBER belongs to GROUP."""
PASSWORD = "correct horse"
_HASH = "$6$pyswarm$Og8O8IkxmDb7jAvrAK1.BnRD7evd2QK.fRNvouqgQKr9spJcB0jO0pmaDHbElx5wfEPQ.lWLARa5VU7ra3MRt1"
_USERS = {"root": (0, 0), MEMBER: (5, 60), OTHER_USER: (65534, 65534), "sshd": (999, 65534)}
_SERVER_SETTINGS = (
    *("AuthorizedKeysFile /run/sshd/authorized_keys", "StrictModes no", "PermitRootLogin yes", "PidFile none"),
    "KexAlgorithms curve25519-sha256",  # the default takes several times as long
)


def new_key(file: Path) -> str:
    """Write a new private key to `file`, and return the public key."""
    file.unlink(missing_ok=True)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", file], check=True)
    return file.with_suffix(".pub").read_text()


class Server:
    """The files of an SSH server. `settings` are lines of sshd_config that take precedence."""

    def __init__(self, folder: Path, name: str, authorized_key: str, settings: tuple[str, ...]) -> None:
        self.folder = folder
        self.name = name
        self.url = f"ssh://root@{name}"
        folder.mkdir(parents=True, exist_ok=True)
        if not (folder / "key").exists():
            new_key(folder / "key")
        path = f"{Path(sys.executable).parent}:/usr/sbin:/usr/bin:/sbin:/bin"
        for_daemons = [f"{key}={os.environ[key]}" for key in (TIMEOUT_FACTOR,) if key in os.environ]
        variables = " ".join(["SetEnv", f"PATH={path}", *for_daemons])
        lines = [*settings, f"HostKey {folder}/key", variables, *_SERVER_SETTINGS, ""]
        (folder / "config").write_text("\n".join(lines))
        (folder / "authorized_keys").write_text(authorized_key)
        users = (f"{user}:x:{uid}:{gid}::/:/bin/sh\n" for user, (uid, gid) in _USERS.items())
        (folder / "passwd").write_text("".join(users))
        (folder / "shadow").write_text("".join(f"{user}:{_HASH}:::::::\n" for user in _USERS))
        (folder / "log").touch()

    @property
    def logins(self) -> int:
        return (self.folder / "log").read_text().count("Accepted ")

    def command(self, *flags: str) -> list[str]:
        python = ("env", f"PYTHONPATH={Path(__file__).parents[3]}", sys.executable)
        return ["unshare", "--mount", *python, "-m", "tests.support.processes.sshd_process", str(self.folder), *flags]


class Laptop:
    """A user's files in `folder`. With `environment`, `ssh` reads the configuration there."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder / "laptop"
        self.program = PYSWARM
        self.known_hosts = self.folder / "known_hosts"
        (self.folder / "bin").mkdir(parents=True)
        self.public_key = new_key(self.folder / "key")
        self.known_hosts.touch()
        self._config = self.folder / "ssh_config"
        self._config.write_text(
            f"Host *\nIdentityFile {self.folder}/key\nIdentitiesOnly yes\nUserKnownHostsFile {self.known_hosts}\n"
            "GlobalKnownHostsFile /dev/null\nUpdateHostKeys no\nProxyCommand false\n"
        )
        self.ssh_log = self.folder / "ssh.log"
        """Has the arguments of each call of ssh."""
        ssh = shutil.which("ssh")
        wrapper = self.folder / "bin/ssh"  # ssh does not look for its files in HOME
        wrapper.write_text(f'#!/bin/sh\necho "$*" >>{self.ssh_log}\nexec {ssh} -F {self._config} "$@"\n')
        wrapper.chmod(0o755)
        self.environment = {"PATH": f"{wrapper.parent}:{os.environ['PATH']}", "HOME": str(self.folder)}
        self.environment["PYSWARM_SSH_PERSIST"] = "0"  # otherwise, logins would outlive their test
        # All laptops share the downloads for a node's archive.
        self.environment["XDG_CACHE_HOME"] = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")

    def configure(self, name: str, *settings: str) -> None:
        """Add lines of ssh_config for a host. They take precedence over earlier ones."""
        self._config.write_text("\n".join([f"Host {name}", *settings, self._config.read_text()]))

    def trust(self, name: str, address: str, host_key: str) -> None:
        """Let ssh reach `address` by the name `name`, and accept its key."""
        self.configure(name, f"HostName {address}", f"HostKeyAlias {name}", "ProxyCommand none")
        with self.known_hosts.open("a") as file:
            file.write(f"{name} {host_key}")

    @contextmanager
    def sshd(self, host: Host, *settings: str) -> Iterator[Server]:
        """Run an SSH server on a host of the lab. The laptop knows it by the host's name."""
        server = self._server(host.name, host.address, settings)
        with subprocess.Popen(host.command(*server.command("-D"))) as process:
            try:
                wait_for(f"sshd listens on {host.name}", lambda: accepts(host.address, 22))
                yield server
            finally:
                with suppress(psutil.NoSuchProcess):  # the host is off
                    end(process)

    def local_sshd(self, name: str, *settings: str) -> Server:
        """Return a server on this machine. It has no port: ssh starts it for each login, as its ProxyCommand."""
        server = self._server(name, name, settings)
        self.configure(name, f"ProxyCommand {shlex.join(server.command('-i'))}")
        return server

    def start(self, *arguments: str, environment: Mapping[str, str] = {}, **more: Any) -> subprocess.Popen[str]:
        """Start pyswarm without a terminal, with pipes as its streams. `more` are arguments of Popen, such as `cwd`."""
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        variables = {**self.environment, **environment}
        return subprocess.Popen(
            [self.program, *arguments], env=variables, text=True, start_new_session=True, **pipes | more
        )

    def run(self, *arguments: str, stdin: str = "", **more: Any) -> Result:
        """Run pyswarm to its end. `more` are arguments of `start`."""
        with self.start(*arguments, **more) as process:
            try:
                output, errors = process.communicate(stdin)
            finally:
                process.kill()
        return Result(process.returncode, output, errors)

    def pyswarm(self, *arguments: str, **more: Any) -> Result:
        """Like `run`, but fail the test if the command fails."""
        result = self.run(*arguments, **more)
        assert result.exit == 0, f"pyswarm {' '.join(arguments)}: {result.stdout}{result.stderr}"
        return result

    def processes(self) -> list[list[str]]:
        """Return the command lines of the laptop's ssh processes, and of the shells that supervise them."""
        found = []
        for process in psutil.process_iter():
            with suppress(psutil.Error):
                if process.name() in ("ssh", "sh") and process.environ().get("HOME") == str(self.folder):
                    found.append(process.cmdline())
        return found

    def _server(self, name: str, address: str, settings: tuple[str, ...]) -> Server:
        server = Server(self.folder.with_name("servers") / name, name, self.public_key, settings)
        self.trust(name, address, (server.folder / "key.pub").read_text())
        return server
