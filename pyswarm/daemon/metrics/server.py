"""The Prometheus endpoint `/metrics`. Metrics that also exist in Docker Swarm have the same names."""

import asyncio
import os
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Protocol

from aiohttp import web
from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from core.errors import FailedPrecondition
from core.host_port import parse_host_port
from core.late_imports import import_late
from core.linux import listening
from core.linux.filesystems import Space
from core.model import Protocol as Transport
from pyswarm.daemon.metrics.containers import SampleCollector
from worker.usage.meter import Meter
lazy from manager.server.manager import Manager
lazy from pyswarm.daemon.metrics import of_manager

_MOST_CONNECTIONS = 8


class Observed(Protocol):
    """The node whose metrics are exported."""

    @property
    def manager(self) -> Manager | None: ...

    @property
    def connected(self) -> bool: ...

    @property
    def early_ends(self) -> Mapping[str, int]:
        """How many tasks of each service have ended early on this node, by the service's name."""
        ...

    @property
    def evictions(self) -> Mapping[str, int]:
        """How many tasks of each service this node has ended for lack of memory, by the service's name."""
        ...

    @property
    def kills(self) -> Mapping[str, int]:
        """How many tasks of each service this node has killed after their grace period, by the service's name."""
        ...

    @property
    def repairs(self) -> Mapping[str, int]:
        """How often this node has restored each part of the host's network configuration."""
        ...

    @property
    def blocked_peers(self) -> int: ...

    @property
    def disks(self) -> Mapping[Path, Space]: ...

    @property
    def meter(self) -> Meter | None:
        """Measures the node and its containers; None outside a cluster."""
        ...


class MetricsServer:
    """Serves `/metrics` on `address` (host:port); an empty address disables it.

    There is no authentication, so `address` should be local.
    """

    def __init__(self, address: str, node: Observed) -> None:
        self._address = address
        self._node = node
        self._registry = CollectorRegistry()
        ProcessCollector(registry=self._registry)
        self._registry.register(NodeCollector(node))
        self._runner: web.AppRunner | None = None
        self._listener: asyncio.Server | None = None

    async def start(self) -> None:
        """Start to listen. Raises FailedPrecondition if the port is in use."""
        if not self._address:
            return
        app = web.Application()
        app.router.add_get("/metrics", self._respond)
        self._runner = web.AppRunner(app, access_log=None)
        await self._runner.setup()
        server = self._runner.server
        assert server is not None
        address = parse_host_port(self._address, default_port=9377)
        try:
            self._listener = await asyncio.get_running_loop().create_server(
                lambda: _handler(server), address.host, address.port, backlog=_MOST_CONNECTIONS
            )
        except OSError as error:
            owner = await asyncio.to_thread(listening.process_on, Transport.TCP, address.port)
            reason = f"{owner} uses this port" if owner else error.strerror
            raise FailedPrecondition(
                f"cannot serve metrics on {address}: {reason}; choose another address with --metrics-addr"
            ) from None

    async def stop(self) -> None:
        if self._listener is not None:
            self._listener.close()
        if self._runner is not None:
            await self._runner.cleanup()

    async def _respond(self, request: web.Request) -> web.Response:
        if self._node.manager is not None:
            await import_late("pyswarm.daemon.metrics.of_manager")
        body = generate_latest(self._registry)
        if (manager := self._node.manager) is not None:
            body += await of_manager.traffic_metrics(manager)
            body += await of_manager.leader_metrics(manager) if manager.is_leader else b""
        if (meter := self._node.meter) is not None:
            body += await asyncio.to_thread(generate_latest, SampleCollector(await meter.sample(), time.time()))
        return web.Response(body=body, headers={"Content-Type": "text/plain; version=0.0.4"})


def _handler(server: web.Server) -> asyncio.Protocol:
    """Return the protocol for a new connection. Close the oldest connections if there are too many."""
    too_many = len(server.connections) + 1 - _MOST_CONNECTIONS
    for connection in server.connections[: max(0, too_many)]:
        connection.force_close()
    return server()


class NodeCollector(Collector):
    def __init__(self, node: Observed) -> None:
        self._node = node

    def describe(self) -> Iterator[Metric]:
        return iter(())

    def collect(self) -> Iterator[Metric]:
        info = GaugeMetricFamily("swarm_node_info", "Always 1; the label is this node's hostname", labels=["node_name"])
        info.add_metric([os.uname().nodename], 1)
        yield info
        yield GaugeMetricFamily("swarm_agent_connected", "Whether a manager is connected", self._node.connected)
        text = "Tasks that ended although they should run"
        yield _counter("swarm_agent_early_task_ends", text, "service_name", self._node.early_ends)
        text = "Tasks that were killed after their stop_grace_period"
        yield _counter("swarm_agent_killed_tasks", text, "service_name", self._node.kills)
        text = "Tasks that this node has ended because it ran out of memory"
        yield _counter("swarm_agent_memory_evictions", text, "service_name", self._node.evictions)
        text = "Rules, routes or links restored after another program's change"
        yield _counter("swarm_agent_network_repairs", text, "part", self._node.repairs)
        text = "Probed nodes from which or to which the packets of networks are lost"
        yield GaugeMetricFamily("swarm_agent_blocked_peers", text, self._node.blocked_peers)
        text = "Used share of a disk with the daemon's state, images or volumes: the larger of bytes and inodes"
        disks = GaugeMetricFamily("swarm_agent_disk_used_ratio", text, labels=["path"])
        for path, space in self._node.disks.items():
            disks.add_metric([str(path)], space.share)
        yield disks
        manager = self._node.manager
        yield GaugeMetricFamily("swarm_node_manager", "Whether this node is a manager", manager is not None)
        if manager is None:
            return
        yield from of_manager.state_metrics(manager)


def _counter(name: str, text: str, label: str, counts: Mapping[str, int]) -> Metric:
    family = CounterMetricFamily(name, text, labels=[label])
    for value, count in counts.items():
        family.add_metric([value], count)
    return family
