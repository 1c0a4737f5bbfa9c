"""The metrics that only a manager exports. A worker does not load this module."""

import asyncio
import time
from collections.abc import Iterator

from prometheus_client import generate_latest
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from core.errors import PyswarmError
from core.logs import logger
from manager.server.manager import Manager
from pyswarm.daemon.metrics.cluster import LeaderCollector, total_metrics
from pyswarm.daemon.metrics.images import image_metrics
from pyswarm.daemon.metrics.precautions import precaution_metrics
from pyswarm.daemon.metrics.releases import release_metric
from pyswarm.daemon.metrics.routes import RouteCollector, TrafficCollector, certificate_metrics
from pyswarm.daemon.metrics.teams import team_metrics
from pyswarm.daemon.metrics.volumes import path_metric, volume_metrics
from pyswarm.daemon.metrics.workloads import WorkloadCollector

_QUORUM_SECONDS = 5.0
"""Half of Prometheus's default timeout for a scrape."""

log = logger("node")


def state_metrics(manager: Manager) -> Iterator[Metric]:
    """Yield the metrics that each manager reads from its store."""
    yield GaugeMetricFamily("swarm_manager_leader", "Whether this manager leads", manager.is_leader)
    yield GaugeMetricFamily("swarm_raft_applied_index", "Index of the last applied log entry", manager.store.index)
    yield from total_metrics(manager.store)
    yield from volume_metrics(manager.store, time.time_ns())
    yield path_metric(manager.store)
    yield from image_metrics(manager.store)
    yield release_metric(manager.store)
    yield from team_metrics(manager.store)
    yield from precaution_metrics(manager.store)
    yield from certificate_metrics(manager.store, time.time_ns())


async def traffic_metrics(manager: Manager) -> bytes:
    return await asyncio.to_thread(generate_latest, TrafficCollector(manager.store, manager.traffic.route_totals()))


async def leader_metrics(manager: Manager) -> bytes:
    """Return the metrics of each service and node, or nothing if a quorum does not confirm that they are current."""
    try:
        async with asyncio.timeout(_QUORUM_SECONDS):
            services = await manager.control.list_services({})
            routing = await manager.control.routing_status([])
            autoscaling = await manager.control.autoscale_status([])
    except (PyswarmError, TimeoutError) as error:
        log.info("the metrics of services and nodes are left out", reason=str(error) or "no quorum has answered")
        return b""
    now = time.time_ns()
    collectors = (
        LeaderCollector(manager.store, services),
        RouteCollector(manager.store, routing, now),
        WorkloadCollector((service for service, _ in services), autoscaling, now),
    )
    return b"".join([await asyncio.to_thread(generate_latest, collector) for collector in collectors])
