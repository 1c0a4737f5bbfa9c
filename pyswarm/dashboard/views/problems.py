"""Finds what needs the user's attention."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from core.labels import STACK
from core.volumes import Policy
from pyswarm.client.formatting import natural_sort_key, seconds_of
from pyswarm.client.texts.findings import WARNING, findings_of, problems_in
from pyswarm.client.texts.reasons import objections
from pyswarm.dashboard.cluster import Cluster, Json
from pyswarm.dashboard.views.cron import cron_trouble
from pyswarm.dashboard.views.images import name_of
from pyswarm.dashboard.views.parts import Page, Tone, cell, link
from pyswarm.dashboard.views.reasons import split_reason, with_commands
from pyswarm.dashboard.views.routes import route_reads, routes_by_service
from pyswarm.dashboard.views.tasks import (
    FAILED,
    counts_of,
    is_running,
    is_unreachable,
    is_wanted,
    node_name,
    state_since,
)
from pyswarm.dashboard.views.volume_problems import volume_problems, without_repeats
from pyswarm.dashboard.views.volume_table import volumes_of, volumes_on

_SETTLING_SECONDS = 10.0
"""New tasks may take this long to start before they are shown as a problem."""
_RECENT_SECONDS = 300.0
"""Tasks that failed longer ago do not count."""
_STABLE_SECONDS = 60.0
"""If tasks have failed repeatedly, their successors must run for this time before the problem counts as over."""
_EXPLAINED = 10
"""The maximum number of services whose problems a page explains. Each explanation costs the manager some work."""
_CHECKED = 20
"""The maximum number of other services whose findings a page reads. Each costs a request to a node."""
_PAUSED = {"paused": "the update is paused", "rollback_paused": "the rollback is paused"}


@dataclass(frozen=True)
class Problem:
    key: str
    name: str
    to: str
    text: str
    """What is wrong."""
    tone: Tone = "bad"
    since: float = 0.0
    """In seconds since 1970; 0 if it is unknown."""
    reasons: Sequence[str] = ()
    """Remedies and further problems. Most end with a command that helps."""
    details: Sequence[str] = ()
    """Lines with the output of a task or of its health check."""
    service_id: str = ""

    def show(self, page: Page) -> Json:
        """Return the problem for the browser. On the page of the object itself, leave out the name."""
        is_named = self.to != link(*page.path)
        return {
            "key": self.key,
            "title": cell(self.name, to=self.to, tone=self.tone) if is_named else "",
            **with_commands(self.text),
            "tone": self.tone,
            "at": self.since,
            "reasons": [split_reason(reason) for reason in self.reasons],
            "details": "\n".join(self.details),
            "logs": link("service", self.name, "logs") if is_named and self.service_id else "",
        }


def explanation_of(service_id: str) -> str:
    """Return the path of the API's call that explains where the tasks of a service can run."""
    return f"/pyswarm/services/{service_id}/explain"


def problem_reads(cluster: Cluster, page: Page, now: float) -> list[str]:
    """Return the paths of the API's calls that tell what is wrong with the services on the page."""
    services = sorted(cluster.services.values(), key=lambda item: natural_sort_key(item["Spec"]["Name"]))
    kind, name = (*page.path, "", "")[:2]
    if kind == "service":
        services = [item for item in services if name in (item["ID"], item["Spec"]["Name"])]
    elif kind == "stack":
        services = [item for item in services if (item["Spec"].get("Labels") or {}).get(STACK) == name]
    elif kind:
        return []
    suspects = dict.fromkeys(item["ID"] for item in services if _is_suspect(cluster, item, now))
    routes = _route_problems(cluster)
    services.sort(key=lambda item: (item["ID"] not in routes, not _may_hide_problem(cluster, item)))
    others = [item["ID"] for item in services if item["ID"] not in suspects]
    return [*map(explanation_of, list(suspects)[:_EXPLAINED]), *map(_findings_of, others[:_CHECKED])]


def all_problems(cluster: Cluster, now: float) -> list[Problem]:
    """Return what needs attention: nodes first, then volumes and images, then services."""
    return [
        *_of_nodes(cluster),
        *problems_of_volumes(cluster.volumes.values()),
        *_of_images(cluster),
        *_of_services(cluster, now),
    ]


def problems_of_services(cluster: Cluster, services: Sequence[Json], now: float) -> list[Problem]:
    """Return the problems of the services, then those of their volumes."""
    ids = {service["ID"] for service in services}
    own = [problem for problem in _of_services(cluster, now) if problem.service_id in ids]
    return [*own, *problems_of_volumes(volumes_of(cluster, services))]


def problems_of_volumes(volumes: Iterable[Json]) -> list[Problem]:
    affected = sorted((item for item in volumes if item["Problems"]), key=lambda item: natural_sort_key(item["Name"]))
    return [
        Problem(f"volume {item['ID']}", item["Name"], link("volume", item["Name"]), first, reasons=others)
        for item in affected
        for first, *others in [item["Problems"]]
    ]


def _of_images(cluster: Cluster) -> Iterator[Problem]:
    """Yield one problem for all images that lack copies, because a node that is down affects most of them."""
    affected = sorted((item for item in cluster.images.values() if item["Problem"]), key=lambda item: item["Copies"])
    if affected:
        first, more = affected[0], len(affected) - 1
        others = [f"{more} more {'lacks' if more == 1 else 'lack'} copies"] if more else []
        tone: Tone = "busy" if first["Copies"] else "bad"
        yield Problem("images", "Images", link("images"), f"{name_of(first)} {first['Problem']}", tone, reasons=others)


def _of_nodes(cluster: Cluster) -> Iterator[Problem]:
    managers = [node for node in cluster.nodes.values() if node.get("ManagerStatus")]
    reachable = sum(node["ManagerStatus"]["Reachability"] == "reachable" for node in managers)
    for node in sorted(cluster.nodes.values(), key=lambda node: natural_sort_key(node_name(cluster.nodes, node["ID"]))):
        name, status = node_name(cluster.nodes, node["ID"]), node["Status"]
        to, key = link("node", node["ID"]), f"node {node['ID']}"
        is_manager = node.get("ManagerStatus") is not None
        if is_manager and node["ManagerStatus"]["Reachability"] != "reachable":
            spare = reachable - (len(managers) // 2 + 1)
            effect = f"the cluster can lose {spare} more" if spare > 0 else "one more failure stops all changes"
            yield Problem(key, name, to, f"manager cannot be reached; {reachable} of {len(managers)} answer: {effect}")
        elif status["State"] != "ready":
            used = (volume for volume in volumes_on(cluster, node["ID"]) if volume["Services"])
            has_waiting = any(Policy(volume["Placement"]).waits for volume in used)
            has_folders = any(path["NodeID"] == node["ID"] and path["Services"] for path in cluster.paths.values())
            data = " and ".join(["volumes"] * has_waiting + ["folders"] * has_folders)
            but = f", except those that stay with its {data}" if data else ""
            effect = f"its tasks run on other nodes if there is room{but}"
            yield Problem(key, name, to, f"node is {status['State']}: {effect}")
        elif status.get("Message"):
            yield Problem(key, name, to, status["Message"], tone="busy")


def _of_services(cluster: Cluster, now: float) -> Iterator[Problem]:
    routes = _route_problems(cluster)
    for service in sorted(cluster.services.values(), key=lambda item: natural_sort_key(item["Spec"]["Name"])):
        name, since = service["Spec"]["Name"], _problem_since(cluster, service, now)
        paths = (explanation_of(service["ID"]), _findings_of(service["ID"]))
        response = cluster.responses.get(paths[0] if _is_suspect(cluster, service, now) else paths[1])
        problems = problems_in(findings_of(response)) if response else []
        if response is None or "Findings" not in response:
            problems = routes.get(service["ID"], [])[:1]
            lines = [*_unexplained(cluster, service, since, now), *(item["Message"] for item in problems)]
        else:
            lines = [line for item in problems for line in _lines(item, response)]
        if lines := without_repeats(cluster, service, [*lines, *volume_problems(cluster, service)]):
            yield Problem(
                f"service {service['ID']}",
                name,
                link("service", name),
                lines[0],
                tone="busy" if problems and problems[0]["Severity"] == WARNING else "bad",
                # A finding about failures has its own period, which includes the tasks that were deleted.
                since=0 if any(item["Kind"] == "failures" for item in problems) else since or 0,
                reasons=lines[1:],
                details=[line for item in problems for line in item.get("Details", ())],
                service_id=service["ID"],
            )


def _route_problems(cluster: Cluster) -> dict[str, list[Json]]:
    """Return the errors and warnings in the list of routes, by the ID of their service."""
    return {
        service_id: problems
        for service_id, routes in routes_by_service(cluster).items()
        if (problems := problems_in(finding for route in routes for finding in route["Findings"]))
    }


def _lines(finding: Json, explanation: Json) -> list[str]:
    of_nodes = objections(explanation) if finding["Kind"] == "placement" else []
    return [finding["Message"], *filter(None, [finding.get("Remedy")]), *of_nodes]


def _unexplained(cluster: Cluster, service: Json, since: float | None, now: float) -> list[str]:
    """Return what is wrong with a service whose findings were not read."""
    update, counts = service.get("UpdateStatus") or {}, counts_of(cluster, service)
    if paused := _PAUSED.get(update.get("State", "")):
        return [": ".join(filter(None, (paused, update.get("Message", ""))))]
    if error := service.get("Blocked") or service.get("Error"):
        return [error]
    if trouble := cron_trouble(service, now):
        return [trouble.text]
    if since is None:
        return []
    is_short = counts.running < counts.desired
    return [f"{counts.running} of {counts.desired} tasks run" if is_short else "its tasks keep failing"]


def _is_suspect(cluster: Cluster, service: Json, now: float) -> bool:
    """Return whether the state that all pages share shows a problem of the service."""
    is_paused = (service.get("UpdateStatus") or {}).get("State") in _PAUSED
    has_error = bool(service.get("Blocked") or service.get("Error"))
    return is_paused or has_error or _problem_since(cluster, service, now) is not None


def _may_hide_problem(cluster: Cluster, service: Json) -> bool:
    """Return whether the service should be checked before others, although no task is missing."""
    if "Cron" in service:  # its status shows its problems
        return False
    tasks = cluster.tasks_of.get(service["ID"], {}).values()
    return (
        "Autoscale" in service
        or bool((service.get("Endpoint") or {}).get("Ports"))
        or bool(route_reads([service], with_traffic=False))
        or (service.get("UpdateStatus") or {}).get("State") == "rollback_completed"
        or not tasks
        or any(task["Status"]["State"] in (*FAILED, "complete") for task in tasks)
    )


def _findings_of(service_id: str) -> str:
    return f"/pyswarm/services/{service_id}/findings"


def _problem_since(cluster: Cluster, service: Json, now: float) -> float | None:
    """Return the time since which tasks of the service fail or do not run; None if all tasks run or are starting."""
    if trouble := cron_trouble(service, now):
        return trouble.since
    # The earlier runs of a cron job say nothing about its present state.
    tasks = [
        task
        for task in cluster.tasks_of.get(service["ID"], {}).values()
        if "ScheduledAt" not in task or is_wanted(task)
    ]
    failures = [
        at for task in tasks if task["Status"]["State"] in FAILED and (at := _since(task)) > now - _RECENT_SECONDS
    ]
    counts = counts_of(cluster, service)
    if counts.running >= counts.desired:
        return min(failures) if len(failures) > 1 and max(failures) > now - _STABLE_SECONDS else None
    if failures:
        return min(failures)
    if lost := [state_since(cluster, task) for task in tasks if is_unreachable(cluster, task)]:
        return min(lost)
    if starting := [_since(task) for task in tasks if is_wanted(task) and not is_running(cluster, task)]:
        return min((at for at in starting if at < now - _SETTLING_SECONDS), default=None)
    run, step = service.get("JobStatus", {}), service.get("Autoscale", {}).get("LastStep", {})
    updated_at = max(map(seconds_of, (service["UpdatedAt"], run.get("LastExecution", ""), step.get("Time", ""))))
    return max(map(_since, tasks), default=updated_at) if updated_at < now - _SETTLING_SECONDS else None


def _since(task: Json) -> float:
    return seconds_of(task["Status"]["Timestamp"])
