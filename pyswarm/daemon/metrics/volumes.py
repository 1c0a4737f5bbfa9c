"""The metrics of the cluster's volumes and of folders with a home, which each manager exports."""

from collections.abc import Iterator

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from core.clock import SECOND
from core.model import HostPath, NodeState, Volume
from core.settings.volumes import Policy, settings_of
from manager.rules.bindings import policy_of
from manager.state.store import View
from manager.storage.volumes.homes import is_missing, report_of
from manager.storage.volumes.runs import interval_at, is_overdue

_OF_RUNS = {
    "data_timestamp_seconds": "Time of the data in the newest complete {}; 0 if there is none",
    "interval_seconds": "Interval of the volume's {}",
    "failures": "How often in a row the {} has failed",
    "overdue": "Whether the {} is overdue",
    "pause_seconds": "How long the latest {} has paused or stopped the containers",
}
HELP = {
    "home_up": "Whether the node with the volume's data is ready",
    "missing": "Whether the volume's home has lost the data",
    "size_bytes": "Size of the volume",
    "started_without_data": "Whether a task has started with an empty volume while the data is on another node",
    "transfer_active": "Whether the volume is being moved or restored",
    **{f"backup_{name}": text.format("backup") for name, text in _OF_RUNS.items()},
    "backup_unreadable": "Whether the newest backup does not count, because no other node has been able to read it",
    **{f"standby_{name}": text.format("standby copy") for name, text in _OF_RUNS.items()},
}


def volume_metrics(view: View, now: int) -> Iterator[Metric]:
    """Yield the metrics of all bound volumes at the time `now` (ns)."""
    families: dict[str, GaugeMetricFamily] = {}
    for volume in view.all(Volume):
        if volume.removed or policy_of(view, volume.labels) is Policy.ANY:
            continue
        for name, value in _values(view, volume, now):
            if name not in families:
                families[name] = family(name)
            families[name].add_metric([volume.spec.name, volume.hostname if volume.node_id else ""], value)
    yield from families.values()


def path_metric(view: View) -> Metric:
    """Return the metric of the folders whose data is on their home's own disk."""
    text = "Whether the node with the data of a written folder is ready"
    metric = GaugeMetricFamily("swarm_path_home_up", text, labels=["path", "home"])
    for path in view.all(HostPath):
        if path.is_home and not path.state.is_network:
            metric.add_metric([path.spec.name, path.hostname], _is_ready(view, path.node_id))
    return metric


def family(name: str) -> GaugeMetricFamily:
    """Return the metric for a key of HELP, without samples."""
    return GaugeMetricFamily(f"swarm_volume_{name}", HELP[name], labels=["volume", "home"])


def _is_ready(view: View, node_id: str) -> bool:
    node = view.node(node_id)
    return node is not None and node.status.state is NodeState.READY


def _values(view: View, volume: Volume, now: int) -> Iterator[tuple[str, float]]:
    if volume.has_data:
        yield "home_up", _is_ready(view, volume.node_id)
    yield "missing", is_missing(view, volume)
    if (local := report_of(view, volume)) is not None:
        yield "size_bytes", local.size
    yield "started_without_data", volume.left is not None and not volume.left.is_other_copy
    yield "transfer_active", volume.transfer is not None and volume.transfer.is_active
    settings, backup, check = settings_of(volume.labels), volume.backup, volume.backup_check
    if settings.backup is not None:
        yield "backup_unreadable", bool(check.failures)
    counted = {"backup": min(backup.data_at, check.read_at)} if check.failures else {}
    for kind, plan, runs in (("backup", settings.backup, backup), ("standby", settings.standby, volume.standby)):
        if plan is not None:
            yield f"{kind}_data_timestamp_seconds", counted.get(kind, runs.data_at) / SECOND
            yield f"{kind}_interval_seconds", interval_at(plan, now) / SECOND
            yield f"{kind}_failures", runs.failures
            yield f"{kind}_overdue", is_overdue(runs, plan, now)
            yield f"{kind}_pause_seconds", runs.pause / SECOND
