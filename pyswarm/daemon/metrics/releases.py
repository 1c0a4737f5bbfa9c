"""The metric of releases, which each manager exports."""

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from core.model import Release
from core.settings.releases import State
from manager.state.store import View


def release_metric(view: View) -> Metric:
    text = f"1 for the state of the stack's newest release, else 0. The states are {', '.join(State)}"
    family = GaugeMetricFamily("swarm_stack_release_state", text, labels=["stack", "state"])
    newest = {release.stack: release for release in sorted(view.all(Release), key=lambda release: release.number)}
    for stack, release in newest.items():
        for state in State:
            family.add_metric([stack, state.value], release.state == state)
    return family
