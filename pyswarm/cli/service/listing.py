"""`service ls` and `service ps`."""

from collections.abc import Iterator, Sequence
from typing import Any

import click

from core.host_addresses import with_address
from pyswarm.cli.node.listing import resolve as resolve_node
from pyswarm.cli.output.printing import Listing, print_listing, print_text
from pyswarm.cli.output.task_list import print_tasks, task_flags
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import filters_of, listing_flags
from pyswarm.cli.service.flags import services_argument
from pyswarm.client.connection import Client, Json
from pyswarm.client.formatting import natural_sort_key, short_id, short_image_name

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


def print_services(services: Sequence[Json], template: str, quiet: bool) -> None:
    rows = [_row(found) for found in sorted(services, key=lambda found: natural_sort_key(found["Spec"]["Name"]))]
    print_listing(LISTING, rows, template, quiet)


@command("ps", "List the tasks of one or more services.")
@services_argument
@task_flags
@click.pass_obj
def ps(client: Client, /, services: tuple[str, ...], filters: tuple[tuple[str, str], ...], **shown: Any) -> None:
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
            if service.get("Error"):
                print_text(f"{service['Spec']['Name']}: {service['Error']}", err=True)
    if missing := [f"no such service: {reference}" for reference, identifier in found.items() if not identifier]:
        raise click.ClickException("\n".join(missing))


def service_id(reference: str, by_id: Sequence[Json], by_name: Sequence[Json]) -> str:
    """Return the id of a service. `reference` is its id, its name, or a unique prefix of its id.

    Return an empty string if no service matches. Raises click.ClickException if the prefix matches several services.
    """
    exact = [found["ID"] for found in by_id if found["ID"] == reference]
    exact += [found["ID"] for found in by_name if found["Spec"]["Name"] == reference]
    with_prefix = [found["ID"] for found in by_id if found["ID"].startswith(reference)]
    if not exact and len(with_prefix) > 1:
        raise click.ClickException(f"multiple services found with provided prefix: {reference}")
    return str([*exact, *with_prefix, ""][0])


def _row(found: Json) -> Row:
    mode, replicas = mode_and_replicas(found)
    return Row(
        ID=short_id(found["ID"]),
        Name=found["Spec"]["Name"],
        Mode=mode,
        Replicas=replicas,
        Image=short_image_name(found["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]),
        Ports=", ".join(port_ranges((found.get("Endpoint") or {}).get("Ports") or [])),
    )


def mode_and_replicas(found: Json) -> tuple[str, str]:
    """Return the columns MODE and REPLICAS, such as `replicated` and `2/3 (max 1 per node)`."""
    mode, status = found["Spec"]["Mode"], found.get("ServiceStatus") or {}
    running, desired, completed = (status.get(f"{key}Tasks", 0) for key in ("Running", "Desired", "Completed"))
    count = f"{running}/{desired}"
    if "ReplicatedJob" in mode:
        return "replicated job", f"{count} ({completed}/{mode['ReplicatedJob']['TotalCompletions']} completed)"
    if "GlobalJob" in mode:
        return "global job", f"{count} ({completed}/{desired + completed} completed)"
    if "Global" in mode:
        return "global", count
    max_per_node = (found["Spec"]["TaskTemplate"].get("Placement") or {}).get("MaxReplicas")
    return "replicated", f"{count} (max {max_per_node} per node)" if max_per_node else count


def port_ranges(ports: Sequence[Json]) -> Iterator[str]:
    """Yield the ingress ports, with consecutive ports as a range: `*:8080-8081->80-81/tcp`, `*:9000-9001->80/tcp`."""
    ingress = [port for port in ports if port.get("PublishMode", "ingress") == "ingress"]
    for address in sorted({port.get("HostIP", "") for port in ingress}):
        yield from _ranges_on(address, [port for port in ingress if port.get("HostIP", "") == address])


def _ranges_on(address: str, ports: Sequence[Json]) -> Iterator[str]:
    runs: list[list[tuple[str, int, int]]] = []
    for protocol, published, target in sorted((p["Protocol"], p["PublishedPort"], p["TargetPort"]) for p in ports):
        if runs and _extends(runs[-1], protocol, published, target):
            runs[-1].append((protocol, published, target))
        else:
            runs.append([(protocol, published, target)])
    for run in runs:
        (protocol, first, first_target), (_, last, last_target) = run[0], run[-1]
        yield f"{with_address(address, _span(first, last), '*:')}->{_span(first_target, last_target)}/{protocol}"


def _extends(run: Sequence[tuple[str, int, int]], protocol: str, published: int, target: int) -> bool:
    """Return whether a port extends the range `run`, whose targets are either all equal or consecutive."""
    step = run[-1][2] - run[0][2] if len(run) > 1 else target - run[0][2]
    wanted = 0 if step == 0 else 1
    last_protocol, last, last_target = run[-1]
    return (last_protocol, last + 1, last_target + wanted) == (protocol, published, target)


def _span(first: int, last: int) -> str:
    return str(first) if first == last else f"{first}-{last}"
