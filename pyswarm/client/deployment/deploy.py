"""Deploys a stack, as a release that the cluster carries out."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from core.settings.releases import Action
from pyswarm.client.connection import Client
from pyswarm.client.deployment.builds import StackBuilds
from pyswarm.client.deployment.data_checks import check_data
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.first_reads import state_reads
from pyswarm.client.deployment.moved_tags import choose_images
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.outages import early_removals
from pyswarm.client.deployment.overwrites import warn_of_overwrites
from pyswarm.client.deployment.prerequisites import in_order
from pyswarm.client.deployment.project_paths import check_deliveries
from pyswarm.client.deployment.promotion import store_copies
from pyswarm.client.deployment.release_waiting import ReleaseFailed, ReleaseWait
from pyswarm.client.deployment.releases import NOTHING_CHANGED, send_release
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.routes import report_removed_routes
from pyswarm.client.deployment.service_waiting import report_schedules
from pyswarm.client.deployment.side_effects import warn_of_data, warn_of_deployment
from pyswarm.client.deployment.stack_images import Headers, prepare_services
from pyswarm.client.deployment.unset_variables import check_unset_variables
from pyswarm.client.errors import OperationFailed
from pyswarm.client.images.upload import across_managers
from pyswarm.client.lookups import objects_of, services_by_name, specs_of
from pyswarm.client.project_files.upload import store_archive
from pyswarm.client.retry import across_restarts
from pyswarm.client.texts.plans import plan_lines
from pyswarm.client.texts.releases import changed_services, heading, not_deployed, started_services, ttl_note
from pyswarm.client.workloads import is_cron_job
from pyswarm.common import api
from pyswarm.common.rights import gained_rights


class Prepared(NamedTuple):
    """A deployment whose images and files the cluster has."""

    desired: DesiredStack
    before: Mapping[str, api.Service]
    """The stack's services, by name."""
    headers: Mapping[str, Headers]
    """The services' credentials for their registries."""
    hints: str
    """Lines to add to an error."""


def prepare_deployment(client: Client, desired: DesiredStack, options: DeployOptions, reporter: Reporter) -> Prepared:
    """Build and store what the services need, and warn of the deployment's effects. Change no service."""
    deployed = across_restarts(lambda: services_by_name(client, desired.name), NOTHING_CHANGED, reporter.warn)
    across_restarts(lambda: check_unset_variables(client, desired, deployed), NOTHING_CHANGED, reporter.warn)
    across_restarts(lambda: check_data(client, desired, options, reporter), NOTHING_CHANGED, reporter.warn)
    before, headers, hints = across_managers(
        client, lambda: _store(client, desired, options, reporter), NOTHING_CHANGED, reporter.warn
    )
    choose_images(client, desired, before, headers, options, reporter)
    _warn_of_rights(desired, before, reporter)
    warn_of_overwrites(client, desired, before, reporter)
    tried = None
    if options.is_safe:
        tried = send_release(client, desired, headers, options, reporter, is_dry_run=True, intent="deploy")
    warn_of_deployment(client, desired, before, tried, options, reporter)
    _warn_of_removals(tried, reporter)
    return Prepared(desired, before, headers, hints)


def deploy_stack(client: Client, prepared: Prepared, options: DeployOptions, reporter: Reporter) -> None:
    """Change the stack.

    Raise OperationFailed if a change fails or the services do not come up. The message says which state the stack has.
    """
    desired, before, headers, hints = prepared
    response = send_release(client, desired, headers, options, reporter)
    stack, release = desired.name, response.get("Release")
    if options.strict and release and not release.get("Strict"):  # the request has joined a running release
        raise OperationFailed(
            f"release {release['Number']} already deploys these files, without --strict: wait for its end, or run "
            f"`pyswarm stack cancel {stack}` and deploy again"
        )
    _report_changes(desired, before, response, options, reporter)
    if options.ttl is not None:
        reporter.warn(ttl_note(stack, options.ttl))
    try:
        ReleaseWait(client, stack, before, options, reporter).run(release, [item["Name"] for item in desired.services])
    except OperationFailed as error:
        lines = [error.message]
        if isinstance(error, ReleaseFailed) and error.is_reverted and options.rollback_on_failure:
            lines.append(not_deployed(stack, bool(before)))
        raise OperationFailed("\n".join(lines) + hints) from None
    if options.wait:
        check_deliveries(client, desired.copied)
        # Only a container shows its image's volumes.
        created = [spec for spec in desired.services if spec["Name"] not in before]
        warn_of_data(client, created, set(), reporter)
    if any(map(is_cron_job, desired.services)):
        report_schedules(objects_of(client, "services", stack), reporter)


def _store(
    client: Client, desired: DesiredStack, options: DeployOptions, reporter: Reporter
) -> tuple[dict[str, api.Service], dict[str, Headers], str]:
    """Store the images and files. Return the stack's services, their credentials, and lines to add to an error."""
    builds = StackBuilds(client, desired, options, reporter)
    builds.run()
    if desired.promotion:
        store_copies(client, desired.promotion, reporter)
    for archive in desired.copied.archives:
        store_archive(client, archive, reporter.start_progress(), reporter.warn_once)
    client.prefetch(state_reads(desired.name))  # the client has forgotten them if it has stored something
    before = services_by_name(client, desired.name)
    headers = prepare_services(client, desired.services, before, builds.services, options, reporter)
    return before, headers, "".join(f"\n{hint}" for hint in builds.hints)


def _report_changes(
    desired: DesiredStack,
    before: Mapping[str, api.Service],
    response: api.ReleaseResult,
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Report what the release changes. Under the policy swarm, list all services in the words of `docker stack`."""
    release = response.get("Release")
    objects = response.get("Objects") or ()
    entries = changed_services(release) if release else []
    for item in objects:
        verb = "Creating" if item["Action"] == Action.CREATE else "Updating"
        reporter.info(f"{verb} {item['Kind']} {item['Name']}")
    changed = [item["Name"] for item in entries if item["Action"] != Action.RUN]  # a start keeps the routes
    earlier_specs = [before[name]["Spec"] for name in changed if name in before]
    report_removed_routes(earlier_specs, desired.services, reporter)
    _warn_of_removals(response, reporter)
    started = sorted(item["Name"] for item in started_services(release))
    if started:
        reporter.info(f"Starting the stopped services: {', '.join(started)}")
    if options.is_safe:
        _report_plan(release, bool(objects), reporter)
    else:
        _report_like_docker(desired, before, entries, reporter)


def _report_plan(release: api.Release | None, has_new_objects: bool, reporter: Reporter) -> None:
    unchanged = "No service changes." if has_new_objects else "No changes."
    reporter.info(heading(release) if release else unchanged)
    for line in plan_lines(release):
        reporter.info(line)


def _report_like_docker(
    desired: DesiredStack, before: Mapping[str, api.Service], entries: Sequence[api.ReleasedService], reporter: Reporter
) -> None:
    removed = sorted(item["Name"] for item in entries if item["Action"] == Action.REMOVE)
    for name in removed:
        reporter.info(f"Removing service {name}")
    for name in in_order(desired.services):
        known = before.get(name)
        reporter.info(f"Updating service {name} (id: {known['ID']})" if known else f"Creating service {name}")


def _warn_of_removals(response: api.ReleaseResult | None, reporter: Reporter) -> None:
    for text in early_removals(response.get("Release") if response else None):
        reporter.warn_once(text)


def _warn_of_rights(desired: DesiredStack, existing: Mapping[str, api.Service], reporter: Reporter) -> None:
    specs = specs_of(existing)
    lines = [
        f"!   {service['Name']}: {text}"
        for service in desired.services
        for text in gained_rights(specs.get(service["Name"]), service)
    ]
    if lines:
        heading = "! WARNING: these services gain access to their nodes, beyond that of a usual container:"
        rule = "!" * len(heading)
        reporter.warn("\n".join(["", rule, heading, *lines, rule, ""]))
