"""Warns of what a deployment does to running services: outages, and lost data in unnamed volumes."""

from collections.abc import Collection, Mapping, Sequence
from functools import cache
from itertools import starmap

from core.settings.hazards import HazardCode
from pyswarm.client.connection import ApiPath, Client, files_path, path_to
from pyswarm.client.deployment.desired import DesiredStack, with_placeholder_ids
from pyswarm.client.deployment.mount_hints import hint_about_edits, mounted_in_place
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.outages import outage_of_restart, outages_of_moves, outages_of_networks
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.failover import Effect
from pyswarm.client.hazards import hazards_of, report
from pyswarm.client.lookups import filters_for, services_by_name, specs_of
from pyswarm.client.stopping import is_job
from pyswarm.client.workloads import main_of
from pyswarm.common import api
from pyswarm.common.references import NOUNS
from pyswarm.common.spec_changes import changes, versions


def restarted(
    client: Client, desired: DesiredStack, existing: Mapping[str, api.Service], networks: Mapping[str, str]
) -> list[api.ServiceSpec]:
    """Return the desired specs that replace the tasks of existing services. The specs' images must be resolved."""
    specs = [spec for spec in desired.services if spec["Name"] in existing and not is_job(spec)]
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
    return client.post(ApiPath[api.Comparison](f"/pyswarm{path}/compare"), {"Data": body["Data"]}, effect=Effect.READ)


def warn_of_side_effects(
    client: Client,
    desired: DesiredStack,
    replaced: Sequence[api.ServiceSpec],
    others: Collection[api.ServiceSpec],
    reporter: Reporter,
) -> None:
    """Warn of the outages of the services `replaced`, and of the unnamed volumes of these and of `others`."""
    specs = {spec["Name"]: spec for spec in (*desired.services, *desired.left_alone)}
    warn_of_restarts(client, desired.name, specs, replaced, others, reporter)


def warn_of_restarts(
    client: Client,
    stack: str,
    specs: Mapping[str, api.ServiceSpec],
    replaced: Sequence[api.ServiceSpec],
    others: Collection[api.ServiceSpec],
    reporter: Reporter,
) -> None:
    """Do the work of `warn_of_side_effects`. `specs` has all services of the stack, by name."""
    checked = list(replaced)
    checked += [other for other in others if other not in replaced and not is_job(other)]
    if not checked:
        return
    running = _running_tasks(client, stack)
    unannounced = set()
    for spec in replaced:
        tasks = running.get(main_of(spec) or spec["Name"])  # a sidecar restarts its whole group
        if tasks and (text := outage_of_restart(specs.get(main_of(spec) or "", spec), specs, tasks)):
            reporter.warn_once(text)
        else:
            unannounced.add(spec["Name"])
    names = [spec["Name"] for spec in checked]
    for hazard in hazards_of(client, {"Services": with_placeholder_ids(checked), "Restarted": names}):
        is_of_restart = hazard["Code"] in (HazardCode.RESTARTED, HazardCode.QUORUM) and hazard["Service"] in unannounced
        if is_of_restart or hazard["Code"] == HazardCode.UNNAMED_VOLUME:
            report([hazard], reporter.warn_once)


def warn_of_moves(
    desired: DesiredStack, existing: Mapping[str, api.Service], networks: Mapping[str, str], reporter: Reporter
) -> None:
    """Warn of the outages from routes, ports and networks that change their services."""
    current = specs_of(existing)
    specs = {spec["Name"]: spec for spec in (*desired.services, *desired.left_alone)}
    for text in (*outages_of_moves(current, specs), *outages_of_networks(current, specs, networks)):
        reporter.warn(text)


def warn_of_edits(
    client: Client,
    desired: DesiredStack,
    replaced: Sequence[api.ServiceSpec],
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Report edited files that are mounted in place, except for the services `replaced`."""
    if client.is_remote or options.copies_files(client.is_remote):
        return
    staying = {spec["Name"] for spec in desired.services if spec not in replaced and not is_job(spec)}
    binds = mounted_in_place(desired.source, desired.name, staying)
    if binds and (hint := hint_about_edits(binds, _running_tasks(client, desired.name))):
        reporter.warn(hint)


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
