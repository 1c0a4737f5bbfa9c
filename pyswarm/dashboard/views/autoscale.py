"""The range, the last step and the load of an autoscaled service."""

from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import seconds_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import View, cell, facts

_LOADS = ApiPath[list[api.AutoscaleStatus]]("/pyswarm/stats/autoscale")


def autoscale_reads(service: api.Service) -> list[str]:
    return [_LOADS] if "Autoscale" in service else []


def range_of(service: api.Service) -> str:
    return f"{service['Autoscale']['Minimum']}-{service['Autoscale']['Maximum']}"


def autoscale_facts(service: api.Service) -> list[View]:
    if "Autoscale" not in service:
        return []
    step = service["Autoscale"].get("LastStep")
    last = step and cell(f"{step['From']} -> {step['To']} ({step['Reason']})", at=seconds_of(step["Time"]))
    return facts(Autoscale=range_of(service), Last_step=last)


def load_plots(cluster: Cluster, service: api.Service) -> list[View]:
    """Return a plot with the replicas and the load, in percent of its target. Of several loads, the highest decides."""
    if "Autoscale" not in service:
        return []
    statuses = (item for item in cluster.response(_LOADS) or () if item["ServiceID"] == service["ID"])
    loads = [load for status in statuses for load in status["Loads"] if load["Target"]]
    load = max(loads, key=lambda load: load["Value"] / load["Target"], default=None)
    replicas = service["Spec"]["Mode"]["Replicated"]["Replicas"]
    return [
        {
            "title": "Load",
            "text": load["Text"] if load else "not measured",
            "value": 100 * load["Value"] / load["Target"] if load else None,
            "unit": "percent",
            "least": 100,
            "target": 100,
            "plot": f"Load {service['ID']}",
            "second": {
                "title": "Replicas",
                "text": str(replicas),
                "value": replicas,
                "limit": service["Autoscale"]["Maximum"],
                "plot": f"Replicas {service['ID']}",
            },
        }
    ]
