"""Warns of what a deployment does to running services: outages, and lost data in unnamed volumes."""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cache
from itertools import starmap

from core.settings.hazards import HazardCode
from core.settings.releases import Outcome
from pyswarm.client.connection import Client, files_path, path_to
from pyswarm.client.deployment.desired import DesiredStack, with_placeholder_ids
from pyswarm.client.deployment.mount_hints import hint_about_edits, mounted_in_place
from pyswarm.client.deployment.older_managers import Specs, assumed_plan, guessed_gaps, guessed_outage
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.outages import marked
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.hazards import hazards_of, hazards_read, report
from pyswarm.client.lookups import filters_for, network_names, specs_of
from pyswarm.client.reads import Read
from pyswarm.client.stopping import is_job
from pyswarm.client.texts.plans import MAY_BE_KILLED, Plans, plans_of, request_notes, runs_twice
from pyswarm.client.workloads import main_of
from pyswarm.common import api
from pyswarm.common.references import NOUNS
from pyswarm.common.spec_changes import changes, versions

Unannounced = set[tuple[str, str]]
"""The codes and services of the hazards that no `!` line covers."""
RunningTasks = Callable[[], Mapping[str, Sequence[api.Task]]]
"""Returns the running tasks by the name of their service."""


def new_plans(tried: api.ReleaseResult | None, options: DeployOptions) -> Plans | None:
    """Return the plans in a dry run; None if the leader makes none. To join a running release causes nothing new."""
    if tried is None or not options.has_plans:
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
    if tried is None:
        desired = desired.without_leader()
    specs = {spec["Name"]: spec for spec in (*desired.services, *desired.left_alone)}
    may_change = bool(existing) and (plans is None or bool(plans))
    if plans is None and existing:
        client.prefetch([Read("/networks"), *compare_reads(desired)])
    networks = network_names(client) if may_change else {}
    if plans is None:
        replaced = restarted_services(client, desired, existing, networks)
    else:
        replaced = [spec for name, spec in specs.items() if "Method" in plans.get(name, {})]
    running = running_tasks(client, desired.name, existing)
    _warn_of_edits(client, desired, running, replaced, options, reporter)
    unannounced = announce(specs, replaced, running, tried, options, reporter)
    for note in request_notes(tried.get("Release") if tried and plans else None, specs):
        reporter.warn(note)
    warn_of_data(client, [*replaced, *others], plans, unannounced, reporter)
    if options.is_safe and may_change:
        warn_of_moves(specs_of(existing), specs, networks, tried, options, reporter)


def restarted_services(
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
    return client.ask(_compare_read(noun, body))


def compare_reads(desired: DesiredStack) -> list[Read[api.Comparison]]:
    return [_compare_read(noun, body) for noun in NOUNS for body in desired.files[noun]]


def _compare_read(noun: str, body: api.SecretSpec) -> Read[api.Comparison]:
    return Read(f"/pyswarm{path_to(files_path(noun), body['Name'])}/compare", body={"Data": body["Data"]})


def announce(
    specs: Specs,
    replaced: Sequence[api.ServiceSpec],
    running: RunningTasks,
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
    unannounced: Unannounced = set()
    for spec in replaced:
        main = specs.get(main_of(spec) or "", spec)  # a sidecar restarts its whole group
        name = main["Name"]
        plan = assumed_plan(main, specs, running().get(name, ())) if plans is None else plans.get(name, {})
        if tried is not None and options.leader_chooses_order:
            text = tried.get("Outages", {}).get(name, "")
        else:
            text = guessed_outage(main, running().get(name, ()), plan) if plan.get("Outage") else ""
        if text:
            reporter.warn_once(marked(text))
            continue
        unannounced.add((HazardCode.QUORUM, spec["Name"]))
        if plans is None or plan.get("Outage"):
            unannounced.add((HazardCode.RESTARTED, spec["Name"]))
    return unannounced


def warn_of_data(
    client: Client, specs: Sequence[api.ServiceSpec], plans: Plans | None, unannounced: Unannounced, reporter: Reporter
) -> None:
    """Warn of the unnamed volumes of the services, and of the `unannounced` hazards of their restarts."""
    proposal = _restart_proposal(specs, plans)
    for hazard in hazards_of(client, proposal) if proposal else ():
        if hazard["Code"] == HazardCode.UNNAMED_VOLUME or (hazard["Code"], hazard["Service"]) in unannounced:
            report([hazard], reporter.warn_once)


def unnamed_volume_reads(specs: Sequence[api.ServiceSpec], options: DeployOptions) -> list[Read[object]]:
    """Return the request with which `warn_of_deployment` asks about its `others`, if no service changes."""
    proposal = _restart_proposal(specs, {} if options.has_plans else None)
    return [hazards_read(proposal)] if proposal else []


def _restart_proposal(specs: Sequence[api.ServiceSpec], plans: Plans | None) -> api.Proposal | None:
    """Return None if there are only jobs."""
    checked = {spec["Name"]: spec for spec in specs if not is_job(spec)}
    if not checked:
        return None
    proposal: api.Proposal = {"Services": with_placeholder_ids(list(checked.values())), "Restarted": list(checked)}
    if plans is not None:
        proposal["Overlapping"] = [name for name, plan in plans.items() if runs_twice(plan)]
    return proposal


def warn_of_moves(
    current: Specs,
    desired: Specs,
    networks: Mapping[str, str],
    tried: api.ReleaseResult | None,
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Warn of the outages from routes, ports and networks that change their services."""
    if tried is not None and options.leader_chooses_order:
        gaps = tried.get("Gaps", [])
    else:
        gaps = guessed_gaps(current, desired, networks)
    for text in gaps:
        reporter.warn(marked(text))


def _warn_of_edits(
    client: Client,
    desired: DesiredStack,
    running: RunningTasks,
    replaced: Sequence[api.ServiceSpec],
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Report edited files that are mounted in place, except for the services `replaced`."""
    if client.is_remote or options.copies_files(client.is_remote):
        return
    staying = {spec["Name"] for spec in desired.services if spec not in replaced and not is_job(spec)}
    binds = mounted_in_place(desired.source, desired.name, staying)
    if binds and (hint := hint_about_edits(binds, running())):
        reporter.warn(hint)


def running_tasks(client: Client, stack: str, services: Mapping[str, api.Service]) -> RunningTasks:
    """Return a function that reads the stack's tasks at its first call. Most deployments do not need them."""

    @cache
    def read() -> dict[str, list[api.Task]]:
        filters = {**filters_for(stack), "desired-state": {"running": True}}
        by_service_id: dict[str, list[api.Task]] = {}
        for task in client.get("/tasks", {"filters": filters}):
            if task["Status"]["State"] == "running":
                by_service_id.setdefault(task["ServiceID"], []).append(task)
        return {name: by_service_id.get(service["ID"], []) for name, service in services.items()}

    return read
