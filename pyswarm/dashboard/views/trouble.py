"""Finds what needs the user's attention."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from core.volumes import Policy
from pyswarm.cli.stack.reasons import reasons
from pyswarm.cli.words import natural_sort_key, seconds_of
from pyswarm.dashboard.cluster import Cluster, Json
from pyswarm.dashboard.views.parts import Page, Tone, cell, link
from pyswarm.dashboard.views.reasons import split_reason, with_commands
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
"""New tasks may take this long to start before they are shown as trouble."""
_RECENT_SECONDS = 300.0
"""Tasks that failed longer ago do not count."""
_STABLE_SECONDS = 60.0
"""If tasks have failed repeatedly, their successors must run for this time before the trouble counts as over."""
_PAUSED = {"paused": "the update is paused", "rollback_paused": "the rollback is paused"}


@dataclass(frozen=True)
class Trouble:
    key: str
    name: str
    to: str
    text: str
    """What is wrong."""
    tone: Tone = "bad"
    since: float = 0.0
    """In seconds since 1970; 0 if it is unknown."""
    reasons: Sequence[str] = ()
    """Why some nodes cannot run the tasks. Most reasons end with a command that helps."""
    service_id: str = ""

    def show(self, page: Page) -> Json:
        """Return the trouble for the browser. On the page of the object itself, leave out the name."""
        is_named = self.to != link(*page.path)
        return {
            "key": self.key,
            "title": cell(self.name, to=self.to, tone=self.tone) if is_named else "",
            **with_commands(self.text),
            "at": self.since,
            "reasons": [split_reason(reason) for reason in self.reasons],
            "logs": link("service", self.name, "logs") if is_named and self.service_id else "",
        }


def explanation_of(service_id: str) -> str:
    """Return the path of the API's call that explains where the tasks of a service can run."""
    return f"/pyswarm/services/{service_id}/explain"


def services_in_trouble(cluster: Cluster, now: float) -> list[str]:
    """Return the IDs of services whose tasks fail or do not run, sorted by the services' names.

    A service whose tasks are only starting is left out.
    """
    found = [service for service in cluster.services.values() if _trouble_since(cluster, service, now) is not None]
    return [service["ID"] for service in sorted(found, key=lambda item: natural_sort_key(item["Spec"]["Name"]))]


def troubles(cluster: Cluster, now: float) -> list[Trouble]:
    """Return what needs attention: nodes first, then volumes, then services."""
    return [*_of_nodes(cluster), *troubles_of_volumes(cluster.volumes.values()), *_of_services(cluster, now)]


def troubles_of_services(cluster: Cluster, services: Sequence[Json], now: float) -> list[Trouble]:
    """Return the troubles of the services, then those of their volumes."""
    ids = {service["ID"] for service in services}
    own = [trouble for trouble in _of_services(cluster, now) if trouble.service_id in ids]
    return [*own, *troubles_of_volumes(volumes_of(cluster, services))]


def troubles_of_volumes(volumes: Iterable[Json]) -> list[Trouble]:
    troubled = sorted((item for item in volumes if item["Problems"]), key=lambda item: natural_sort_key(item["Name"]))
    return [
        Trouble(f"volume {item['ID']}", item["Name"], link("volume", item["Name"]), first, reasons=others)
        for item in troubled
        for first, *others in [item["Problems"]]
    ]


def _of_nodes(cluster: Cluster) -> Iterator[Trouble]:
    managers = [node for node in cluster.nodes.values() if node.get("ManagerStatus")]
    reachable = sum(node["ManagerStatus"]["Reachability"] == "reachable" for node in managers)
    for node in sorted(cluster.nodes.values(), key=lambda node: natural_sort_key(node_name(cluster.nodes, node["ID"]))):
        name, status = node_name(cluster.nodes, node["ID"]), node["Status"]
        to, key = link("node", node["ID"]), f"node {node['ID']}"
        is_manager = node.get("ManagerStatus") is not None
        if is_manager and node["ManagerStatus"]["Reachability"] != "reachable":
            spare = reachable - (len(managers) // 2 + 1)
            effect = f"the cluster can lose {spare} more" if spare > 0 else "one more failure stops all changes"
            yield Trouble(key, name, to, f"manager cannot be reached; {reachable} of {len(managers)} answer: {effect}")
        elif status["State"] != "ready":
            used = (volume for volume in volumes_on(cluster, node["ID"]) if volume["Services"])
            has_waiting = any(Policy(volume["Placement"]).waits for volume in used)
            but = ", except those that stay with its volumes" if has_waiting else ""
            effect = f"its tasks run on other nodes if there is room{but}"
            yield Trouble(key, name, to, f"node is {status['State']}: {effect}")
        elif status.get("Message"):
            yield Trouble(key, name, to, status["Message"], tone="busy")


def _of_services(cluster: Cluster, now: float) -> Iterator[Trouble]:
    for service in sorted(cluster.services.values(), key=lambda item: natural_sort_key(item["Spec"]["Name"])):
        name, service_id = service["Spec"]["Name"], service["ID"]
        place = (f"service {service_id}", name, link("service", name))
        update = service.get("UpdateStatus") or {}
        since, problems = _trouble_since(cluster, service, now), volume_problems(cluster, service)
        if paused := _PAUSED.get(update.get("State", "")):
            text = ": ".join(filter(None, (paused, update.get("Message", ""))))
            yield Trouble(*place, text, since=since or 0, service_id=service_id)
        elif error := service.get("Blocked") or service.get("Error"):
            yield Trouble(*place, error, since=since or 0, service_id=service_id)
        elif since is not None:
            counts = counts_of(cluster, service)
            lines = _explained(cluster, service) or [f"{counts.running} of {counts.desired} tasks run"]
            text, *more = without_repeats(cluster, service, [*lines, *problems])
            yield Trouble(*place, text, since=since, reasons=more, service_id=service_id)
        elif own := problems and without_repeats(cluster, service, problems):
            yield Trouble(*place, own[0], reasons=own[1:], service_id=service_id)


def _explained(cluster: Cluster, service: Json) -> list[str]:
    explanation = cluster.answers.get(explanation_of(service["ID"]))
    if explanation is None:
        return []
    errors = {task["Status"].get("Err", "") for task in cluster.tasks_of.get(service["ID"], {}).values()}
    # Nodes with the fewest objections come first.
    nodes = sorted(explanation["Nodes"], key=lambda node: len(node["Objections"]))
    return [line.strip() for line in reasons(service["Spec"]["Name"], "", {**explanation, "Nodes": nodes}, errors)]


def _trouble_since(cluster: Cluster, service: Json, now: float) -> float | None:
    """Return the time since which tasks of the service fail or do not run; None if all tasks run or are starting."""
    tasks = cluster.tasks_of.get(service["ID"], {}).values()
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
    updated_at = seconds_of(service["UpdatedAt"])
    return max(map(_since, tasks), default=updated_at) if updated_at < now - _SETTLING_SECONDS else None


def _since(task: Json) -> float:
    return seconds_of(task["Status"]["Timestamp"])
