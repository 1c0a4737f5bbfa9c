"""Warns of what a deployment does to running services: outages, and lost data in unnamed volumes."""

from collections.abc import Collection, Mapping, Sequence
from functools import cache
from itertools import starmap

from core.settings import ready
from core.settings.hazards import HazardCode
from core.settings.routes import valid_routes
from pyswarm.client.connection import ApiPath, Client, files_path, path_to
from pyswarm.client.deployment.desired import DesiredStack, with_placeholder_ids
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.safe_defaults import START_FIRST, obstacle
from pyswarm.client.hazards import hazards_of, report
from pyswarm.client.lookups import filters_for, network_names, services_by_name
from pyswarm.client.stopping import is_job
from pyswarm.common import api
from pyswarm.common.references import NOUNS
from pyswarm.common.spec_changes import changes, versions


def restarted(client: Client, desired: DesiredStack, existing: Mapping[str, api.Service]) -> list[api.ServiceSpec]:
    """Return the desired specs that replace the tasks of existing services. The specs' images must be resolved."""
    specs = [spec for spec in desired.services if spec["Name"] in existing and not is_job(spec)]
    networks = network_names(client) if specs else {}
    bodies = {(noun, body["Name"]): body for noun in NOUNS for body in desired.files[noun]}
    compared = cache(lambda item: compare(client, item[0], bodies[item]))

    def is_new(item: tuple[str, str], used: str) -> bool:
        found: api.Comparison = compared(item) if item in bodies else {"Same": True}
        return found["ID"] != used if "ID" in found else not found["Same"]

    def restarts(spec: api.ServiceSpec) -> bool:
        current = existing[spec["Name"]]["Spec"]
        found = changes(current, spec, networks)
        return any(change.restarts_tasks for change in found) or any(starmap(is_new, versions(current).items()))

    return list(filter(restarts, specs))


def compare(client: Client, noun: str, body: api.SecretSpec) -> api.Comparison:
    """Compare the data of `body` with the cluster's secret or config. Daemons of version 0.3.0 return no `ID`."""
    path = path_to(files_path(noun), body["Name"])
    return client.post(ApiPath[api.Comparison](f"/pyswarm{path}/compare"), {"Data": body["Data"]})


def warn_of_side_effects(
    client: Client,
    desired: DesiredStack,
    replaced: Sequence[api.ServiceSpec],
    others: Collection[api.ServiceSpec],
    reporter: Reporter,
) -> None:
    """Warn of the outages of the services `replaced`, and of the unnamed volumes of these and of `others`."""
    specs = {spec["Name"]: spec for spec in desired.services}
    checked = list(replaced)
    checked += [other for other in others if other not in replaced and not is_job(other)]
    if not checked:
        return
    running = _running_tasks(client, desired.name)
    unannounced = set()
    for spec in replaced:
        tasks = running.get(spec["Name"])
        if tasks and (text := outage(spec, specs, tasks)):
            reporter.warn(text)
        else:
            unannounced.add(spec["Name"])
    names = [spec["Name"] for spec in checked]
    for hazard in hazards_of(client, {"Services": with_placeholder_ids(checked), "Restarted": names}):
        is_outage = hazard["Code"] == HazardCode.RESTARTED and hazard["Service"] in unannounced
        if is_outage or hazard["Code"] == HazardCode.UNNAMED_VOLUME:
            report([hazard], reporter.warn_once)


def _running_tasks(client: Client, stack: str) -> dict[str, list[api.Task]]:
    """Return the stack's running tasks by the name of their service."""
    filters = {**filters_for(stack), "desired-state": {"running": True}}
    by_service_id: dict[str, list[api.Task]] = {}
    for task in client.get("/tasks", {"filters": filters}):
        if task["Status"]["State"] == "running":
            by_service_id.setdefault(task["ServiceID"], []).append(task)
    if not by_service_id:
        return {}
    services = services_by_name(client, stack)
    return {name: by_service_id.get(service["ID"], []) for name, service in services.items()}


def outage(spec: api.ServiceSpec, specs: Mapping[str, api.ServiceSpec], tasks: Sequence[api.Task]) -> str:
    """Return why clients notice the replacement of the running `tasks`, and what avoids it; empty if they do not."""
    ports, update = ready.valid_settings(spec["Labels"]).ports, spec.get("UpdateConfig") or {}
    if ports is None or update.get("Order") == START_FIRST:
        return ""
    name, reason = spec["Name"], obstacle(spec, specs)
    opened = sorted({port for task in tasks for port in task["Status"].get("Readiness", {}).get("OpenPorts", ())})
    if opened and not (ports or reason):
        return (
            f"! {name} listens, but names no port, so its clients fail while it restarts. If two of its tasks may "
            f"run at the same time, add `expose: {opened}`"
        )
    if not (ports or opened) or 0 < update.get("Parallelism", 1) < len(tasks):
        return ""
    sites = ", ".join(dict.fromkeys(route.key.removesuffix("/") for route in valid_routes(spec["Labels"])))
    subject = f"{sites} is down while {name} restarts" if sites else f"{name} is down while it restarts"
    return f"! {subject}: {reason or 'its `update_config` has the order stop-first'}"
