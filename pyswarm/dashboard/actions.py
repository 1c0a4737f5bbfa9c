"""The changes that the dashboard can make. Each one is a pyswarm command, which the user sees before it runs."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace

from core.errors import FailedPrecondition, InvalidArgument, NotFound
from core.settings.autoscale import LABEL as AUTOSCALE
from core.settings.autoscale import parse_range
from core.settings.cron import PAUSED
from core.settings.labels import STACK
from core.settings.volumes import MOVE_ON_DRAIN, Policy, Sharing, settings_of
from core.words import pluralize
from pyswarm.client.workloads import main_of, with_kept_count
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.plans import DETACH, Plan, Rollback
from pyswarm.dashboard.views.autoscale import range_of
from pyswarm.dashboard.views.buttons import digest, fingerprint
from pyswarm.dashboard.views.canary import errors_text
from pyswarm.dashboard.views.problems import explanation_of
from pyswarm.dashboard.views.releases import releases_of, releases_path
from pyswarm.dashboard.views.settings import difference
from pyswarm.dashboard.views.sidecars import sidecar_names
from pyswarm.dashboard.views.tasks import is_between_runs, is_wanted, node_name
from pyswarm.dashboard.views.volume_table import volumes_of
from pyswarm.dashboard.volume_actions import plan_for_volume

_IMAGE = re.compile(r"[a-zA-Z0-9][\w.:/@-]{0,999}", re.ASCII)
_MAX_DIGITS = 7
_MAX_EXPLAINED = 20
_MAX_NAMED = 5
"""The plan for draining a node names at most this many of the services that no other node can run."""


def reads_for_plan(cluster: Cluster, request: Mapping[str, object]) -> list[str]:
    """Return the paths of API calls whose responses `plan` needs."""
    if request.get("collection") == "stacks":
        return [releases_path(str(request.get("id")))]
    if request.get("action") != "drain":
        return []
    node_id = str(request.get("id"))
    return [explanation_of(service_id) for service_id in list(_tasks_on(cluster, node_id))[:_MAX_EXPLAINED]]


def plan(cluster: Cluster, request: Mapping[str, object]) -> Plan:
    """Return the command for a request of the browser, and its effect. Raise InvalidArgument for a wrong value.

    Raise FailedPrecondition if the object's settings are not those that the user has seen.
    """
    collection, item_id, action = (str(request.get(key)) for key in ("collection", "id", "action"))
    value, shown = str(request.get("value", "")).strip(), request.get("shown")
    if collection == "stacks":
        return _plan_for_stack(item_id, releases_of(cluster, item_id), action, value, shown)
    if collection == "volumes":
        return plan_for_volume(cluster, request)
    if collection == "services" and action in _OF_SERVICES:
        return _OF_SERVICES[action](cluster, _unchanged(cluster, cluster.services.get(item_id), shown), value)
    if collection == "nodes" and action in _OF_NODES:
        return _OF_NODES[action](cluster, _unchanged(cluster, cluster.nodes.get(item_id), shown), value)
    raise InvalidArgument("there is no such action")


def is_within_role(cluster: Cluster, request: Mapping[str, object]) -> bool:
    """Return whether the user's role allows changes of the object that the request names."""
    collection, item_id = request.get("collection"), str(request.get("id"))
    service = cluster.services.get(item_id)
    return cluster.may_change("" if collection == "nodes" else service["Spec"]["Name"] if service else item_id)


def _plan_for_stack(stack: str, releases: Sequence[api.Release], action: str, value: str, shown: object) -> Plan:
    if action not in ("cancel", "rollback"):
        raise InvalidArgument("there is no such action")
    if not releases or releases[0]["Number"] != shown:
        raise FailedPrecondition("somebody has deployed the stack in the meantime. Look at its releases and try again")
    if action == "cancel":
        effect = f"Ends release {shown}, stops a migration that runs, and restores the services that it has changed."
        return Plan(("stack", "cancel", stack), effect, is_risky=True, flags=DETACH, proposal={"CancelledStack": stack})
    numbers = [str(release["Number"]) for release in releases if release.get("Restorable")]
    if value and value not in numbers:
        raise InvalidArgument(f"give one of the releases whose settings are kept: {', '.join(numbers) or 'none'}")
    target = f"release {value}" if value else "their state before the last deployment"
    effect = f"Returns the services to {target}. Runs no migration or job, and undoes none."
    command = ("stack", "rollback", stack, *filter(None, [value]))
    return Plan(command, effect, flags=DETACH, rollback=Rollback(stack, int(value or 0)))


def _unchanged[T: (api.Service, api.Node)](cluster: Cluster, item: T | None, shown: object) -> T:
    """Return the service or node if it still has the settings that the page has `shown`."""
    if item is None:
        raise NotFound("the service or node was removed in the meantime")
    if fingerprint(item) == shown:
        return item
    changed = ""
    if "PreviousSpec" in item and str(shown).startswith(digest(before := item["PreviousSpec"])):
        changed = f": {difference(before, item['Spec'], cluster.network_names)}"
    raise FailedPrecondition(f"somebody has changed the settings in the meantime{changed}. Look at them and try again")


def _scale(cluster: Cluster, service: api.Service, value: str) -> Plan:
    if not (value.isascii() and value.isdigit() and len(value) <= _MAX_DIGITS):
        raise InvalidArgument("give a number of tasks, such as 3")
    wanted, name = int(value), service["Spec"]["Name"]
    now = cluster.status_of(service)["Total"]
    if "Autoscale" in service and wanted:
        effect = f"Starts the service within its range of {range_of(service)} tasks. The number then follows the load."
    elif wanted == now:
        effect = "Changes nothing."
    elif wanted == 0:
        stopped = "its task" if now == 1 else f"all {now} tasks"
        effect = f"Stops {stopped}: the service does not answer any more."
    elif wanted < now:
        effect = f"Stops {now - wanted} of {now} tasks."
    else:
        effect = f"Starts {wanted - now} more {pluralize(wanted - now, 'task')}."
    spec: api.ServiceSpec = {**service["Spec"], "Mode": {"Replicated": {"Replicas": wanted}}}
    command = ("service", "scale", f"{name}={wanted}")
    return Plan(command, effect, is_risky=wanted == 0, flags=DETACH, proposal={"Services": [spec]})


def _change_range(cluster: Cluster, service: api.Service, value: str) -> Plan:
    least, most = parse_range(value)
    now = cluster.status_of(service)["Total"]
    wanted = min(max(now, least), most)
    first = f"Keeps {now} {pluralize(now, 'task')}" if wanted == now else f"Goes from {now} to {wanted} tasks"
    later = "whatever the load" if least == most else "then follows the load"
    command = ("service", "update", "--label-add", f"{AUTOSCALE}={least}-{most}", service["Spec"]["Name"])
    return Plan(command, f"{first}, {later}.", flags=DETACH)


def _run_now(cluster: Cluster, service: api.Service, value: str) -> Plan:
    is_running = "Cron" in service and not is_between_runs(service)
    effect = "Stops the current run, and starts a new one." if is_running else "Starts a run now."
    command = ("service", "update", "--force", service["Spec"]["Name"])
    return Plan(command, f"{effect} The schedule stays as it is.", is_risky=is_running, flags=DETACH)


def _pause(cluster: Cluster, service: api.Service, value: str) -> Plan:
    effect = "Starts no scheduled runs until you resume the job. A current run continues."
    return Plan(("service", "update", "--label-add", f"{PAUSED}=true", service["Spec"]["Name"]), effect, flags=DETACH)


def _resume(cluster: Cluster, service: api.Service, value: str) -> Plan:
    effect = "Runs the job again from its next scheduled time. Times during the pause get no run."
    return Plan(("service", "update", "--label-rm", PAUSED, service["Spec"]["Name"]), effect, flags=DETACH)


def _change_image(cluster: Cluster, service: api.Service, value: str) -> Plan:
    if not _IMAGE.fullmatch(value):
        raise InvalidArgument("give the name of an image, such as nginx:1.29")
    command = ("service", "update", "--image", value, service["Spec"]["Name"])
    return Plan(command, _replacement(cluster, service), flags=DETACH, proposal={"Restarted": [service["ID"]]})


def _restart(cluster: Cluster, service: api.Service, value: str) -> Plan:
    name = service["Spec"]["Name"]
    if stack := _stack_for_restart(cluster, service):
        command = ("stack", "restart", stack, name)
        effect = _replacement(cluster, service, f"in a new release of {stack}")
    else:
        command = ("service", "update", "--force", name)
        effect = _replacement(cluster, service)
    return Plan(command, effect, flags=DETACH, proposal={"Restarted": [service["ID"]]}, continues=bool(stack))


def _stack_for_restart(cluster: Cluster, service: api.Service) -> str:
    """Return the service's stack; empty if a release cannot restart the service."""
    stack = (service["Spec"].get("Labels") or {}).get(STACK, "")
    runs_once = "JobStatus" in service or cluster.status_of(service)["Phase"] == "complete"
    return "" if runs_once or not service["Spec"]["Name"].startswith(f"{stack}_") else stack


def _roll_back(cluster: Cluster, service: api.Service, value: str) -> Plan:
    if not service.get("PreviousSpec"):
        raise FailedPrecondition("the service has no previous settings")
    changed = difference(
        service["Spec"], with_kept_count(service["PreviousSpec"], service["Spec"]), cluster.network_names
    )
    effect = f"Restores the previous settings: {changed}." if changed else "Replaces the tasks, with the same settings."
    # If somebody changes the service before the command reads it, the command must not undo that change.
    flags = (*DETACH, f"--if-version={service['Version']['Index']}")
    command = ("service", "rollback", service["Spec"]["Name"])
    return Plan(command, effect, flags=flags, proposal={"Services": [service["PreviousSpec"]]})


def _promote(cluster: Cluster, service: api.Service, value: str) -> Plan:
    if not service.get("Canary"):
        raise FailedPrecondition("the service has no canary any more")
    effect = f"Skips the remaining steps: new tasks replace all old ones. {errors_text(service['Canary'])}"
    command = ("service", "promote", service["Spec"]["Name"])
    return Plan(command, effect, flags=DETACH, proposal={"Promoted": [service["ID"]]})


def _rebalance(cluster: Cluster, service: api.Service, value: str) -> Plan:
    effect = "Moves tasks from full nodes to emptier ones, one at a time."
    command = ("service", "rebalance", service["Spec"]["Name"])
    return Plan(command, effect, flags=DETACH, proposal={"Rebalanced": [service["ID"]]})


def _remove(cluster: Cluster, service: api.Service, value: str) -> Plan:
    now = cluster.status_of(service)["Running"]
    effect = f"Stops {now} {pluralize(now, 'task')} and deletes the service with its settings."
    if sidecars := sidecar_names(cluster, service):
        effect += f" The tasks of {', '.join(sidecars)} stop too."
    return Plan(
        ("service", "rm", service["Spec"]["Name"]), effect, is_risky=True, proposal={"Removed": [service["ID"]]}
    )


def _drain(cluster: Cluster, node: api.Node, value: str) -> Plan:
    moves_volumes = bool(value)
    tasks = _tasks_on(cluster, node["ID"])
    stuck = sorted(
        cluster.services[service_id]["Spec"]["Name"]
        for service_id in tasks
        if service_id in cluster.services and not _has_other_node(cluster, service_id, node["ID"], moves_volumes)
    )
    unchecked = sum(
        service_id in cluster.services and explanation_of(service_id) not in cluster.responses for service_id in tasks
    )
    total = tasks.total()
    effect = (
        f"{total} {pluralize(total, 'task')} of {len(tasks)} {pluralize(len(tasks), 'service')} must leave the node."
    )
    if stuck:
        more = f" and {len(stuck) - _MAX_NAMED} more" if len(stuck) > _MAX_NAMED else ""
        effect += f" No other node can run: {', '.join(stuck[:_MAX_NAMED])}{more}."
    if unchecked:
        services = f"{unchecked} {pluralize(unchecked, 'service')}"
        effect += f" For {services}, it was not checked whether another node is suitable."
    drain = _availability(cluster, node, "drain", effect, is_risky=bool(stuck or unchecked))
    labels = {key: text for key, text in (node["Spec"].get("Labels") or {}).items() if key != MOVE_ON_DRAIN}
    if moves_volumes:
        labels[MOVE_ON_DRAIN] = "true"
        *command, reference = drain.command
        drain = replace(drain, command=(*command, "--move-volumes", reference), flags=DETACH)
    spec: api.NodeSpec = {**node["Spec"], "Availability": "drain", "Labels": labels}
    return replace(drain, proposal={"UpdatedNode": node["ID"], "NodeSpec": spec})


def _activate(cluster: Cluster, node: api.Node, value: str) -> Plan:
    return _availability(cluster, node, "active", "The node accepts new tasks. Running tasks stay where they are.")


def _availability(cluster: Cluster, node: api.Node, value: str, effect: str, is_risky: bool = False) -> Plan:
    names = [node_name(cluster.nodes, node_id) for node_id in cluster.nodes]
    name = node_name(cluster.nodes, node["ID"])
    reference = name if names.count(name) == 1 else node["ID"]
    return Plan(("node", "update", "--availability", value, reference), effect, is_risky)


_OF_NODES = {"drain": _drain, "activate": _activate}
_OF_SERVICES = {
    "scale": _scale,
    "range": _change_range,
    "run": _run_now,
    "pause": _pause,
    "resume": _resume,
    "image": _change_image,
    "restart": _restart,
    "rollback": _roll_back,
    "promote": _promote,
    "rebalance": _rebalance,
    "remove": _remove,
}


def _replacement(cluster: Cluster, own: api.Service, how: str = "") -> str:
    """Return how an update replaces the tasks. `how` replaces the pace in the service's settings."""
    service: api.Service | None = own
    if main := main_of(own["Spec"]):
        service = cluster.service_named(main)  # its settings decide how the group is replaced
    if service is None:
        return "Replaces no task, because the main service does not exist."
    if "Cron" in service:
        return "Applies from the next run. Starts and stops no run."
    total = cluster.status_of(service)["Total"]
    text = f"Replaces {total} {pluralize(total, 'task')}, {how or _pace(cluster, service)}."
    group = [service["Spec"]["Name"], *sidecar_names(cluster, service)]
    others = [name for name in group if name != own["Spec"]["Name"]]
    if others:
        text += f" The tasks of {', '.join(others)} beside them are replaced too."
    return text


def _pace(cluster: Cluster, service: api.Service) -> str:
    """Return how many tasks an update replaces at a time, and in which order."""
    config = service["Spec"].get("UpdateConfig") or {}
    at_once = config.get("Parallelism", 1)
    pace = f"{at_once} at a time" if at_once else "all at once"
    is_single = cluster.status_of(service)["Total"] == 1  # in a stack, its file decides
    has_one_writer = any(map(_has_one_writer, volumes_of(cluster, [service])))
    if config.get("Order") != "start-first" or is_single or has_one_writer:
        return pace
    return f"{pace}, each new one before the old one stops"


def _has_one_writer(volume: api.Volume) -> bool:
    """Return whether the volume makes an update stop the old task first."""
    return Policy(volume["Placement"]).waits and settings_of(volume["Labels"]).sharing is Sharing.ONE


def _tasks_on(cluster: Cluster, node_id: str) -> Counter[str]:
    """Count the tasks on a node by the ID of their service."""
    tasks = (task for task in cluster.tasks.values() if task.get("NodeID") == node_id and is_wanted(task))
    return Counter(task["ServiceID"] for task in tasks if "Replaces" not in task)


def _has_other_node(cluster: Cluster, service_id: str, node_id: str, moves_volumes: bool) -> bool:
    """Return whether another node can run a task of the service. If that is unknown, return True."""
    explanation = cluster.response(explanation_of(service_id))
    if explanation is None:
        return True
    resolved = {"volumes"} if moves_volumes else set()
    others = (node for node in explanation["Nodes"] if node["ID"] != node_id)
    return any(resolved.issuperset(item["Filter"] for item in node["Objections"]) for node in others)
