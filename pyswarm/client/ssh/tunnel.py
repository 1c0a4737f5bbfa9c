"""A local socket that leads to a daemon on another machine."""

import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from core.errors import FailedPrecondition, PyswarmError
from pyswarm.client.errors import CannotConnect
from pyswarm.client.ssh.address import SshAddress
from pyswarm.client.ssh.dialer import Dialer
from pyswarm.client.ssh.kept import KeptLogin, seconds_to_keep
from pyswarm.client.ssh.session import (
    CONNECT_TIMEOUT,
    Session,
    SharedLogin,
    private_folder,
    settings_of,
    users_control_socket,
)
from pyswarm.client.unix_http import UnixConnection, pinged, take_reusable

FAILOVER_TIMEOUT = 5
"""Seconds that a host may take for each step of a connection, if there are other hosts to try."""

Check = Callable[[SshAddress, str], None]
"""Gets an address and the local socket that leads to it. Raises PyswarmError if the daemon must not be used."""


class Tunnel:
    """Logs in at its first use, to the first of `addresses` whose daemon responds and passes `check`.

    If the login or the daemon is lost later, the next use logs in again, without prompts. Threads may share a tunnel.
    """

    login = None
    """Only a gateway has users."""

    def __init__(self, addresses: Sequence[SshAddress], may_prompt: bool = True, check: Check | None = None) -> None:
        self.addresses = addresses
        self.address = addresses[0]
        """The address that is in use, or was last."""
        self._may_prompt = may_prompt
        self._check = check
        self._timeout = FAILOVER_TIMEOUT if len(addresses) > 1 else CONNECT_TIMEOUT
        self._lock = threading.RLock()
        self._folder: TemporaryDirectory[str] | None = None
        self._session: Session | SharedLogin | None = None
        self._dialer: Dialer | None = None
        self._idle: list[UnixConnection] = []

    def open(self) -> str:
        """Log in if necessary, and return the local socket's path, which stays the same. Raises CannotConnect."""
        with self._lock:
            self._folder = self._folder or private_folder()
            path = f"{self._folder.name}/pyswarm.sock"
            if self._session is None or not self._session.is_open:
                self._log_in_to_any(path)
                self._may_prompt = False
            return path

    def connect(self) -> UnixConnection:
        """Return a connection that has reached the daemon. Raises CannotConnect."""
        with self._lock:
            path = self.open()
            session = self._session
            if connection := take_reusable(self._idle):
                return connection
        if fresh := pinged(path):
            return fresh
        with self._lock:
            if self._dialer is not None and self._dialer.is_at_limit:
                raise FailedPrecondition(
                    f"the SSH server of {self.address.host} allows no more connections: allow forwarding there "
                    "(AllowStreamLocalForwarding, AllowTcpForwarding), or raise MaxSessions"
                )
            if len(self.addresses) > 1 and self._session is session:
                self._log_out()
        raise CannotConnect(f"Cannot connect to the pyswarm daemon at {self.address}. Is the pyswarm daemon running?")

    def release(self, connection: UnixConnection) -> None:
        """Keep a connection whose response has been read, because a new one costs round trips, or a remote process."""
        with self._lock:
            self._idle.append(connection)

    def close(self) -> None:
        with self._lock:
            self._log_out()
            if self._folder is not None:
                self._folder.cleanup()
                self._folder = None

    def _log_in_to_any(self, path: str) -> None:
        self._log_out()
        failures = []
        for address in self.addresses:
            try:
                self._log_in(address, path)
            except BaseException as error:
                self._log_out()
                if not isinstance(error, PyswarmError) or len(self.addresses) == 1:
                    raise
                failures.append(f"{address}: {error.message}".replace("\n", "\n  "))
            else:
                self.address = address
                return
        raise CannotConnect(
            "\n".join(
                ["none of the context's hosts is a working manager. To use one anyway, name it with -H.", *failures]
            )
        )

    def _log_in(self, address: SshAddress, path: str) -> None:
        settings, keeps = settings_of(address), seconds_to_keep() > 0
        # An open login may be stale, or older than the user's membership in the socket's group.
        control = users_control_socket(settings)
        is_reached = control is not None and self._reuses(SharedLogin(address, control, path), path)
        if not is_reached and keeps and (kept := KeptLogin.find(address, settings, path)):
            is_reached = self._reuses(kept, path, kept.dials)
        if not is_reached:
            if keeps:
                self._session = KeptLogin.log_in(address, settings, path, self._may_prompt, self._timeout)
            else:
                self._session = Session(address, Path(path).parent, self._may_prompt, self._timeout)
                self._session.forward(path)
            # sshd does not say why it refuses a forwarded connection. The remote command works, or tells the reason.
            if not self._reaches_daemon(path, self._timeout):
                self._dialer = Dialer(self._session, path)
            if isinstance(self._session, KeptLogin):
                self._session.keep(dials=self._dialer is not None)
        if self._check is not None:
            self._check(address, path)

    def _reuses(self, login: SharedLogin, path: str, dials: bool = False) -> bool:
        """Use an open login if it reaches the daemon, and return whether it does."""
        self._session = login
        with suppress(CannotConnect):
            if dials:
                self._dialer = Dialer(login, path)
            if self._reaches_daemon(path, FAILOVER_TIMEOUT):
                return True
        self._log_out()
        return False

    def _reaches_daemon(self, path: str, timeout: int) -> bool:
        if connection := pinged(path, timeout):
            self.release(connection)
        return connection is not None

    def _log_out(self) -> None:
        for part in (*self._idle, self._dialer, self._session):
            if part is not None:
                part.close()
        self._idle, self._dialer, self._session = [], None, None
