"""The metrics of teams, which each manager exports."""

from dataclasses import astuple

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from core.model import Team
from core.settings.teams import RESOURCES
from manager.state.store import View
from manager.teams.quota import usage_of


def team_metrics(view: View) -> list[Metric]:
    text = "What counts against the team's quota: tasks, cpus, memory (bytes), images (bytes) and objects"
    usage = GaugeMetricFamily("swarm_team_usage", text, labels=["team", "resource"])
    quota = GaugeMetricFamily("swarm_team_quota", "The team's quota, if it has one", labels=["team", "resource"])
    for team in view.all(Team):
        for resource, used, most in zip(
            RESOURCES, astuple(usage_of(view, team)), astuple(team.spec.quota), strict=True
        ):
            labels, unit = [team.spec.name, resource.flag], 1e9 if resource.flag == "cpus" else 1
            usage.add_metric(labels, used / unit)
            if most:
                quota.add_metric(labels, most / unit)
    return [usage, quota]
