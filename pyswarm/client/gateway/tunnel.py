"""A local socket that leads to a daemon through its gateway."""

import asyncio
import threading
from collections.abc import Callable, Coroutine
from tempfile import TemporaryDirectory
from typing import TypeVar

from core.errors import PyswarmError
from core.transport.hijack import Connection
from pyswarm.client.gateway.dialer import Dialer
from pyswarm.client.ssh.address import SshAddress
from pyswarm.client.ssh.session import private_folder
from pyswarm.client.unix_http import UnixConnection, take_reusable
from pyswarm.common import api
from pyswarm.common.gateway import join, refuse

T = TypeVar("T")


class GatewayTunnel:
    """Logs in at its first use, and then calls `on_login`. Each local connection gets one to the gateway.

    Threads may share a tunnel. It has a thread of its own for the copying.
    """

    addresses: tuple[SshAddress, ...] = ()

    def __init__(self, dialer: Dialer, on_login: Callable[[api.Login], None] = lambda login: None) -> None:
        self.address = dialer.link
        self._dialer = dialer
        self._on_login = on_login
        self._lock = threading.RLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._folder: TemporaryDirectory[str] | None = None
        self._idle: list[UnixConnection] = []
        self._serving: set[asyncio.Task[None]] = set()

    @property
    def login(self) -> api.Login:
        self.open()
        return self._login

    def open(self) -> str:
        """Log in if necessary, and return the local socket's path. Raises CannotConnect and Unauthenticated."""
        with self._lock:
            if self._folder is None:
                first, self._login = self._run(self._dialer.log_in())
                self._folder = private_folder()
                path = _socket_in(self._folder)
                self._server = self._run(self._listen(path, spare=[first]))
                self._idle.append(self._new_connection(path))
                self._on_login(self._login)
            return _socket_in(self._folder)

    def connect(self) -> UnixConnection:
        with self._lock:
            path = self.open()
            return take_reusable(self._idle) or self._new_connection(path)

    def release(self, connection: UnixConnection) -> None:
        """Keep a connection whose response has been read, because a new one costs round trips."""
        with self._lock:
            self._idle.append(connection)

    def close(self) -> None:
        with self._lock:
            while self._idle:
                self._idle.pop().close()
            if self._folder is not None:
                self._run(self._stop())
                self._folder.cleanup()
            if self._loop is not None:
                self._loop.call_soon_threadsafe(self._loop.stop)
            self._folder = None
            self._loop = None

    def _run(self, work: Coroutine[None, None, T]) -> T:
        if self._loop is None:
            self._loop = asyncio.new_event_loop()
            threading.Thread(target=self._loop.run_forever, daemon=True).start()
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    @staticmethod
    def _new_connection(path: str) -> UnixConnection:
        connection = UnixConnection(path)
        connection.connect()
        return connection

    async def _listen(self, path: str, spare: list[Connection]) -> asyncio.Server:
        """Serve the local socket. The connections in `spare` are logged in already, and are used first."""

        async def serve(local: Connection) -> None:
            try:
                if spare:
                    remote = spare.pop()
                else:
                    remote, _ = await self._dialer.log_in()
            except PyswarmError as error:
                await refuse(local, error)
            else:
                await join(local, remote)

        def start(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.create_task(serve((reader, writer)))
            self._serving.add(task)
            task.add_done_callback(self._serving.discard)

        return await asyncio.start_unix_server(start, path)

    async def _stop(self) -> None:
        self._server.close()
        for task in self._serving:
            task.cancel()
        await asyncio.gather(*self._serving, return_exceptions=True)


def _socket_in(folder: TemporaryDirectory[str]) -> str:
    return f"{folder.name}/pyswarm.sock"
