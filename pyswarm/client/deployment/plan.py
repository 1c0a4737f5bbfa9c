"""Lists what a deployment would change."""

from collections.abc import Iterator, Mapping, Sequence

from core.settings.network_options import ENCRYPTED, is_encrypted
from core.settings.releases import Action
from core.settings.sidecars import SHARES
from pyswarm.client.connection import Client, files_path
from pyswarm.client.deployment.builds import StackBuilds
from pyswarm.client.deployment.data_checks import check_data
from pyswarm.client.deployment.desired import DesiredStack, add_ids, with_placeholder_ids
from pyswarm.client.deployment.explanations import release_findings, release_findings_read
from pyswarm.client.deployment.moved_tags import choose_images
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.outages import early_removals
from pyswarm.client.deployment.overwrites import warn_of_overwrites
from pyswarm.client.deployment.releases import dry_run_read, send_release
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.safe_defaults import with_chosen_order
from pyswarm.client.deployment.service_calls import check_read, check_services
from pyswarm.client.deployment.side_effects import (
    compare,
    compare_reads,
    unnamed_volume_reads,
    warn_of_deployment,
)
from pyswarm.client.deployment.stack_images import Headers, prepare_services
from pyswarm.client.deployment.unset_variables import check_unset_variables
from pyswarm.client.lookups import network_names, objects_of, objects_read, services_by_name, specs_of
from pyswarm.client.reads import Read
from pyswarm.client.stopping import is_job, resumed
from pyswarm.client.texts.canary import planned_steps
from pyswarm.client.texts.compose_keys import key_lines
from pyswarm.client.texts.plans import plan_lines, plans_of
from pyswarm.client.texts.releases import backup_notes, started_services, ttl_note
from pyswarm.client.texts.workloads import planned_effect, planned_role
from pyswarm.client.volumes import placement_reads
from pyswarm.client.workloads import is_cron_job
from pyswarm.common import api
from pyswarm.common.references import NOUNS
from pyswarm.common.rights import gained_rights
from pyswarm.common.spec_changes import FieldChange, changes, other_versions, route_settings

_SHARES_FIELD = f"Labels.{SHARES}"
_PAUSED = ("paused", "rollback_paused")
_Ids = dict[str, dict[str, str]]
"""The ids of secrets and configs, by their kinds and names."""


def plan_stack(
    client: Client, desired: DesiredStack, options: DeployOptions, reporter: Reporter, show_values: bool = False
) -> list[str]:
    """Return lines with the changes that `deploy_stack` would make with the same arguments. Change nothing."""
    existing = services_by_name(client, desired.name)
    check_unset_variables(client, desired, existing)
    check_data(client, desired, options, reporter)
    warn_of_overwrites(client, desired, existing, reporter)
    builds = StackBuilds(client, desired, options, reporter)
    needed_builds = builds.plan()
    known = [item for item in desired.services if item["Name"] in existing]
    on_all_nodes = [item for item in desired.services if {"Global", "GlobalJob"} & item["Mode"].keys()]
    resolved = desired.services if options.is_safe or on_all_nodes else known  # for the platforms of new images
    headers = prepare_services(client, resolved, existing, builds.services, options, reporter)
    for note in choose_images(client, desired, existing, headers, options, reporter):
        reporter.warn(note)
    client.prefetch(_last_reads(desired, known, on_all_nodes, headers, options))
    if on_all_nodes:
        check_services(client, with_placeholder_ids(on_all_nodes), reporter)  # now with their images' platforms
    tried = send_release(client, desired, headers, options, reporter, is_dry_run=True)
    warn_of_deployment(client, desired, existing, tried, options, reporter, others=known)
    for note in _release_notes(client, desired.name, tried):
        reporter.warn(note)
    if options.ttl is not None:
        reporter.warn(ttl_note(desired.name, options.ttl))

    ids = {noun: _ids_by_name(client, noun) for noun in NOUNS}
    networks = network_names(client) if existing else {}
    lines = list(needed_builds)
    lines += _new_objects(client, desired, ids)
    lines += _services(_as_stored(desired, existing, tried), existing, ids, networks, show_values)
    lines += _repeated_runs(tried, existing)
    lines += [f"~ service {item['Name']}: is stopped, and starts" for item in started_services(tried.get("Release"))]
    if lines or any("Refilled" in plan for plan in plans_of(tried.get("Release")).values()):
        lines += plan_lines(tried.get("Release"))
    return lines


def _as_stored(desired: DesiredStack, existing: Mapping[str, api.Service], tried: api.ReleaseResult) -> DesiredStack:
    """Return the stack with the orders that the leader has chosen. Unchanged services keep their present ones."""
    released = tried.get("Release", {}).get("Services", ())
    chosen = specs_of(existing) | {item["Name"]: item["Spec"] for item in released if "Spec" in item}
    services = [
        with_chosen_order(spec, chosen[spec["Name"]]) if spec["Name"] in desired.stated else spec
        for spec in desired.services
    ]
    return desired._replace(services=services)


def _last_reads(
    desired: DesiredStack,
    known: Sequence[api.ServiceSpec],
    on_all_nodes: Sequence[api.ServiceSpec],
    headers: Mapping[str, Headers],
    options: DeployOptions,
) -> Iterator[Read[object]]:
    """Yield the requests that a plan makes once it has the images. The caller prints the volumes' places."""
    if on_all_nodes:
        yield check_read(with_placeholder_ids(on_all_nodes))
    yield dry_run_read(desired, headers, options)
    yield release_findings_read(desired.name)
    yield from unnamed_volume_reads(known)
    yield from (Read(files_path(noun)) for noun in NOUNS)
    yield Read("/networks")
    yield objects_read("networks", desired.name)
    yield from compare_reads(desired)
    yield from placement_reads(with_placeholder_ids(desired.services))


def _release_notes(client: Client, stack: str, tried: api.ReleaseResult) -> Iterator[str]:
    yield from early_removals(tried.get("Release"))
    for finding in release_findings(client, stack):
        if finding["Severity"] == "progress":
            yield f"note: {finding['Message']}"
    yield from backup_notes(tried)


def _ids_by_name(client: Client, noun: str) -> dict[str, str]:
    return {item["Spec"]["Name"]: item["ID"] for item in client.get(files_path(noun))}


def _repeated_runs(response: api.ReleaseResult, existing: Mapping[str, api.Service]) -> Iterator[str]:
    """Yield a line for each unchanged migration or test that the release runs. Jobs always run, and get none."""
    for item in response.get("Release", {}).get("Services", ()):
        if item["Action"] != Action.RUN:
            continue
        if replaced := item.get("ReplacedVolumes"):
            yield f"~ service {item['Name']}: must run again, because the data of {', '.join(replaced)} was replaced"
        elif "SmokeTest" in item:
            yield f"~ service {item['Name']}: runs again"
        elif item.get("OneShot") and not is_job(existing[item["Name"]]["Spec"]):
            yield f"~ service {item['Name']}: must run, because it has not completed yet"


def _new_objects(client: Client, desired: DesiredStack, ids: _Ids) -> Iterator[str]:
    """Yield the lines for networks, secrets and configs. Write the versions that a release restores into `ids`."""
    networks = {network["Name"] for network in objects_of(client, "networks", desired.name)}
    for network in desired.networks:
        if network["Name"] not in networks:
            yield f"+ network {network['Name']}"
            if ENCRYPTED in (options := network.get("Options") or {}):
                yield f"    {'encrypted' if is_encrypted(options) else 'not encrypted'} between nodes"
    for noun in NOUNS:
        for item in desired.files[noun]:
            if item["Name"] not in ids[noun]:
                yield f"+ {noun} {item['Name']}"
            elif (found := compare(client, noun, item))["Same"]:
                continue
            elif found["ID"]:
                ids[noun][item["Name"]] = found["ID"]
                yield f"~ {noun} {item['Name']}: returns to data that is still in use"
            else:
                yield f"~ {noun} {item['Name']}: new data, which restarts the tasks that use it"


def _services(
    desired: DesiredStack,
    existing: Mapping[str, api.Service],
    ids: _Ids,
    networks: Mapping[str, str],
    show_values: bool,
) -> Iterator[str]:
    present = specs_of(existing)
    specs = {name: present[name] for name in present.keys() - set(desired.removed)}
    specs |= {service["Name"]: service for service in desired.services}
    for service in desired.services:
        if service["Name"] not in existing:
            yield f"+ service {service['Name']}"
            yield from (f"    {line}" for line in planned_role(service, present))
            yield from (f"    {field}: {settings}" for field, settings in route_settings(service).items())
            yield from _rights(None, service)
            continue
        current = existing[service["Name"]]["Spec"]
        if is_job(current) and not is_cron_job(service):
            current = resumed(current)  # A migration leaves jobs stopped, and every deployment runs them anyway.
        add_ids(service, lambda noun, item: ids[noun].get(item, ""))
        # After a rollback, a service can use an old version of a secret or config, although there is a newer version.
        newer = [f"{noun} {item}: newer data" for noun, item in other_versions(current, service)]
        found = changes(current, service, networks)
        yield from lines_for(current, service, specs, found, newer, show_values)
        yield from (f"    {line}" for line in key_lines(found))
        if not (found or newer) and existing[service["Name"]].get("UpdateStatus", {}).get("State") in _PAUSED:
            yield f"~ service {service['Name']}: resumes its paused update, which replaces more tasks"
        if newer or any(change.restarts_tasks for change in found):
            yield from (f"    {line}" for line in planned_steps(current, service))
        yield from _rights(current, service)
    yield from (f"- service {name}" for name in desired.removed)


def _rights(current: api.ServiceSpec | None, desired: api.ServiceSpec) -> Iterator[str]:
    return (f"  ! gains access to its nodes: {text}" for text in gained_rights(current, desired))


def lines_for(
    current: api.ServiceSpec,
    desired: api.ServiceSpec,
    specs: Mapping[str, api.ServiceSpec],
    found: Sequence[FieldChange],
    new_data: Sequence[str],
    show_values: bool = False,
) -> Iterator[str]:
    """Yield the lines that describe the changes of a service. Yield nothing if there are no changes.

    `specs` has the stack's specs by name. `new_data` has a text for each secret or config whose version changes.
    Values that may be passwords appear only with `show_values`.
    """
    if found or new_data:
        effect = "restarts no task"
        restarts = bool(new_data) or any(change.restarts_tasks or change.field == _SHARES_FIELD for change in found)
        if restarts:
            effect = "restarts its tasks"
        elif any(change.adds_constraints for change in found):
            effect = "stops the tasks on nodes that its new constraints exclude"
        yield f"~ service {desired['Name']}: {planned_effect(current, desired, specs, restarts) or effect}"
        yield from (f"    {item.text(show_values)}" for item in found)
        yield from (f"    {line}" for line in new_data)
