"""The metrics of the cluster's own backups, of the checks of backups, and of messages. Each manager exports them."""

from collections.abc import Iterator

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from core.clock import SECOND
from core.model import BackupTarget, Notifier
from manager.state.store import View
from manager.storage.targets import cluster_plan


def precaution_metrics(view: View) -> Iterator[Metric]:
    backups = {planned[0].spec.name: planned[0].cluster_backup} if (planned := cluster_plan(view)) else {}
    checks = {target.spec.name: target.check for target in view.all(BackupTarget)}
    for name, noun, runs in (("cluster_backup", "backup of the cluster", backups), ("backup_check", "check", checks)):
        text = f"Time of the last successful {noun}; 0 if there is none"
        times = GaugeMetricFamily(f"swarm_{name}_timestamp_seconds", text, labels=["target"])
        failures = GaugeMetricFamily(
            f"swarm_{name}_failures", f"How often in a row the {noun} has failed", labels=["target"]
        )
        for target, item in runs.items():
            times.add_metric([target], item.data_at / SECOND)
            failures.add_metric([target], item.failures)
        yield from (times, failures)
    failing = GaugeMetricFamily("swarm_notifier_failing", "Whether the last delivery has failed", labels=["notifier"])
    for notifier in view.all(Notifier):
        failing.add_metric([notifier.spec.name], bool(notifier.error))
    yield failing
