"""The page of metrics, from the daemon's collectors."""

from collections.abc import Iterable, Iterator
from types import SimpleNamespace
from typing import Any

from prometheus_client.metrics_core import Metric

from core.model import Resources
from core.model.traffic import NO_REPORTS
from manager.state.store import Store
from pyswarm.daemon.metrics import volumes
from pyswarm.daemon.metrics.cluster import LeaderCollector
from pyswarm.daemon.metrics.containers import SampleCollector
from pyswarm.daemon.metrics.routes import RouteCollector, TrafficCollector
from pyswarm.daemon.metrics.server import NodeCollector
from pyswarm.daemon.metrics.workloads import WorkloadCollector
from scripts.reference.markdown import code, escaped, table
from worker.usage.sample import Machine, Sample

_INTRO = """# Metrics

Each daemon serves `/metrics` in Prometheus's text format, on the address in `pyswarm daemon --metrics-addr`.
[A guide](../guides/monitoring.md#prometheus) sets up the alerts. Besides the metrics below, each daemon has
the standard `process_` metrics of its own process. A metric is a gauge, unless its row says otherwise."""


def blocks() -> Iterator[str]:
    of_worker = _of_node(None)
    of_manager = _of_node(SimpleNamespace(is_leader=True, store=Store()))[len(of_worker) :]
    yield _INTRO
    yield "## Every node"
    yield _table(of_worker)
    yield "## Every manager"
    yield "A task on a node that is down has the state `unknown`."
    yield _table(of_manager)
    yield "## The leader"
    yield "Only the leader serves these metrics, so a sum counts nothing twice. Let Prometheus scrape all managers."
    yield _table([*LeaderCollector(Store(), ()).collect(), *RouteCollector(Store(), NO_REPORTS, 0).collect()])
    yield "## Cron jobs and autoscaling"
    yield "Only the leader serves these metrics. The label `metric` is `cpu`, `memory` or `requests`."
    yield _table(WorkloadCollector((), (), 0).collect())
    yield "## Requests of routes"
    yield (
        "Each manager counts the requests that the routers report while it leads. Sum the rates of all managers, as in "
        "`sum by (route) (rate(swarm_route_requests_total[5m]))`. Requests are not counted while there is no leader."
    )
    yield _table(TrafficCollector(Store(), ()).collect())
    yield "## Volumes"
    yield "Every manager serves these metrics. Those of backups and standby copies need a schedule."
    yield _table(map(volumes.family, volumes.HELP))
    yield "## Containers"
    of_containers = list(SampleCollector(Sample(0, Machine(0, 0, 0, 0), (), 0, Resources()), 0).collect())
    shared = _labels(of_containers[-1])
    yield (
        "Every node serves these metrics for the containers of its tasks, with cAdvisor's names. The series with "
        '`id="/"` are those of the whole node. All `container_` metrics have these labels:'
    )
    yield code(*shared)
    yield _table(of_containers, without=shared)


def _of_node(manager: object) -> list[Metric]:
    node: Any = SimpleNamespace(
        manager=manager, connected=True, early_ends={}, kills={}, evictions={}, repairs={}, blocked_peers=0, disks={}
    )
    return list(NodeCollector(node).collect())


def _labels(metric: Any) -> tuple[str, ...]:
    return tuple(metric._labelnames)  # a metric without samples has its labels nowhere else


def _table(metrics: Iterable[Metric], without: tuple[str, ...] = ()) -> str:
    """Return the metrics as a table. Labels that all of them have stand above it."""
    labelled = [(metric, _labels(metric)) for metric in metrics]
    shared = [label for label in labelled[0][1] if all(label in labels for _, labels in labelled)]
    rows = []
    for metric, labels in labelled:
        name = metric.name + "_total" * (metric.type == "counter")
        own = ", ".join(label for label in labels if label not in (*shared, *without))
        kind = "" if metric.type == "gauge" else f" ({metric.type})"
        rows.append((code(f"{name}{{{own}}}" if own else name), escaped(metric.documentation) + kind))
    return (f"All have the labels {code(*shared)}.\n\n" if shared else "") + table(("metric", "value"), rows)
