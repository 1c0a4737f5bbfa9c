"""Warns of what a deployment does to running services: outages, and lost data in unnamed volumes."""

from collections.abc import Collection, Mapping, Sequence
from functools import cache
from itertools import starmap

from core.settings.hazards import HazardCode
from core.settings.releases import Outcome
from pyswarm.client.connection import Client, files_path, path_to
from pyswarm.client.deployment.desired import DesiredStack, with_placeholder_ids
from pyswarm.client.deployment.mount_hints import hint_about_edits, mounted_in_place
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.outages import marked
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.hazards import hazards_of, hazards_read, report
from pyswarm.client.lookups import filters_for, network_names
from pyswarm.client.reads import Read
from pyswarm.client.stopping import is_job
from pyswarm.client.texts.plans import MAY_BE_KILLED, Plans, plans_of
from pyswarm.client.workloads import main_of
from pyswarm.common import api
from pyswarm.common.references import NOUNS
from pyswarm.common.spec_changes import changes, versions

Specs = Mapping[str, api.ServiceSpec]
Unannounced = set[tuple[str, str]]
"""The codes and services of the hazards that no `!` line covers."""


def new_plans(tried: api.ReleaseResult | None, options: DeployOptions) -> Plans | None:
    """Return the plans in a dry run; None under the policy `swarm`. To join a running release causes nothing new."""
    if tried is None or not options.is_safe:
        return None
    return plans_of(tried["Release"]) if tried["Outcome"] == Outcome.CREATED else {}


def warn_of_deployment(
    client: Client,
    desired: DesiredStack,
    existing: Mapping[str, api.Service],
    tried: api.ReleaseResult | None,
    options: DeployOptions,
    reporter: Reporter,
    others: Collection[api.ServiceSpec] = (),
) -> None:
    """Warn of all side effects, and also of the unnamed volumes of `others`. `tried` is the release's dry run."""
    plans = new_plans(tried, options)
    specs = {spec["Name"]: spec for spec in (*desired.services, *desired.left_alone)}
    if plans is None:
        replaced = _restarted_services(client, desired, existing)
    else:
        replaced = [spec for name, spec in specs.items() if "Method" in plans.get(name, {})]
    _warn_of_edits(client, desired, existing, replaced, options, reporter)
    unannounced = announce(specs, replaced, tried, options, reporter)
    warn_of_data(client, [*replaced, *others], unannounced, reporter)
    warn_of_moves(tried, reporter)


def _restarted_services(
    client: Client, desired: DesiredStack, existing: Mapping[str, api.Service]
) -> list[api.ServiceSpec]:
    """Return the desired specs that replace the tasks of existing services. The specs' images must be resolved."""
    if not existing:
        return []
    client.prefetch([Read("/networks"), *compare_reads(desired)])
    networks = network_names(client)
    specs = [spec for spec in desired.services if spec["Name"] in existing and not is_job(spec)]
    bodies = {(noun, body["Name"]): body for noun in NOUNS for body in desired.files[noun]}
    compared = cache(lambda item: compare(client, item[0], bodies[item]))

    def is_new(item: tuple[str, str], used: str) -> bool:
        return item in bodies and compared(item)["ID"] != used

    def restarts(spec: api.ServiceSpec) -> bool:
        current = existing[spec["Name"]]["Spec"]
        found = changes(current, spec, networks)
        return any(change.restarts_tasks for change in found) or any(starmap(is_new, versions(current).items()))

    return list(filter(restarts, specs))


def compare(client: Client, noun: str, body: api.SecretSpec) -> api.Comparison:
    """Compare the data of `body` with the cluster's secret or config."""
    return client.ask(_compare_read(noun, body))


def compare_reads(desired: DesiredStack) -> list[Read[api.Comparison]]:
    return [_compare_read(noun, body) for noun in NOUNS for body in desired.files[noun]]


def _compare_read(noun: str, body: api.SecretSpec) -> Read[api.Comparison]:
    return Read(f"/pyswarm{path_to(files_path(noun), body['Name'])}/compare", body={"Data": body["Data"]})


def announce(
    specs: Specs,
    replaced: Sequence[api.ServiceSpec],
    tried: api.ReleaseResult | None,
    options: DeployOptions,
    reporter: Reporter,
) -> Unannounced:
    """Warn of the tasks that no node could run, and of the outages of the services `replaced`.

    `specs` has all services of the stack.
    """
    plans = new_plans(tried, options)
    for name, plan in (plans or {}).items():
        if "Unplaceable" in plan:
            reporter.warn(f"! {plan['Unplaceable']}")
        if plan.get("MayLackMemory"):
            reporter.warn(f"! {name}: {MAY_BE_KILLED}: {plan['Why']}. Add memory, or remove `{plan['Key']}`")
    outages = tried.get("Outages", {}) if tried else {}
    unannounced: Unannounced = set()
    for spec in replaced:
        name = specs.get(main_of(spec) or "", spec)["Name"]  # a sidecar restarts its whole group
        if text := outages.get(name):
            reporter.warn_once(marked(text))
            continue
        unannounced.add((HazardCode.QUORUM, spec["Name"]))
        if plans is None or plans.get(name, {}).get("Outage"):
            unannounced.add((HazardCode.RESTARTED, spec["Name"]))
    return unannounced


def warn_of_data(
    client: Client, specs: Sequence[api.ServiceSpec], unannounced: Unannounced, reporter: Reporter
) -> None:
    """Warn of the unnamed volumes of the services, and of the `unannounced` hazards of their restarts."""
    proposal = _restart_proposal(specs)
    for hazard in hazards_of(client, proposal) if proposal else ():
        if hazard["Code"] == HazardCode.UNNAMED_VOLUME or (hazard["Code"], hazard["Service"]) in unannounced:
            report([hazard], reporter.warn_once)


def unnamed_volume_reads(specs: Sequence[api.ServiceSpec]) -> list[Read[object]]:
    """Return the request with which `warn_of_deployment` asks about its `others`, if no service changes."""
    proposal = _restart_proposal(specs)
    return [hazards_read(proposal)] if proposal else []


def _restart_proposal(specs: Sequence[api.ServiceSpec]) -> api.Proposal | None:
    """Return None if there are only jobs."""
    checked = {spec["Name"]: spec for spec in specs if not is_job(spec)}
    if not checked:
        return None
    return {"Services": with_placeholder_ids(list(checked.values())), "Restarted": list(checked)}


def warn_of_moves(tried: api.ReleaseResult | None, reporter: Reporter) -> None:
    """Warn of the outages from routes, ports and networks that change their services."""
    for text in tried.get("Gaps", ()) if tried else ():
        reporter.warn(marked(text))


def _warn_of_edits(
    client: Client,
    desired: DesiredStack,
    existing: Mapping[str, api.Service],
    replaced: Sequence[api.ServiceSpec],
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Report edited files that are mounted in place, except for the services `replaced`."""
    if client.is_remote or options.copies_files(client.is_remote):
        return
    staying = {spec["Name"] for spec in desired.services if not is_job(spec)} - {spec["Name"] for spec in replaced}
    binds = mounted_in_place(desired.source, desired.name, staying)
    if binds and (hint := hint_about_edits(binds, _running_tasks(client, desired.name, existing))):
        reporter.warn(hint)


def _running_tasks(client: Client, stack: str, services: Mapping[str, api.Service]) -> dict[str, list[api.Task]]:
    """Return the stack's running tasks by the name of their service."""
    filters = {**filters_for(stack), "desired-state": {"running": True}}
    by_service_id: dict[str, list[api.Task]] = {}
    for task in client.get("/tasks", {"filters": filters}):
        if task["Status"]["State"] == "running":
            by_service_id.setdefault(task["ServiceID"], []).append(task)
    return {name: by_service_id.get(service["ID"], []) for name, service in services.items()}
