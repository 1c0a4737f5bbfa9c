"""`stack deploy`."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import click

from core.errors import PyswarmError
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import command, fail_if
from pyswarm.cli.stack.flags import deploy_options
from pyswarm.cli.stack.plan import network_names
from pyswarm.cli.stack.remove import OTHERS, name_of, remove_objects, remove_services
from pyswarm.cli.volume.notes import print_problems_of
from pyswarm.client.connection import Client, Json, path_to
from pyswarm.client.deployment.desired import (
    NOUNS,
    Wanted,
    add_ids,
    files_options,
    objects_of,
    read_stack,
    stack_argument,
    wanted_objects,
)
from pyswarm.client.deployment.history import Specs, read_record, recorded_deployment, services_by_name, write_record
from pyswarm.client.deployment.sending import Headers, prepare_services, send_services
from pyswarm.client.deployment.waiting import wait_for_services
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.common.spec_changes import changes, other_versions

_IN_BACKGROUND = (
    "Since --detach=false was not specified, tasks will be created in the background.\n"
    "In a future release, --detach=false will become the default."
)


@command("deploy", "Deploy a new stack or update an existing stack.")
@stack_argument
@files_options
@deploy_options
@click.pass_obj
def deploy(client: Client, /, stack: str, files: tuple[str, ...], profiles: tuple[str, ...], **given: Any) -> None:
    waits = given["detach"] is False or given["timeout"] is not None or given["rollback_on_failure"]
    if given["detach"] and waits:
        raise click.UsageError("--timeout and --rollback-on-failure cannot be used with --detach")
    wanted = wanted_objects(client, read_stack(files, profiles), stack, given["prune"])
    if not waits and given["detach"] is None:
        click.echo(_IN_BACKGROUND, err=True)
    before, may_undo = services_by_name(client, stack), given["rollback_on_failure"]
    former = read_record(client, stack)
    known = {collection: _names(client, collection, stack) for collection in OTHERS} if may_undo else {}
    headers = prepare_services(client, wanted.services, before, given)
    earlier: Specs = {}
    try:
        _create_objects(client, wanted, stack)
        earlier = _earlier_specs(client, wanted, before, given["prune"])
        with recorded_deployment(client, stack, before, former, earlier):
            fail_if(remove_services(client, _unwanted(wanted, before) if given["prune"] else []))
            needs_no_update = before.keys() - earlier.keys() - _affected_without_change(before, headers)
            send_services(client, wanted.services, before, headers, unchanged=needs_no_update)
            if waits:
                from pyswarm.client.progress.stack import ServiceProgress

                services = [ServiceProgress(item["Name"], before.get(item["Name"])) for item in wanted.services]
                has_ended = wait_for_services(client, stack, services, given["quiet"], given["timeout"])
                if may_undo and earlier and not has_ended:
                    way_back = _way_back(stack, bool(before))
                    click.echo(f"--rollback-on-failure no longer applies. If the services do not come up, {way_back}")
    except (PyswarmError, click.ClickException) as error:
        with _advice_in_errors(stack, bool(before)):
            if not may_undo:
                raise
            print_text(f"{error.message}\nReturning to the earlier state of {stack}.", err=True)
            _undo(client, stack, earlier, before, known, given)
            write_record(client, stack, former)
        end = "its earlier state is back" if before else "all its new objects are removed"
        raise click.ClickException(f"{stack} was not deployed: {end}") from None
    if not waits and any(map(named_volumes, wanted.services)):
        print_problems_of(client, objects_of(client, "services", stack))


def _way_back(stack: str, existed: bool) -> str:
    """Return advice for undoing a deployment. `existed` is whether the stack had services before."""
    undo = "return to the earlier state: pyswarm stack rollback" if existed else "remove the stack: pyswarm stack rm"
    return f"{undo} {stack}"


@contextmanager
def _advice_in_errors(stack: str, existed: bool) -> Iterator[None]:
    try:
        yield
    except (PyswarmError, click.ClickException) as error:
        way_back = _way_back(stack, existed)
        raise click.ClickException(
            f"{error.message}\n"
            f"The changes so far stay in the cluster. Correct the cause and deploy again, or {way_back}"
        ) from None


def _undo(
    client: Client,
    stack: str,
    earlier: Specs,
    before: Mapping[str, Json],
    known: Mapping[str, Collection[str]],
    given: dict[str, Any],
) -> None:
    """Restore the services' `earlier` specs. Remove the networks, secrets and configs that are not in `known`."""
    from pyswarm.client.deployment.rollback import plan_restoration, restore, wait_until_restored

    restore(client, plan_restoration(client, stack, earlier, given["with_registry_auth"]))
    wait_until_restored(client, stack, earlier, before, given["quiet"])
    for collection in OTHERS:
        new = [item for item in objects_of(client, collection, stack) if name_of(item) not in known[collection]]
        fail_if(remove_objects(client, collection, new))


def _names(client: Client, collection: str, stack: str) -> set[str]:
    return {name_of(item) for item in objects_of(client, collection, stack)}


def _create_objects(client: Client, wanted: Wanted, stack: str) -> None:
    """Create the networks, secrets and configs. Add the ids of the secrets and configs to the services."""
    _create_networks(client, wanted, stack)
    ids = {noun: _write_files(client, noun, wanted.files[noun]) for noun in NOUNS}
    for service in wanted.services:
        add_ids(service, lambda noun, item: ids[noun][item])


def _earlier_specs(client: Client, wanted: Wanted, existing: Mapping[str, Json], prune: bool) -> Specs:
    """Return the present spec of each service that the deployment changes or removes, and None for each new service."""
    networks = network_names(client) if existing else {}
    specs = {}
    for service in wanted.services:
        name = service["Name"]
        spec = existing[name]["Spec"] if name in existing else None
        if spec is None or changes(spec, service, networks) or other_versions(spec, service):
            specs[name] = spec
    removed = _unwanted(wanted, existing) if prune else []
    return specs | {service["Spec"]["Name"]: service["Spec"] for service in removed}


def _affected_without_change(existing: Mapping[str, Json], headers: Mapping[str, Headers]) -> set[str]:
    """Return the names of the services for which an update with the same spec has an effect.

    Such an update runs a job again, resumes a paused update, or stores new credentials for a registry.
    """
    return {
        name
        for name, service in existing.items()
        if headers.get(name)
        or service["Spec"]["Mode"].keys() & {"ReplicatedJob", "GlobalJob"}
        or (service.get("UpdateStatus") or {}).get("State") in ("paused", "rollback_paused")
    }


def _unwanted(wanted: Wanted, existing: Mapping[str, Json]) -> list[Json]:
    """Return the stack's services that are no longer in the files."""
    names = {service["Name"] for service in wanted.services}
    return [service for name, service in existing.items() if name not in names]


def _create_networks(client: Client, wanted: Wanted, stack: str) -> None:
    existing = {network["Name"] for network in objects_of(client, "networks", stack)}
    for network in wanted.networks:
        if network["Name"] not in existing:
            print_text(f"Creating network {network['Name']}")
            client.post("/networks/create", network)


def _write_files(client: Client, noun: str, bodies: Sequence[Json]) -> dict[str, str]:
    """Create the secrets or configs, or new versions of them if their data has changed.

    The services keep the old versions for now. `send_services` later changes each service in one update. Return a dict
    that maps the names of all secrets or configs in the cluster to their IDs.
    """
    ids = {item["Spec"]["Name"]: item["ID"] for item in client.get(f"/{noun}s")}
    for body in bodies:
        name = body["Name"]
        if name not in ids:
            print_text(f"Creating {noun} {name}")
            ids[name] = client.post(f"/{noun}s/create", body)["ID"]
            continue
        before, new = ids[name], {"Data": body["Data"], "KeepServices": True}
        ids[name] = client.post(f"/pyswarm{path_to(f'/{noun}s', name)}/versions", new)["ID"]
        if ids[name] != before:
            print_text(f"Updating {noun} {name}")
    return ids
