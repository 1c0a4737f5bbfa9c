"""Real relays on loopback addresses, one for each node, and small servers in place of tasks.

A relay accepts connections on a node's published ports, and forwards them to tasks on any node.
"""

import asyncio
import shutil
import ssl
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from core.model import Backend, IngressAck, IngressState, PublishedPort
from identity.credentials import Credentials
from identity.model import PemBundle
from identity.tls import tls_context
from ingress.client import RelayPorts
from ingress.control import Settings
from ingress.relay.frames import header, split
from tests.support.data.certificates import Issuer
from tests.support.ports import free_port

TASKS_ADDRESS = "127.0.0.1"


class Relays:
    """The relays of numbered nodes. For example, node 2 has the address 127.0.0.2 and the ID `node2`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.issuer = Issuer()
        self.relay_port = free_port()
        self.ports: dict[int, RelayPorts] = {}

    def make(
        self,
        node: int,
        credentials: Credentials | None = None,
        on_ports: Callable[[IngressAck], None] | None = None,
    ) -> RelayPorts:
        """Return the daemon's client for a node's relay, without starting the relay."""
        address = f"127.0.0.{node}"
        settings = Settings(address, address, self.relay_port)
        credentials = credentials or self.issuer.credentials(f"node{node}")
        return RelayPorts(self.path(node), credentials, settings, on_ports)

    async def start(self, node: int, credentials: Credentials | None = None) -> RelayPorts:
        """Start a node's relay, or take over the running relay, as a daemon does at its start."""
        ports = self.ports[node] = self.make(node, credentials)
        await ports.start()
        return ports

    def path(self, node: int) -> Path:
        return self.folder / f"relay{node}.sock"

    async def apply(self, state: IngressState) -> None:
        """Apply `state` on all nodes, and check that no node reports an error."""
        for ports in self.ports.values():
            ack = await ports.apply(state)
            assert ack == IngressAck(state.version)

    async def close(self) -> None:
        for node, ports in self.ports.items():
            await ports.stop()
            await self.make(node).stop(kill=True)


@asynccontextmanager
async def relays() -> AsyncIterator[Relays]:
    folder = Path(tempfile.mkdtemp(prefix="relays-"))  # the path of a unix socket has at most 107 bytes
    cluster = Relays(folder)
    try:
        yield cluster
    finally:
        await cluster.close()
        shutil.rmtree(folder)


class Server:
    """A task's server: it sends its name to each client, then echoes the client's data."""

    def __init__(self, name: str, node: int) -> None:
        self.name = name
        self.node = node
        self.port = free_port()  # reserved also while the server is stopped
        self.connections = 0
        self._server: asyncio.Server | None = None

    async def start(self) -> Server:
        self._server = await asyncio.start_server(self._serve, TASKS_ADDRESS, self.port)
        return self

    async def stop(self) -> None:
        """Stop accepting connections. Open connections remain."""
        if self._server is not None:
            self._server.close()

    def backend(self) -> Backend:
        return Backend(self.name, f"node{self.node}", f"127.0.0.{self.node}", TASKS_ADDRESS, self.port)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        try:
            writer.write(self.name.encode() + b"\n")
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()
            writer.close()
        except ConnectionError:
            writer.close()


def published(version: int, port: int, *servers: Server, nodes: tuple[int, ...] = (2, 3)) -> IngressState:
    """Return an ingress state that forwards connections on `port` to `servers`."""
    entry = PublishedPort("service", published_port=port, backends=tuple(server.backend() for server in servers))
    return IngressState(version, (entry,), tuple(f"node{node}" for node in nodes))


async def ask(node: int, port: int) -> str:
    """Open a connection to the port, and return the name of the task that answers."""
    reader, writer = await asyncio.open_connection(f"127.0.0.{node}", port)
    try:
        name = (await reader.readline()).decode().strip()
        writer.write_eof()
        assert await reader.read() == b""
        return name
    finally:
        writer.close()


async def echoed(node: int, port: int, data: bytes) -> bytes:
    """Send `data` over a new connection, and return the echo without the task's name."""
    reader, writer = await asyncio.open_connection(f"127.0.0.{node}", port)
    try:
        await reader.readline()

        async def send() -> None:
            writer.write(data)
            await writer.drain()
            writer.write_eof()

        received, _ = await asyncio.gather(reader.read(), send())
        return received
    finally:
        writer.close()


async def pid_of(ports: RelayPorts) -> int:
    """Return the process ID of the relay."""
    return int((await ports.stats())["pid"])


def runs(pid: int) -> bool:
    """Return whether the process runs. A process that has ended, but was not reaped, does not run."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError:
        return False


class Peer:
    """A connection to a relay. The test sends and receives frames in place of another relay."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._data = b""

    @classmethod
    async def connect(cls, node: int, port: int, shown: PemBundle) -> Peer:
        context = tls_context(shown, server_side=False)
        return cls(*await asyncio.open_connection(f"127.0.0.{node}", port, ssl=context, server_hostname=f"node{node}"))

    def send(self, kind: int, stream: int, payload: bytes = b"") -> None:
        self._writer.write(header(kind, stream, len(payload)) + payload)

    def send_bytes(self, data: bytes) -> None:
        self._writer.write(data)

    async def receive(self) -> tuple[int, int, bytes] | None:
        """Return the next frame, or None if the relay has closed the connection."""
        while True:
            for kind, stream, payload in split(memoryview(self._data)):
                frame = (kind, stream, bytes(payload))
                self._data = self._data[len(header(0, 0)) + len(payload) :]
                return frame
            try:
                data = await self._reader.read(65536)
            except ConnectionError, ssl.SSLError:
                return None
            if not data:
                return None
            self._data += data

    async def close(self) -> None:
        self._writer.close()
        with suppress(ConnectionError, ssl.SSLError):
            await self._writer.wait_closed()
