"""The links between main services and their sidecars."""

from pyswarm.client.formatting import seconds_of
from pyswarm.client.workloads import main_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import Cell, View, cell, facts, link
from pyswarm.dashboard.views.tasks import name_of


def sidecar_facts(cluster: Cluster, service: api.Service) -> list[View]:
    main = main_of(service["Spec"])
    return facts(Sidecar_of=main and _link(main), Sidecars=_items(list(map(_link, sidecar_names(cluster, service)))))


def sidecar_names(cluster: Cluster, service: api.Service) -> list[str]:
    name = service["Spec"]["Name"].lower()
    return sorted(
        other["Spec"]["Name"] for other in cluster.services.values() if main_of(other["Spec"]).lower() == name
    )


def group_facts(cluster: Cluster, task: api.ShortTask) -> list[View]:
    """Return links to the main task of a sidecar's task, or to the sidecars of a main task."""

    def to(other: api.ShortTask) -> View:
        return cell(name_of(cluster, other), to=link("task", other["ID"]))

    main = cluster.tasks.get(task.get("MainTask", {}).get("ID", ""))
    beside = (
        other for other in cluster.tasks.values() if "MainTask" in other and other["MainTask"]["ID"] == task["ID"]
    )
    newest = {other["ServiceID"]: other for other in sorted(beside, key=lambda other: seconds_of(other["CreatedAt"]))}
    return facts(Main_task=main and to(main), Sidecars=_items(list(map(to, newest.values()))))


def _link(name: str) -> View:
    return cell(name, to=link("service", name))


def _items(cells: list[View]) -> Cell:
    return {"items": cells} if cells else ""
