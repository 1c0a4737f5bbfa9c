"""A local socket that leads to a daemon through its gateway."""

import asyncio
import threading
from collections.abc import Coroutine
from tempfile import TemporaryDirectory
from time import monotonic
from typing import Protocol
from weakref import WeakSet

from core.errors import PyswarmError
from core.transport.hijack import Connection
from pyswarm.client.gateway.dialer import Dialer, LoggedIn
from pyswarm.client.ssh.address import SshAddress
from pyswarm.client.ssh.session import private_folder
from pyswarm.client.time_limit import PROBE_INTERVAL, SILENCE, TimeLimit
from pyswarm.client.unix_http import UnixConnection, take_reusable
from pyswarm.common import api
from pyswarm.common.gateway import join, refuse
from pyswarm.common.greeting import Greeting, greeting_in


class LoginKeeper(Protocol):
    """Stores a login, and replaces the dialer's token before it expires."""

    def remember(self, login: api.Login) -> None: ...

    def is_due(self) -> bool: ...

    async def renew(self) -> None: ...


class GatewayTunnel:
    """Logs in at its first use. Each local connection gets one to the gateway.

    A manager that stays silent counts as lost, and its connections are broken.

    Threads may share a tunnel. It has a thread of its own for the copying.
    """

    addresses: tuple[SshAddress, ...] = ()
    can_fail_over = True

    def __init__(self, dialer: Dialer, keeper: LoginKeeper | None = None) -> None:
        self.address = dialer.link
        self.limit = TimeLimit()
        self._dialer = dialer
        self._keeper = keeper
        self._lock = threading.RLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._folder: TemporaryDirectory[str] | None = None
        self._idle: list[UnixConnection] = []
        self._reusable = WeakSet[UnixConnection]()
        """The connections with the present token."""
        self._serving: set[asyncio.Task[None]] = set()
        self._open: dict[str, set[asyncio.StreamWriter]] = {}
        """The connections to each address that is being watched."""
        self._known_loss = ""

    @property
    def switches(self) -> int:
        """How often the tunnel has gone on with another address."""
        return self._dialer.switches

    @property
    def login(self) -> api.Login:
        self.open()
        return self._login

    @property
    def greeting(self) -> Greeting:
        """Return the daemon's greeting, which the gateway has sent with the login."""
        return greeting_in(self.login.get("Greeting", {"Server": "pyswarm"}))

    def open(self) -> str:
        """Log in if necessary, and return the local socket's path. Raises CannotConnect and Unauthenticated."""
        with self._lock:
            if self._keeper is not None and self._keeper.is_due():
                self._run(self._keeper.renew())
                self._reusable.clear()
                self._close_idle()
            if self._folder is None:
                timeout = min(self.limit.seconds_left(monotonic()), SILENCE)
                first = self._run(self._dialer.log_in(timeout))
                self._login = first.login
                self._known_loss = first.login.get("LostRights", "")
                self._folder = private_folder()
                path = _socket_in(self._folder)
                self._server = self._run(self._listen(path, spare=[first]))
                self._idle.append(self._new_connection(path))
                if self._keeper is not None:
                    self._keeper.remember(self._login)
            return _socket_in(self._folder)

    def connect(self) -> UnixConnection:
        with self._lock:
            path = self.open()
            return take_reusable(self._idle) or self._new_connection(path)

    def release(self, connection: UnixConnection) -> None:
        """Keep a connection whose response has been read, because a new one costs round trips."""
        with self._lock:
            if connection in self._reusable:
                self._idle.append(connection)
            else:
                connection.close()

    def new_loss(self) -> str:
        """Ask the manager which right the user has lost since the login. Each loss is returned only once."""
        if self._folder is None:
            return ""
        loss = self._run(self._dialer.lost_rights())
        with self._lock:
            is_new = loss != self._known_loss
            self._known_loss = loss
        return loss if is_new else ""

    def check_manager(self) -> None:
        """Close the kept connections. A new one leads to a manager that has a quorum."""
        with self._lock:
            self._close_idle()

    def close(self) -> None:
        with self._lock:
            self._close_idle()
            if self._folder is not None:
                self._run(self._stop())
                self._folder.cleanup()
            if self._loop is not None:
                self._loop.call_soon_threadsafe(self._loop.stop)
            self._folder = None
            self._loop = None

    def _close_idle(self) -> None:
        while self._idle:
            self._idle.pop().close()

    def _run[T](self, work: Coroutine[None, None, T]) -> T:
        if self._loop is None:
            self._loop = asyncio.new_event_loop()
            threading.Thread(target=self._loop.run_forever, daemon=True).start()
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def _new_connection(self, path: str) -> UnixConnection:
        connection = UnixConnection(path)
        connection.connect()
        self._reusable.add(connection)
        return connection

    async def _listen(self, path: str, spare: list[LoggedIn]) -> asyncio.Server:
        """Serve the local socket. The connections in `spare` are logged in already, and are used first."""

        async def serve(local: Connection) -> None:
            try:
                if spare:
                    remote = spare.pop()
                else:
                    remote = await self._dialer.log_in()
            except PyswarmError as error:
                await refuse(local, error)
            else:
                await self._join(local, remote)

        def start(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self._start(serve((reader, writer)))

        return await asyncio.start_unix_server(start, path)

    def _start(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._serving.add(task)
        task.add_done_callback(self._serving.discard)

    async def _join(self, local: Connection, remote: LoggedIn) -> None:
        if remote.address not in self._open:
            self._open[remote.address] = set()
            self._start(self._watch(remote.address))
        writers = self._open[remote.address]
        _, writer = remote.connection
        writers.add(writer)
        try:
            await join(local, remote.connection)
        finally:
            writers.remove(writer)

    async def _watch(self, address: str) -> None:
        """Break the connections to the address if its daemon stays silent. End when it has no connections."""
        writers = self._open[address]
        await asyncio.sleep(PROBE_INTERVAL)
        while writers:
            if await self._dialer.is_silent(address):
                self._dialer.avoid(address)
                for writer in writers:
                    writer.transport.abort()
            await asyncio.sleep(PROBE_INTERVAL)
        del self._open[address]

    async def _stop(self) -> None:
        self._server.close()
        for task in self._serving:
            task.cancel()
        await asyncio.gather(*self._serving, return_exceptions=True)


def _socket_in(folder: TemporaryDirectory[str]) -> str:
    return f"{folder.name}/pyswarm.sock"
