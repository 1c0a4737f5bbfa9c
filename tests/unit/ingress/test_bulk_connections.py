"""The relay passes connections for bulk data to the daemon."""

import asyncio
import socket

from core.transport import bulk
from tests.support.servers.relays import relays

PREAMBLE = bulk.PREFIX.ljust(bulk.PREAMBLE_SIZE, b"0")


async def test_relay_without_ports_passes_on_only_complete_preambles() -> None:
    async with relays() as cluster:
        ports = await cluster.start(2)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
            daemon.bind(bulk.socket_path(cluster.path(2)))
            daemon.settimeout(60)
            for data in (b"post", PREAMBLE[:-1]):
                reader, writer = await asyncio.open_connection("127.0.0.2", cluster.relay_port)
                writer.write(data)
                writer.write_eof()
                assert await reader.read() == b""
                writer.close()

            _, writer = await asyncio.open_connection("127.0.0.2", cluster.relay_port)
            writer.write(PREAMBLE[:3])
            await asyncio.sleep(0.05)
            writer.write(PREAMBLE[3:] + b"data")
            preamble, (file,), _, _ = socket.recv_fds(daemon, 100, 1)
            with socket.socket(fileno=file) as passed:
                assert (preamble, passed.recv(100)) == (PREAMBLE, b"data")
            writer.close()
        assert (await ports.stats())["refused_peers"] == 2
