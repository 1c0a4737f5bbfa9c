"""The page of a service: its tasks, log, settings and history."""

import shlex

from core.settings import quorum
from core.settings.labels import STACK
from pyswarm.client.formatting import seconds_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.autoscale import autoscale_facts, autoscale_reads, load_plots
from pyswarm.dashboard.views.buttons import service_buttons
from pyswarm.dashboard.views.canary import canary_parts
from pyswarm.dashboard.views.cron import cron_facts, runs_tables
from pyswarm.dashboard.views.figures import plots
from pyswarm.dashboard.views.history import events_table, history_of
from pyswarm.dashboard.views.last_day import last_day_of, last_day_parts
from pyswarm.dashboard.views.parts import Cell, Context, Page, View, age, cell, facts, link, missing, tabs, unread
from pyswarm.dashboard.views.placement import placement_table
from pyswarm.dashboard.views.ports import service_ports
from pyswarm.dashboard.views.problems import explanation_of, problem_parts
from pyswarm.dashboard.views.reasons import marked_up
from pyswarm.dashboard.views.routes import route_links, routes_by_service, routes_tables
from pyswarm.dashboard.views.services import image_cell, image_of, pinned_image, row_of, show_count
from pyswarm.dashboard.views.settings import settings_parts
from pyswarm.dashboard.views.sidecars import sidecar_facts
from pyswarm.dashboard.views.task_table import tasks_table
from pyswarm.dashboard.views.tasks import Slot, is_between_runs, is_running, is_unhealthy, is_wanted, log_part, slots
from pyswarm.dashboard.views.volume_table import volumes_of, volumes_tables

TABS = {
    "": "Tasks",
    "logs": "Logs",
    "day": "Last day",
    "history": "History",
    "settings": "Settings",
    "placement": "Placement",
}


def find_service(cluster: Cluster, page: Page) -> api.Service | None:
    """Return the service that the page shows, or None if it does not exist."""
    name = page.path[1] if len(page.path) > 1 else ""
    return next((item for item in cluster.services.values() if name in (item["Spec"]["Name"], item["ID"])), None)


def service_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of further API calls that the page needs."""
    service = find_service(cluster, page)
    if service is None:
        return []
    reads: dict[str, list[str]] = {
        "day": [last_day_of("services", service["ID"])],
        "history": [history_of(service["ID"])],
        "placement": [explanation_of(service["ID"])],
    }
    return reads.get(_tab(page), autoscale_reads(service))


def service_page(context: Context) -> View:
    cluster, page = context.cluster, context.page
    service = find_service(cluster, page)
    if service is None:
        return {**missing("service", page.path[1]), "area": "services"}
    name = service["Spec"]["Name"]
    parts = {
        "": _tasks,
        "logs": _logs,
        "day": _last_day,
        "history": _history,
        "settings": settings_parts,
        "placement": _placement,
    }
    return {
        "title": name,
        "area": "services",
        "heading": {
            "facts": _facts(cluster, service),
            "tabs": tabs(page, ("service", name), TABS),
            "actions": service_buttons(service, cluster.has_terminal) if context.has_buttons(name) else None,
        },
        "parts": parts[_tab(page)](context, service),
    }


def _tab(page: Page) -> str:
    return page.path[2] if len(page.path) > 2 and page.path[2] in TABS else ""


def _facts(cluster: Cluster, service: api.Service) -> list[View]:
    row, stack = row_of(cluster, service), (service["Spec"].get("Labels") or {}).get(STACK, "")
    state = facts(**{"Last run" if is_between_runs(service) else "Running": show_count(row)})
    others = facts(
        Quorum=_quorum(cluster, service),
        Image=image_cell(cluster, service),
        Routes=route_links(routes_by_service(cluster).get(service["ID"], ())),
        Ports=service_ports(cluster, service),
        Stack=cell(stack, to=link("stack", stack)) if stack else "",
        Update=row.update,
        Changed=age(seconds_of(service["UpdatedAt"])),
    )
    return [*state, *cron_facts(service), *autoscale_facts(service), *sidecar_facts(cluster, service), *others]


def _quorum(cluster: Cluster, service: api.Service) -> Cell:
    needed = quorum.FAMILY.valid(service["Spec"].get("Labels") or {})
    if needed is None:
        return ""
    tasks = cluster.tasks_of.get(service["ID"], {}).values()
    healthy = sum(is_running(cluster, task) and not is_unhealthy(task) for task in tasks)
    text = f"{healthy} healthy, {needed.size} needed"
    if healthy < needed.size:
        return cell(text, tone="bad")
    return cell(text, tone="good" if healthy > needed.size else "busy")


def _tasks(context: Context, service: api.Service) -> list[View]:
    tasks = context.cluster.tasks_of.get(service["ID"], {}).values()
    shown = [slot for slot in slots(service, tasks) if is_wanted(slot.task) or slot.last_failure]
    if any("ScheduledAt" in task for task in tasks):  # each run of a cron job has its own result and log
        shown = [Slot(task) for task in tasks]
    return [
        *problem_parts(context),
        *_newer_image(context.cluster, service),
        *canary_parts(service),
        *plots(context.usage.services.get(service["ID"]), service["ID"], load_plots(context.cluster, service)),
        *runs_tables(context, service),
        tasks_table(context, shown, title="Tasks" if "Cron" in service else "", empty="The service has no tasks."),
        *routes_tables(context, [service]),
        *volumes_tables(context, volumes_of(context.cluster, [service])),
    ]


def _newer_image(cluster: Cluster, service: api.Service) -> list[View]:
    """Return a hint if the registry now has another image (digest) for the tag of the service's image."""
    image = pinned_image(service)
    name, _, digest = image.partition("@")
    if cluster.digests.get(image, digest) == digest:
        return []
    command = shlex.join(("pyswarm", "service", "update", "--image", name, service["Spec"]["Name"]))
    return [{"kind": "text", "text": f"The registry has a newer {image_of(service)}:", "command": command}]


def _logs(context: Context, service: api.Service) -> list[View]:
    return [log_part(service, f"/services/{service['ID']}/logs")]


def _last_day(context: Context, service: api.Service) -> list[View]:
    return last_day_parts(context, last_day_of("services", service["ID"]))


def _placement(context: Context, service: api.Service) -> list[View]:
    path = explanation_of(service["ID"])
    explanation = context.cluster.response(path)
    if explanation is None:
        return [unread(context.cluster, path)]
    texts = [marked_up(text) for text in (explanation["Message"], *explanation.get("Volumes", ()))]
    return [*({"kind": "text", **text} for text in texts), placement_table(context, explanation)]


def _history(context: Context, service: api.Service) -> list[View]:
    path = history_of(service["ID"])
    response = context.cluster.response(path)
    if response is None:
        return [unread(context.cluster, path)]
    return [events_table(context, response["Events"], "Last hour")]
