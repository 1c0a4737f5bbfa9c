"""The list of services on the pages Home, Stack and Find."""

from collections.abc import Iterable
from dataclasses import dataclass

from pyswarm.client.formatting import natural_sort_key
from pyswarm.client.texts.services import STOP_PHASES, mode_and_replicas
from pyswarm.client.workloads import main_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.autoscale import range_of
from pyswarm.dashboard.views.canary import step_text
from pyswarm.dashboard.views.cron import cron_state
from pyswarm.dashboard.views.figures import usage_columns
from pyswarm.dashboard.views.images import image_name, show_image
from pyswarm.dashboard.views.parts import Cell, Column, Context, Tone, View, cell, link, table, views_in
from pyswarm.dashboard.views.ports import service_ports
from pyswarm.dashboard.views.routes import route_links, routes_by_service
from pyswarm.dashboard.views.tasks import is_between_runs

_UPDATES: dict[str, tuple[str, Tone]] = {
    "updating": ("updating", "busy"),
    "rollback_started": ("rolling back", "busy"),
    "paused": ("paused", "bad"),
    "rollback_paused": ("rollback paused", "bad"),
    "rollback_completed": ("rolled back", "busy"),
}
"""Words and tones for the states of an update. Other states need no attention."""
_IN_PROGRESS = ("updating", "rolling-back")


@dataclass(frozen=True)
class Row:
    service: api.Service
    status: api.ServiceStatus
    update: View
    """The cell with the state of the last update."""

    @property
    def id(self) -> str:
        return self.service["ID"]

    @property
    def name(self) -> str:
        return self.service["Spec"]["Name"]

    @property
    def missing(self) -> int:
        return max(0, int(self.status["Desired"] - self.status["Running"]))


def services_table(context: Context, services: Iterable[api.Service], title: str = "Services", empty: str = "") -> View:
    """Return a table of services, those with missing tasks first."""
    rows = [row_of(context.cluster, service) for service in services]
    rows.sort(key=lambda row: (not row.missing, natural_sort_key(row.name)))
    routes = routes_by_service(context.cluster)

    def addresses(row: Row) -> Cell:
        cells = (route_links(routes.get(row.id, ())), service_ports(context.cluster, row.service))
        items = [item for found in cells if isinstance(found, dict) for item in views_in(found, "items")]
        return {"items": items} if items else ""

    usage: list[Column[Row]] = usage_columns(context.usage.services, lambda row: row.id)
    columns: list[Column[Row]] = [
        Column("Service", lambda row: cell(row.name, to=link("service", row.name)), lambda r: natural_sort_key(r.name)),
        Column("Running", show_count, lambda row: row.status["Running"] - row.status["Desired"]),
        Column("Kind", lambda row: _kind(row.service), is_minor=True),
        *usage,
        Column(
            "Image",
            lambda row: image_cell(context.cluster, row.service),
            lambda r: image_of(r.service),
            is_minor=True,
            is_long=True,
        ),
        Column("Routes and ports" if routes else "Ports", addresses, is_minor=True, is_long=bool(routes)),
        Column("Update", lambda row: row.update, lambda row: str(row.update["text"]), is_minor=True),
    ]
    return table(context.page, columns, rows, lambda row: row.id, title=title, empty=empty)


def _kind(service: api.Service) -> Cell:
    """Return what decides the number of tasks, if this is not the user."""
    if "Cron" in service:
        return f"cron {service['Cron']['Schedule']}"
    if "Autoscale" in service:
        return f"autoscale {range_of(service)}"
    return (main := main_of(service["Spec"])) and cell(f"sidecar of {main}", to=link("service", main))


def row_of(cluster: Cluster, service: api.Service) -> Row:
    state, status = (service.get("UpdateStatus") or {}).get("State", ""), cluster.status_of(service)
    text, tone = _UPDATES.get(state, ("", ""))
    if state == "rollback_completed" and not status.get("UpdateFailure"):
        tone = "idle"  # it was requested. If a release has done so, that release has the warning
    if state == "rollback_paused" and status["Phase"] == "running":  # its tasks have recovered
        text, tone = _UPDATES["rollback_completed"]
    if service.get("Canary"):
        text = step_text(service["Canary"])
    elif status["Phase"] in _IN_PROGRESS:
        text = f"{text}, {status['Done']}/{status['Total']} new" if text else ""
    return Row(service, status, cell(text, tone=tone))


def show_count(row: Row) -> View:
    """Return the cell with the number of running tasks, such as `2/3`; for an idle cron job, its last result."""
    if row.status["Phase"] in STOP_PHASES:
        return cell(row.status["Phase"], tone="idle")
    if is_between_runs(row.service):
        return cron_state(row.service["Cron"])
    counts = api.TaskCounts(
        RunningTasks=row.status["Running"], DesiredTasks=row.status["Desired"], CompletedTasks=row.status["Completed"]
    )
    _, text = mode_and_replicas({**row.service, "ServiceStatus": counts})
    if row.status["Phase"] == "complete":
        return cell(text if "JobStatus" in row.service else "complete", tone="good")
    if row.missing:
        return cell(text, tone="busy" if row.status["Running"] else "bad")
    return cell(text, tone="good" if any(counts.values()) else "idle")


def image_of(service: api.Service) -> str:
    return image_name(service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"])


def image_cell(cluster: Cluster, service: api.Service) -> Cell:
    return show_image(cluster, service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"])


def pinned_image(service: api.Service) -> str:
    """Return the service's image if it has a tag and a digest, else an empty string."""
    image = service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]
    name, _, digest = image.partition("@")
    return image if digest and ":" in name.rpartition("/")[2] else ""
