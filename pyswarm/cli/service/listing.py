"""`service ls` and `service ps`."""

from collections.abc import Iterator, Sequence

import click

from pyswarm.cli.output.printing import Listing, print_listing, print_text
from pyswarm.cli.output.task_list import print_tasks, task_flags
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.options import filters_of, listing_flags
from pyswarm.cli.parsing.short_names import full_names
from pyswarm.cli.service.arguments import services_argument
from pyswarm.client.connection import Client
from pyswarm.client.formatting import natural_sort_key, short_id, short_image_name
from pyswarm.client.lookups import no_such_service, resolve_node
from pyswarm.client.texts.services import mode_and_replicas, port_ranges
from pyswarm.client.texts.workloads import replicas_remark
from pyswarm.common import api

LISTING = Listing(
    headings={
        "ID": "ID",
        "Name": "NAME",
        "Mode": "MODE",
        "Replicas": "REPLICAS",
        "Image": "IMAGE",
        "Ports": "PORTS",
    },
    raw={
        "id": "ID",
        "name": "Name",
        "mode": "Mode",
        "replicas": "Replicas",
        "image": "Image",
        "ports": "Ports",
    },
)


@command("ls", "List services.")
@listing_flags
@click.pass_obj
def list_services(client: Client, filters: tuple[tuple[str, str], ...], template: str, quiet: bool) -> None:
    print_services(client.get("/services", {"status": True, "filters": filters_of(filters)}), template, quiet)


def print_services(services: Sequence[api.Service], template: str, quiet: bool) -> None:
    rows = [service_row(found) for found in sorted(services, key=lambda found: natural_sort_key(found["Spec"]["Name"]))]
    print_listing(LISTING, rows, template, quiet)


@command("ps", "List the tasks of one or more services.")
@services_argument
@task_flags
@click.pass_obj
def ps(client: Client, /, services: tuple[str, ...], filters: tuple[tuple[str, str], ...], **shown: FlagValue) -> None:
    services = full_names(client, services)
    wanted = filters_of(filters)
    if "node" in wanted:
        wanted["node"] = {resolve_node(client, reference): True for reference in wanted["node"]}
    by_id = client.get("/services", {"filters": {"id": dict.fromkeys(services, True)}})
    by_name = client.get("/services", {"filters": {"name": dict.fromkeys(services, True)}})
    found = {reference: service_id(reference, by_id, by_name) for reference in services}
    ids = [identifier for identifier in found.values() if identifier]
    if ids:
        tasks = client.get("/tasks", {"filters": {**wanted, "service": dict.fromkeys(ids, True)}})
        # Docker's `service ps -q` prints full ids, unlike its `node ps -q`.
        print_tasks(client, tasks, **{**shown, "no_trunc": shown["no_trunc"] or shown["quiet"]})
        for service in {service["ID"]: service for service in (*by_id, *by_name) if service["ID"] in ids}.values():
            for note in _notes(service, tasks):
                print_text(f"{service['Spec']['Name']}: {note}", err=True)
    if missing := [no_such_service(client, reference) for reference, identifier in found.items() if not identifier]:
        raise click.ClickException("\n".join(missing))


def _notes(service: api.Service, tasks: Sequence[api.Task]) -> Iterator[str]:
    """Yield why the service lacks tasks, where the table does not show it."""
    if error := service.get("Error"):
        yield error
    if any(task["ServiceID"] == service["ID"] and _awaits_retry(task) for task in tasks):
        yield f"a rejected task waits for its next try; see `pyswarm service explain {service['Spec']['Name']}`"


def _awaits_retry(task: api.Task) -> bool:
    return task["Status"]["State"] == "rejected" and task["DesiredState"] not in ("shutdown", "remove")


def service_id(reference: str, by_id: Sequence[api.Service], by_name: Sequence[api.Service]) -> str:
    """Return the id of a service. `reference` is its id, its name, or a unique prefix of its id.

    Return an empty string if no service matches. Raises click.ClickException if the prefix matches several services.
    """
    exact = [found["ID"] for found in by_id if found["ID"] == reference]
    exact += [found["ID"] for found in by_name if found["Spec"]["Name"] == reference]
    with_prefix = [found["ID"] for found in by_id if found["ID"].startswith(reference)]
    if not exact and len(with_prefix) > 1:
        raise click.ClickException(f"multiple services found with provided prefix: {reference}")
    return str([*exact, *with_prefix, ""][0])


def service_row(found: api.Service) -> Row:
    mode, replicas = mode_and_replicas(found)
    if remark := replicas_remark(found):
        replicas = f"{replicas.partition(' ')[0]} ({remark})"
    return Row(
        ID=short_id(found["ID"]),
        Name=found["Spec"]["Name"],
        Mode="cron job" if "Cron" in found else mode,
        Replicas=replicas,
        Image=short_image_name(found["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]),
        Ports=", ".join(port_ranges((found.get("Endpoint") or {}).get("Ports") or [])),
    )
