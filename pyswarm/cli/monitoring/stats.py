"""`pyswarm stats`: a live table of what services, tasks and nodes use, and of the traffic of routes."""

import json
import os
import shutil
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress

import click

from core.text import printable
from core.units import format_size
from pyswarm.cli.output.printing import Listing
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.completion import complete_services
from pyswarm.cli.parsing.short_names import full_names
from pyswarm.client.connection import ApiPath, Client, running_tasks_path
from pyswarm.client.errors import NOT_FOUND, ApiError
from pyswarm.client.formatting import natural_sort_key, short_id
from pyswarm.client.texts.traffic import error_text, latency_text
from pyswarm.common import api

_USAGE = {
    "CPUPerc": "CPU %",
    "MemUsage": "MEM USAGE / LIMIT",
    "MemPerc": "MEM %",
    "NetIO": "NET I/O",
    "BlockIO": "BLOCK I/O",
    "PIDs": "PIDS",
}
_SERVICES = Listing({"Name": "SERVICE", "Tasks": "TASKS", **_USAGE}, {})
_TASKS = Listing({"Name": "TASK", "Node": "NODE", **_USAGE}, {})
_NODES = Listing(
    {
        "Hostname": "NODE",
        "Tasks": "TASKS",
        "CPUPerc": "CPU %",
        "CPUReserved": "CPUS RESERVED",
        "MemUsage": "MEM USAGE / TOTAL",
        "MemPerc": "MEM %",
        "MemReserved": "MEM RESERVED",
    },
    {},
)
_ROUTES = Listing(
    {
        "Route": "ROUTE",
        "Service": "SERVICE",
        "Requests": "REQUESTS/MIN",
        "ClientErrors": "4XX",
        "ServerErrors": "5XX",
        "Latency": "MEAN LATENCY",
    },
    {},
)
_ROUTES_PATH = ApiPath[list[api.RouteTraffic]]("/pyswarm/stats/routes")
_NO_VALUE = "-"
_HOME, _CLEAR_LINE, _CLEAR_REST = "\x1b[H", "\x1b[K", "\x1b[J"


@command("stats", "Show the resource use of services, live. With names of services or tasks (web.3), show the tasks.")
@click.argument("targets", metavar="[SERVICE|SERVICE.SLOT...]", nargs=-1, shell_complete=complete_services)
@click.option("--nodes", is_flag=True, help="Show the CPUs and memory in use and reserved on each node.")
@click.option("--routes", is_flag=True, help="Show each route's requests, errors and latency in the last minute.")
@click.option("--no-stream", is_flag=True, help="Show one result and exit.")
@click.option("--format", "template", default="", help="'table', 'table TEMPLATE', 'json' or a Go template.")
@click.pass_obj
def stats(client: Client, targets: tuple[str, ...], nodes: bool, routes: bool, no_stream: bool, template: str) -> None:
    if nodes and (targets or routes):
        raise click.UsageError(
            f"--nodes shows whole nodes: leave out {'the names of services' if targets else '--routes'}"
        )
    targets = full_names(client, targets)
    is_for_reader = not template and sys.stdout.isatty()
    if routes:
        tables = _route_tables(client, targets, template, not no_stream)
    else:
        tables = _usage_tables(client, targets, nodes, template, not no_stream, is_for_reader and not nodes)
    try:
        for text, missing in tables:
            if is_for_reader and not no_stream:
                click.echo(_screen([*text.splitlines(), *missing], shutil.get_terminal_size()), nl=False)
                continue
            click.echo(text, nl=False)
            for line in missing:
                click.echo(line, err=True)
    except KeyboardInterrupt:
        return


def _usage_tables(
    client: Client, targets: Sequence[str], nodes: bool, template: str, stream: bool, with_routes: bool
) -> Iterator[tuple[str, list[str]]]:
    """Yield each table, with lines about the nodes that it lacks. `with_routes` adds a table of routes, if any."""
    listing = _NODES if nodes else _TASKS if targets else _SERVICES
    services = [target for target in targets if "." not in target]
    tasks = {client.get(running_tasks_path(target))[0]["Name"] for target in targets if "." in target}
    partly_shown = {_service_of(task) for task in tasks}.difference(services)
    chosen = {"filters": {"service": [*services, *partly_shown]}}
    for found in _results(client.stream("/pyswarm/stats", {"tasks": bool(targets), **chosen, "stream": stream})):
        names = [task["Name"] for task in found["Tasks"]]
        left_out = {name for name in names if _service_of(name) in partly_shown}.difference(tasks)
        found["Tasks"] = [task for task in found["Tasks"] if task["Name"] not in left_out]
        text = listing.render(_rows(found, listing), template)
        with suppress(ApiError):  # the usage needs no leader
            if with_routes and (traffic := client.get(_ROUTES_PATH, chosen)):
                text += "\n" + _ROUTES.render(_route_rows(traffic), "")
        yield text, [_missing(node) for node in found["Missing"]]


def _route_tables(
    client: Client, services: Sequence[str], template: str, stream: bool
) -> Iterator[tuple[str, list[str]]]:
    """Yield a table each second. A stream continues while the cluster has no leader."""
    query = {"filters": {"service": list(services)}}
    yield _ROUTES.render(_route_rows(client.get(_ROUTES_PATH, query)), template), []
    while stream:
        time.sleep(1)
        try:
            yield _ROUTES.render(_route_rows(client.get(_ROUTES_PATH, query)), template), []
        except ApiError as error:
            if error.status == NOT_FOUND:
                raise
            yield "", [printable(error.message)]


def _route_rows(traffic: list[api.RouteTraffic]) -> list[Row]:
    return [
        Row(
            Route=item["Route"],
            Service=item["ServiceName"],
            Requests=item["Requests"],
            ClientErrors=error_text(item, "ClientErrors"),
            ServerErrors=error_text(item, "ServerErrors"),
            Latency=latency_text(item) or _NO_VALUE,
        )
        for item in sorted(traffic, key=lambda item: natural_sort_key(item["Route"]))
    ]


def _service_of(task_name: str) -> str:
    return task_name.partition(".")[0]


def _results(chunks: Iterator[bytes]) -> Iterator[api.Stats]:
    """Yield the JSON value of each line."""
    rest = b""
    for chunk in chunks:
        *whole, rest = (rest + chunk).split(b"\n")
        yield from map(json.loads, whole)
    if rest:
        yield json.loads(rest)


def _screen(lines: Sequence[str], size: os.terminal_size) -> str:
    """Return the output that replaces the terminal's content with `lines`. Leave out what does not fit."""
    height = size.lines
    if len(lines) >= height:
        left_out = len(lines) - height + 2
        lines = [*lines[: height - 2], f"... {left_out} more lines; --no-stream shows all"]
    return _HOME + "".join(f"{_CLEAR_LINE}{line[: size.columns]}\n" for line in lines) + _CLEAR_REST


def _missing(node: api.MissingReport) -> str:
    return printable(f"{node['Hostname']} is not included: {node['Reason']}")


def _rows(found: api.Stats, listing: Listing) -> list[Row]:
    if listing is _NODES:
        rows = [_node_row(node) for node in found["Nodes"]]
        return sorted(rows, key=lambda row: natural_sort_key(row["Hostname"]))
    if listing is _SERVICES:
        rows = [Row(ID=short_id(item["ID"]), Tasks=item["Tasks"], **_usage(item)) for item in found["Services"]]
    else:
        names = {node["ID"]: node["Hostname"] for node in found["Nodes"]}
        rows = [
            Row(ID=short_id(item["ID"]), Container=item["ContainerID"], Node=names[item["NodeID"]], **_usage(item))
            for item in found["Tasks"]
        ]
    return sorted(rows, key=lambda row: natural_sort_key(row["Name"]))


def _usage(item: api.ServiceUsage | api.TaskUsage) -> dict[str, str]:
    limit = item["MemoryLimit"]
    return {
        "Name": item["Name"],
        "CPUPerc": f"{item['CPU']:.2%}",
        "MemUsage": f"{format_size(item['Memory'])} / {format_size(limit) if limit else _NO_VALUE}",
        "MemPerc": f"{item['Memory'] / limit:.2%}" if limit else _NO_VALUE,
        "NetIO": f"{format_size(item['NetworkReceived'])} / {format_size(item['NetworkSent'])}",
        "BlockIO": f"{format_size(item['DiskRead'])} / {format_size(item['DiskWritten'])}",
        "PIDs": str(item["Processes"]),
    }


def _node_row(node: api.NodeUsage) -> Row:
    return Row(
        ID=short_id(node["ID"]),
        Hostname=node["Hostname"],
        Tasks=node["Tasks"],
        CPUPerc=f"{node['CPU'] / node['CPUs']:.2%}",
        CPUReserved=f"{node['CPUReserved']:g} of {node['CPUs']}",
        MemUsage=f"{format_size(node['Memory'])} / {format_size(node['MemoryTotal'])}",
        MemPerc=f"{node['Memory'] / node['MemoryTotal']:.2%}",
        MemReserved=format_size(node["MemoryReserved"]),
    )
