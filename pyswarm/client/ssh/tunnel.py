"""A local socket that leads to a daemon on another machine."""

import http.client
import math
import socket
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic
from weakref import WeakSet

from core.errors import FailedPrecondition, PyswarmError
from pyswarm.client.errors import CannotConnect, NoResponse
from pyswarm.client.ssh.address import SshAddress
from pyswarm.client.ssh.dialer import Dialer
from pyswarm.client.ssh.failures import no_response
from pyswarm.client.ssh.kept import KeptLogin, seconds_to_keep
from pyswarm.client.ssh.session import (
    CONNECT_TIMEOUT,
    Session,
    SharedLogin,
    private_folder,
    settings_of,
    users_control_socket,
)
from pyswarm.client.ssh.watchdog import Watchdog
from pyswarm.client.time_limit import TimeLimit
from pyswarm.client.unix_http import UnixConnection, take_reusable
from pyswarm.common.greeting import Greeting

FAILOVER_TIMEOUT = 5
"""Seconds that a host may take for each step of a connection, if there are other hosts to try."""
_DIAL_TIMEOUT = 2 * FAILOVER_TIMEOUT
"""The remote command needs time to start."""

Check = Callable[[SshAddress, str], None]
"""Gets an address and the local socket that leads to it. Raises PyswarmError if the daemon must not be used."""


class Tunnel:
    """Logs in at its first use, to the first of `addresses` whose daemon responds and passes `check`.

    If the login or the daemon is lost later, the next use logs in again, without prompts. With several addresses, a
    daemon that stays silent counts as lost, and its connections are broken. Threads may share a tunnel.
    """

    login = None
    """Only a gateway has users."""

    def __init__(self, addresses: Sequence[SshAddress], may_prompt: bool = True, check: Check | None = None) -> None:
        self.addresses = addresses
        self.address = addresses[0]
        """The address that is in use, or was last."""
        self.can_fail_over = len(addresses) > 1
        self.switches = 0
        """How often the tunnel has gone on with another address."""
        self.greeting: Greeting | None = None
        """The daemon's response to the ping of the present login, if that has reached it."""
        self.limit = TimeLimit()
        self._order = list(addresses)
        """Lost daemons come last."""
        self._may_prompt = may_prompt
        self._check = check
        self._lock = threading.RLock()
        self._folder: TemporaryDirectory[str] | None = None
        self._session: Session | SharedLogin | None = None
        self._dialer: Dialer | None = None
        self._watchdog: Watchdog | None = None
        self._idle: list[UnixConnection] = []
        self._in_use = WeakSet[socket.socket]()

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
                self._in_use.add(connection.sock)
                return connection
        start = monotonic()
        try:
            return self._new_connection(path)
        except OSError, http.client.HTTPException:
            self.limit.note_failure(start)
        with self._lock:
            if self._dialer is not None and self._dialer.is_at_limit:
                raise FailedPrecondition(
                    f"the SSH server of {self.address.host} allows no more connections: allow forwarding there "
                    "(AllowStreamLocalForwarding, AllowTcpForwarding), or raise MaxSessions"
                )
            if self.can_fail_over and self._session is session:
                self._leave_host()
        raise CannotConnect(f"Cannot connect to the pyswarm daemon at {self.address}. Is the pyswarm daemon running?")

    def release(self, connection: UnixConnection) -> None:
        """Keep a connection whose response has been read, because a new one costs round trips, or a remote process."""
        with self._lock:
            if connection.sock in self._in_use:
                self._in_use.remove(connection.sock)
                self._idle.append(connection)
            else:
                connection.close()

    def check_manager(self) -> None:
        """Leave the host if its daemon no longer passes the check, unless that would break an open stream."""
        with self._lock:
            if self._check is None or self._session is None or any(sock.fileno() >= 0 for sock in self._in_use):
                return
            try:
                self._check(self.address, self.open())
            except PyswarmError:
                self._leave_host()

    def close(self) -> None:
        with self._lock:
            self._log_out()
            if self._folder is not None:
                self._folder.cleanup()
                self._folder = None

    def _new_connection(self, path: str) -> UnixConnection:
        connection = UnixConnection(path)
        connection.connect()
        with self._lock:
            self._in_use.add(connection.sock)
        left = self.limit.seconds_left(monotonic())
        connection.ping(None if left == math.inf else max(left, FAILOVER_TIMEOUT))
        return connection

    def _log_in_to_any(self, path: str) -> None:
        self._log_out()
        start = monotonic()
        if not self.can_fail_over:
            self._use(self.address, path, self._long_timeout(start))
            return
        failures: dict[SshAddress, PyswarmError] = {}
        for address in self._order:
            try:
                self._use(address, path, FAILOVER_TIMEOUT)
                return
            except PyswarmError as error:
                failures[address] = error
            if self.limit.seconds_left(start) <= 0:
                break
        silent = [address for address, error in failures.items() if isinstance(error, NoResponse)]
        if silent and self.limit.seconds_left(start) > 0:
            with suppress(PyswarmError):  # it may only stall, and the others may need it for their quorum
                self._use(silent[0], path, self._long_timeout(start))
                return
        reasons = [f"{address}: {error.message}".replace("\n", "\n  ") for address, error in failures.items()]
        raise CannotConnect(
            "\n".join(
                ["none of the context's hosts is a working manager. To use one anyway, name it with -H.", *reasons]
            )
        )

    def _long_timeout(self, start: float) -> int:
        """Return the seconds for each step of a login that has begun at `start`, if no other host is left."""
        left = min(self.limit.seconds_left(start), CONNECT_TIMEOUT)
        return max(round(left), FAILOVER_TIMEOUT)

    def _use(self, address: SshAddress, path: str, timeout: int) -> None:
        try:
            self._log_in(address, path, timeout)
        except BaseException:
            self._log_out()
            raise
        if address != self.address:
            self.switches += 1
        self.address = address
        if self.can_fail_over:
            self._watchdog = Watchdog(path, self._leave_silent_host)

    def _log_in(self, address: SshAddress, path: str, timeout: int) -> None:
        settings, keeps = settings_of(address), seconds_to_keep() > 0
        # An open login may be stale, or older than the user's membership in the socket's group.
        control = users_control_socket(settings)
        is_reached = control is not None and self._reuses(SharedLogin(address, control, path), path)
        if not is_reached and keeps and (kept := KeptLogin.find(address, settings, path)):
            is_reached = self._reuses(kept, path, kept.dials)
        if not is_reached:
            if keeps:
                self._session = KeptLogin.log_in(address, settings, path, self._may_prompt, timeout)
            else:
                self._session = Session(address, Path(path).parent, self._may_prompt, timeout)
                self._session.forward(path)
            # sshd does not say why it refuses a forwarded connection. The remote command works, or tells the reason.
            if not self._reaches_daemon(address, path, timeout):
                self._dialer = Dialer(self._session, path, max(timeout, _DIAL_TIMEOUT))
            if isinstance(self._session, KeptLogin):
                self._session.keep(dials=self._dialer is not None)
        if self._check is not None:
            self._check(address, path)

    def _reuses(self, login: SharedLogin, path: str, dials: bool = False) -> bool:
        """Use an open login if it reaches the daemon, and return whether it does."""
        self._session = login
        with suppress(CannotConnect):
            if dials:
                self._dialer = Dialer(login, path, _DIAL_TIMEOUT)
            if self._reaches_daemon(login.address, path, FAILOVER_TIMEOUT):
                return True
        self._log_out()
        return False

    def _reaches_daemon(self, address: SshAddress, path: str, timeout: int) -> bool:
        """Return False if the connection is refused. Raise NoResponse after `timeout` seconds."""
        connection = UnixConnection(path)
        try:
            self.greeting = connection.ping(timeout)
        except TimeoutError:
            raise no_response(address, timeout) from None
        except OSError, http.client.HTTPException:
            return False
        self._idle.append(connection)
        return True

    def _leave_silent_host(self, watchdog: Watchdog) -> None:
        with self._lock:
            if watchdog is self._watchdog:
                self._leave_host()

    def _leave_host(self) -> None:
        """Log out, and try this host last from now on."""
        self._order.sort(key=lambda address: address == self.address)
        for sock in self._in_use:
            with suppress(OSError):  # a login that other commands share would keep it open
                sock.shutdown(socket.SHUT_RDWR)
        self._log_out()

    def _log_out(self) -> None:
        for part in (self._watchdog, *self._idle, self._dialer, self._session):
            if part is not None:
                part.close()
        self._in_use.clear()
        self._idle = []
        self.greeting = None
        self._watchdog = None
        self._dialer = None
        self._session = None
