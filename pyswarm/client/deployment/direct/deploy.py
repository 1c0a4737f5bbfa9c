"""Deploys a stack, and returns to its earlier state if the deployment fails."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress

from core.errors import PyswarmError
from pyswarm.client.connection import Client
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.direct.history import Specs, read_record, recorded_deployment, write_record
from pyswarm.client.deployment.direct.rollback import plan_restoration, restore, wait_until_restored
from pyswarm.client.deployment.direct.sending import send_services
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.removal import SUPPORTING_COLLECTIONS, remove_objects
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.routes import report_removed_routes
from pyswarm.client.deployment.service_waiting import report_schedules
from pyswarm.client.deployment.stack_images import Headers
from pyswarm.client.deployment.supporting_objects import create_objects
from pyswarm.client.deployment.waiting import wait_for_services
from pyswarm.client.errors import OperationFailed, fail_if
from pyswarm.client.lookups import Supporting, name_of, network_names, objects_of, services_by_name, specs_of
from pyswarm.client.progress.stack import ServiceProgress
from pyswarm.client.stopping import is_job
from pyswarm.client.texts.releases import how_to_undo, not_deployed, what_stays
from pyswarm.client.workloads import awaited_to_complete, is_cron_job, main_of, with_kept_count
from pyswarm.common import api
from pyswarm.common.spec_changes import changes, other_versions


def deploy_directly(
    client: Client,
    desired: DesiredStack,
    before: Mapping[str, api.Service],
    headers: Mapping[str, Headers],
    hints: str,
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Create and update the stack's objects, and store its earlier state for a rollback.

    `before` has the stack's services, and `headers` their registry credentials. Raise OperationFailed if a change fails
    or the services do not come up. The message says which state the stack has, and ends with `hints`.
    """
    stack, may_undo = desired.name, options.rollback_on_failure
    former = read_record(client, stack)
    known = {collection: _names(client, collection, stack) for collection in SUPPORTING_COLLECTIONS} if may_undo else {}
    earlier: Specs = {}
    try:
        create_objects(client, desired, reporter)
        earlier = _earlier_specs(client, desired, before, options.prune)
        with recorded_deployment(client, stack, before, former, earlier):
            report_removed_routes(filter(None, earlier.values()), desired.services, reporter)
            fail_if(
                remove_objects(
                    client, "services", _obsolete_services(desired, before) if options.prune else [], reporter
                )
            )
            needs_no_update = before.keys() - earlier.keys() - _affected_without_change(before, headers)
            send_services(client, desired.services, before, headers, reporter, unchanged=needs_no_update)
            if any(map(is_cron_job, desired.services)):
                report_schedules(objects_of(client, "services", stack), reporter)
            if options.wait:
                awaited = awaited_to_complete(desired.services)
                names = [service["Name"] for service in desired.services]
                services = [ServiceProgress(name, before.get(name), is_one_shot=name in awaited) for name in names]
                has_ended = wait_for_services(client, stack, services, reporter, options.timeout)
                if may_undo and earlier and not has_ended:
                    advice = how_to_undo(stack, bool(before))
                    reporter.info(f"--rollback-on-failure no longer applies. If the services do not come up, {advice}")
    except PyswarmError as error:
        if not may_undo and (former is None or former.is_finished) and _has_specs(client, stack, before):
            advice = "All services have the specs from before this deployment. Correct the cause and deploy again"
            raise OperationFailed(f"{error.message}\n{advice}{hints}") from None
        with _advice_in_errors(stack, bool(before), hints):
            if not may_undo:
                raise
            reporter.warn(f"{error.message}\nReturning to the earlier state of {stack}.")
            _undo(client, stack, earlier, before, known, options, reporter)
            write_record(client, stack, former)
        raise OperationFailed(not_deployed(stack, bool(before)) + hints) from None


def _has_specs(client: Client, stack: str, services: Mapping[str, api.Service]) -> bool:
    """Return whether the stack is known to have exactly these services, and at least one."""
    with suppress(PyswarmError):
        return bool(services) and specs_of(services_by_name(client, stack)) == specs_of(services)
    return False


@contextmanager
def _advice_in_errors(stack: str, existed: bool, hints: str) -> Iterator[None]:
    try:
        yield
    except PyswarmError as error:
        raise OperationFailed(f"{error.message}\n{what_stays(stack, existed)}{hints}") from None


def _undo(
    client: Client,
    stack: str,
    earlier: Specs,
    before: Mapping[str, api.Service],
    known: Mapping[Supporting, Collection[str]],
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Restore the services' `earlier` specs. Remove the networks, secrets and configs that are not in `known`."""
    restore(client, plan_restoration(client, stack, earlier, options.with_registry_auth, reporter), reporter)
    wait_until_restored(client, stack, earlier, before, reporter)
    for collection in SUPPORTING_COLLECTIONS:
        new = [item for item in objects_of(client, collection, stack) if name_of(item) not in known[collection]]
        fail_if(remove_objects(client, collection, new, reporter))


def _names(client: Client, collection: Supporting, stack: str) -> set[str]:
    return {name_of(item) for item in objects_of(client, collection, stack)}


def _earlier_specs(client: Client, desired: DesiredStack, existing: Mapping[str, api.Service], prune: bool) -> Specs:
    """Return the present spec of each service that the deployment changes or removes, and None for each new service."""
    networks = network_names(client) if existing else {}
    specs = {}
    for service in desired.services:
        name = service["Name"]
        spec = existing[name]["Spec"] if name in existing else None
        if spec is None or changes(spec, with_kept_count(service, spec), networks) or other_versions(spec, service):
            specs[name] = spec
    removed = _obsolete_services(desired, existing) if prune else []
    return specs | {service["Spec"]["Name"]: service["Spec"] for service in removed}


def _affected_without_change(existing: Mapping[str, api.Service], headers: Mapping[str, Headers]) -> set[str]:
    """Return the names of the services for which an update with the same spec has an effect.

    Such an update runs a job without a schedule again, resumes a paused update, or stores a registry's credentials.
    """
    return {
        name
        for name, service in existing.items()
        if headers.get(name)
        or (is_job(service["Spec"]) and "Cron" not in service and not main_of(service["Spec"]))
        or (service.get("UpdateStatus") or {}).get("State") in ("paused", "rollback_paused")
    }


def _obsolete_services(desired: DesiredStack, existing: Mapping[str, api.Service]) -> list[api.Service]:
    """Return the stack's services that are no longer in the files."""
    names = {service["Name"] for service in desired.services}
    return [service for name, service in existing.items() if name not in names]
