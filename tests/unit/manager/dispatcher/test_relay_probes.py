import asyncio
import socket
from collections.abc import Callable

from core.model import Silence
from core.transport import relay_port
from core.transport.relay_port import relay_responds
from manager.dispatcher.relay_probes import RelayProbes
from tests.support.memory.volume_cluster import VolumeCluster, mount, using


async def test_only_a_process_that_closes_the_connection_responds(monkeypatch) -> None:
    monkeypatch.setattr(relay_port, "PROBE_TIMEOUT", 0.5)

    async def close(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.close()

    async with await asyncio.start_server(close, "127.0.0.1", 0) as server:
        assert await relay_responds("node", *server.sockets[0].getsockname())
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        address = frozen.getsockname()
        assert not await relay_responds("node", *address)
    assert not await relay_responds("node", *address)


class _Writes:
    def __init__(self, cluster: VolumeCluster) -> None:
        self._cluster = cluster

    async def update(self, decide: Callable) -> None:
        self._cluster.write(decide)
        self._cluster.settle()


async def test_grace_period_of_a_database_node_lasts_while_its_relay_responds() -> None:
    cluster = VolumeCluster()
    cluster.deploy(using(mount()))
    home = cluster.volume().node_id
    responses = [True, False, False, False]

    async def probe(node_id: str, addr: str) -> bool:
        return responses.pop(0)

    probes = RelayProbes(cluster.store, _Writes(cluster), probe)
    cluster.miss_heartbeats(home)
    for _ in range(3):
        await probes.probe_all()
        cluster.wait(200)
        assert cluster.node(home).status.silence is Silence.SHORT
    await probes.probe_all()
    assert cluster.node(home).status.silence is Silence.NONE
