"""Reads the metrics of a node or of a cluster in memory."""

from types import SimpleNamespace
from typing import Any

import aiohttp

from pyswarm.daemon.metrics.server import MetricsServer
from pyswarm.daemon.metrics.volumes import volume_metrics
from tests.support.memory.volume_cluster import VolumeCluster
from tests.support.ports import free_port


def observed(**more: Any) -> Any:
    """Return a connected worker without tasks, but with the attributes `more`."""
    return SimpleNamespace(
        **{"manager": None, "connected": True, "early_ends": {}, "kills": {}, "repairs": {}, "meter": None}
        | {"evictions": {}, "blocked_peers": 0, "disks": {}, **more}
    )


async def shown(node: Any) -> dict[str, float]:
    """Return the name and the value of each `swarm_` metric."""
    pairs = (line.rsplit(" ", 1) for line in await scrape(node) if line.startswith("swarm_"))
    return {name: float(value) for name, value in pairs}


async def scrape(node: Any) -> list[str]:
    address = f"127.0.0.1:{free_port()}"
    server = MetricsServer(address, node)
    await server.start()
    try:
        async with aiohttp.ClientSession() as client, client.get(f"http://{address}/metrics") as response:
            return (await response.text()).splitlines()
    finally:
        await server.stop()


def volume_values(cluster: VolumeCluster, later: int = 0) -> dict[str, float]:
    samples = (sample for metric in volume_metrics(cluster.store, cluster.now + later) for sample in metric.samples)
    return {sample.name.removeprefix("swarm_volume_"): sample.value for sample in samples}
