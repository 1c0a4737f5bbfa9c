"""`stack plan`."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import click

from core.socket_mounts import service_notes
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.stack.flags import deploy_options
from pyswarm.cli.volume.notes import print_plan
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
    with_placeholder_ids,
)
from pyswarm.client.deployment.history import services_by_name
from pyswarm.client.deployment.sending import prepare_services
from pyswarm.common.spec_changes import FieldChange, changes, other_versions

CHANGES = 2
"""The exit code if `deploy` would change anything."""


@command("plan", "Show what `deploy` would change with the same flags. The exit code is 2 if there are changes.")
@stack_argument
@files_options
@deploy_options
@click.pass_context
def plan(ctx: click.Context, /, stack: str, files: tuple[str, ...], profiles: tuple[str, ...], **given: Any) -> None:
    client: Client = ctx.obj
    prune = given["prune"]
    wanted = wanted_objects(client, read_stack(files, profiles), stack, prune)
    existing = services_by_name(client, stack)
    prepare_services(client, [item for item in wanted.services if item["Name"] in existing], existing, given)
    lines = [*_new_objects(client, wanted, stack), *_services(client, wanted, existing, prune)]
    for line in lines or ["No changes."]:
        print_text(line)
    # Scripts compare standard output with `No changes.`
    print_plan(client, with_placeholder_ids(wanted.services), err=not lines)
    for service in wanted.services:
        _print_socket_notes(service)
    if lines:
        ctx.exit(CHANGES)


def _print_socket_notes(service: Json) -> None:
    container = service["TaskTemplate"]["ContainerSpec"]
    sources = [mount["Source"] for mount in container.get("Mounts") or () if mount["Type"] == "bind"]
    for note in service_notes(service["Name"], container.get("Labels") or {}, sources):
        print_text(note, err=True)


def _new_objects(client: Client, wanted: Wanted, stack: str) -> Iterator[str]:
    networks = {network["Name"] for network in objects_of(client, "networks", stack)}
    yield from (f"+ network {item['Name']}" for item in wanted.networks if item["Name"] not in networks)
    for noun in NOUNS:
        known = {item["Spec"]["Name"] for item in client.get(f"/{noun}s")}
        for item in wanted.files[noun]:
            if item["Name"] not in known:
                yield f"+ {noun} {item['Name']}"
            elif not _has_data(client, noun, item):
                yield f"~ {noun} {item['Name']}: new data, which restarts the tasks that use it"


def _has_data(client: Client, noun: str, body: Json) -> bool:
    """Return whether the secret or config in the cluster has the data of `body`."""
    path = path_to(f"/{noun}s", body["Name"])
    return bool(client.post(f"/pyswarm{path}/compare", {"Data": body["Data"]})["Same"])


def _services(client: Client, wanted: Wanted, existing: Mapping[str, Json], prune: bool) -> Iterator[str]:
    names = network_names(client)
    ids = {noun: {item["Spec"]["Name"]: item["ID"] for item in client.get(f"/{noun}s")} for noun in NOUNS}
    for service in wanted.services:
        if service["Name"] not in existing:
            yield f"+ service {service['Name']}"
            continue
        current = client.get(path_to("/services", existing[service["Name"]]["ID"]), {"insertDefaults": False})["Spec"]
        add_ids(service, lambda noun, item: ids[noun].get(item, ""))
        # After a rollback, a service can use an old version of a secret or config, although there is a newer version.
        newer = [f"{noun} {item}: newer data" for noun, item in other_versions(current, service)]
        yield from lines_for(service["Name"], changes(current, service, names), newer)
    if prune:
        yield from (
            f"- service {name}" for name in sorted(existing.keys() - {item["Name"] for item in wanted.services})
        )


def network_names(client: Client) -> dict[str, str]:
    """Return the names of the networks. The keys are the IDs with which services refer to the networks."""
    names = {network["Id"]: network["Name"] for network in client.get("/networks")}
    # Services refer to `bridge` and `host` by ids that are the same on all nodes. `/networks` lists other ids for these
    # two networks: the ids in the node's engine.
    return names | {client.get(f"/networks/{name}", {"scope": "swarm"})["Id"]: name for name in ("bridge", "host")}


def lines_for(service: str, found: Sequence[FieldChange], new_data: Sequence[str]) -> Iterator[str]:
    """Yield the lines that describe the changes of a service. Yield nothing if there are no changes.

    `new_data` has a text for each secret or config whose version changes.
    """
    if found or new_data:
        restarts = new_data or any(change.restarts_tasks for change in found)
        yield f"~ service {service}: {'restarts its tasks' if restarts else 'restarts no task'}"
        yield from (f"    {item.field}: {item.values}" for item in found)
        yield from (f"    {line}" for line in new_data)
