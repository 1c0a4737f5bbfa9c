"""Contexts: named lists of managers, stored in the user's configuration folder."""

import json
import os
import re
import shutil
import time
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from core.errors import FailedPrecondition, InvalidArgument, NotFound, PyswarmError
from core.text import decode
from pyswarm.client.connection import Client
from pyswarm.client.gateway.job import job_key
from pyswarm.client.ssh.address import SshAddress, parse_address
from pyswarm.common.socket_path import DEFAULT_SOCKET
lazy from pyswarm.client.gateway.stored import stored_tunnel
lazy from pyswarm.client.ssh.tunnel import FAILOVER_TIMEOUT, Tunnel

DEFAULT = "default"
"""The context of this machine's daemon. It always exists, and cannot be changed."""
_NAME = re.compile(r"[A-Za-z0-9][\w.+-]{0,127}", re.ASCII)
_GATEWAY = re.compile(r"https://[a-z0-9.-]+:[0-9]+")
_LONGEST_JOB = 7 * 24 * 3600
"""Seconds after which the contexts of a CI job are deleted."""


@dataclass(frozen=True)
class Context:
    name: str
    hosts: tuple[str, ...]
    """One `unix://` address, one `https://` address of a gateway, or `ssh://` addresses of managers of one cluster."""
    description: str = ""

    @property
    def has_gateway(self) -> bool:
        return self.hosts[0].startswith("https://")


def checked_name(name: str) -> str:
    """Return `name`. Raises InvalidArgument if a context cannot have it."""
    if not _NAME.fullmatch(name):
        raise InvalidArgument(
            f"invalid context name {name!r}: use up to 128 letters, digits and `_.+-`, beginning with a letter or digit"
        )
    return name


def checked_hosts(hosts: list[str]) -> tuple[str, ...]:
    """Return the addresses in their normal form, each once. Raises InvalidArgument."""
    if len(hosts) == 1 and (hosts[0].startswith("unix:///") or _GATEWAY.fullmatch(hosts[0])):
        return (hosts[0],)
    if any(host.startswith("https://") for host in hosts):  # a link may contain a token
        raise InvalidArgument("`pyswarm login` makes the context for a gateway, which has no further hosts")
    if not hosts or any(host.startswith("unix://") for host in hosts):
        raise InvalidArgument("a context needs one or more hosts like ssh://root@192.0.2.1, or one like unix:///PATH")
    return tuple(dict.fromkeys(str(parse_address(host)) for host in hosts))


class Contexts:
    """The stored contexts. Each has its own file, so that commands that run at the same time lose no change.

    A CI job can have its own contexts, which hide those of the runner's user. With `for_job`, a job uses only these.
    """

    def __init__(self, for_job: bool = False) -> None:
        self._folder = Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "pyswarm")
        self._jobs = self._folder / "jobs"
        key = job_key("folder")
        self._own = self._jobs / key.hex() if key else self._folder
        if for_job:
            self._folder = self._own

    def names(self) -> list[str]:
        stored = {file.stem for folder in (self._folder, self._own) for file in folder.glob("contexts/*.json")}
        return [DEFAULT, *sorted(stored)]

    def names_with(self, address: SshAddress) -> list[str]:
        """Return the names of the intact contexts that have this host."""
        found = []
        for name in self.names():
            with suppress(PyswarmError):
                found += [name] if str(address) in self.get(name).hosts else []
        return found

    def current(self) -> str:
        """Return the name that `use` has stored."""
        try:
            return decode(self._current.read_bytes(), errors="replace").strip() or DEFAULT
        except FileNotFoundError, NotADirectoryError, PermissionError:  # HOME may be missing, or another user's
            return DEFAULT

    def use(self, name: str) -> None:
        _write(self._current, self.get(name).name)

    def get(self, name: str) -> Context:
        """Raises NotFound, or FailedPrecondition if the context's file is damaged."""
        if name == DEFAULT:
            return Context(DEFAULT, (f"unix://{DEFAULT_SOCKET}",), "This machine's daemon")
        file = self._file(name, "json")
        try:
            stored = json.loads(file.read_bytes())
            if not isinstance(stored["Hosts"], list):
                raise TypeError
            return Context(name, checked_hosts(stored["Hosts"]), str(stored.get("Description") or ""))
        except FileNotFoundError:
            raise _not_found(name) from None
        except ValueError, LookupError, TypeError, AttributeError, RecursionError, InvalidArgument:
            raise FailedPrecondition(
                f"{file} is damaged: run `pyswarm context rm --force {name}`, and create the context again"
            ) from None

    def save(self, context: Context) -> None:
        """Create or replace a context."""
        _write(
            self._file(context.name, "json"), json.dumps({"Hosts": context.hosts, "Description": context.description})
        )
        self._file(context.name, "last").unlink(missing_ok=True)

    def add_host(self, name: str, address: SshAddress) -> bool:
        """Add a host to a context, and return whether it is new there."""
        context = self.get(name)
        if is_new := str(address) not in context.hosts:
            self.save(replace(context, hosts=(*context.hosts, str(address))))
        return is_new

    def remove_host(self, name: str, address: SshAddress) -> bool:
        """Remove a host from a context, unless it is the only one. Return whether it was removed."""
        context = self.get(name)
        others = tuple(host for host in context.hosts if host != str(address))
        if is_removed := 0 < len(others) < len(context.hosts):
            self.save(replace(context, hosts=others))
        return is_removed

    def remember_login(self, node_id: str, address: SshAddress) -> None:
        """Store how SSH reaches a node, which its advertised address does not tell."""
        with suppress(OSError):  # a read-only home folder must not stop the command
            _write(self._folder / "logins" / checked_name(node_id), str(address))

    def login_of(self, node_id: str) -> SshAddress | None:
        try:
            return parse_address((self._folder / "logins" / checked_name(node_id)).read_text().strip())
        except OSError, ValueError, InvalidArgument:
            return None

    def remove(self, name: str) -> None:
        """Remove a context. If it is the current one, the default context becomes current. Raises NotFound."""
        try:
            self._file(name, "json").unlink()
        except FileNotFoundError:
            raise _not_found(name) from None
        self._file(name, "last").unlink(missing_ok=True)
        self.login_file(name).unlink(missing_ok=True)
        if self.current() == name:
            self._current.unlink()

    def client(self, context: Context, may_prompt: bool = True) -> Client:
        """Return a client. Of several hosts, it uses a working manager, and first tries the one that was used last."""
        if context.has_gateway:
            return Client(stored_tunnel(self.login_file(context.name)))
        if len(context.hosts) == 1:
            return Client(context.hosts[0], may_prompt=may_prompt)
        last_host, _ = self._last(context.name)
        addresses = [parse_address(host) for host in sorted(context.hosts, key=lambda host: host != last_host)]
        return Client(Tunnel(addresses, may_prompt, partial(self._check_manager, context.name)))

    def login_file(self, name: str) -> Path:
        """Return the file with the token of a context that uses a gateway."""
        return self._file(name, "login")

    def forget_old_jobs(self) -> None:
        """Delete the contexts of CI jobs that have ended long ago."""
        for folder in self._jobs.glob("*"):
            with suppress(OSError):  # another job may be deleting it
                if time.time() - folder.stat().st_mtime > _LONGEST_JOB:
                    shutil.rmtree(folder)

    @property
    def _current(self) -> Path:
        """A job that has tried to log in never falls back to the runner's current context."""
        folder = self._own if os.path.exists(self._own) else self._folder
        return folder / "current-context"

    def _check_manager(self, name: str, address: SshAddress, socket_path: str) -> None:
        """Raise PyswarmError unless the daemon is a working manager of the cluster that the context has used so far."""
        client = Client(f"unix://{socket_path}", timeout=2 * FAILOVER_TIMEOUT)
        client.accept_older_daemon()  # the command's own client decides that
        cluster = client.get("/swarm")["ID"]
        last_host, last_cluster = self._last(name)
        if last_cluster not in ("", cluster):
            raise FailedPrecondition(
                f"it now belongs to another cluster. If that is intended, run `pyswarm context update {name}`."
            )
        if last_host != str(address):
            with suppress(OSError):  # a read-only home folder must not stop the command
                _write(self._file(name, "last"), f"{address} {cluster}")

    def _last(self, name: str) -> tuple[str, str]:
        """Return the host that was used last and the id of its cluster, or empty strings."""
        try:
            host, cluster = self._file(name, "last").read_text().split()
        except OSError, ValueError:
            return "", ""
        return host, cluster

    def _file(self, name: str, suffix: str) -> Path:
        if name == DEFAULT:
            raise InvalidArgument(
                f"the context {DEFAULT} stands for this machine and cannot be changed: use another name"
            )
        is_own = os.path.exists(self._own / "contexts" / f"{checked_name(name)}.json")
        folder = self._own if is_own else self._folder
        return folder / "contexts" / f"{name}.{suffix}"


def _not_found(name: str) -> NotFound:
    return NotFound(f"context {name} not found: `pyswarm context ls` lists the contexts")


def _write(file: Path, text: str) -> None:
    """Replace `file` atomically."""
    file.parent.mkdir(parents=True, exist_ok=True)
    temporary = file.with_name(f".{file.name}.{os.getpid()}")
    try:
        temporary.write_text(text + "\n")
        temporary.replace(file)
    finally:
        temporary.unlink(missing_ok=True)
