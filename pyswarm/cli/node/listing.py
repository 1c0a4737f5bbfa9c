"""`node ls` and `node ps`."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import click

from core.units import format_size
from core.versions import mixed_versions
from pyswarm.cli.output.printing import Listing, print_lines, print_listing
from pyswarm.cli.output.task_list import print_tasks, task_flags
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import FlagValue, command, for_each
from pyswarm.cli.parsing.completion import complete_nodes
from pyswarm.cli.parsing.options import filters_of, listing_flags
from pyswarm.cli.parsing.short_names import with_full_names
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import fail_if
from pyswarm.client.formatting import capitalised, natural_sort_key
from pyswarm.client.lookups import resolve_node
from pyswarm.common import api

LISTING = Listing(
    headings={
        "ID": "ID",
        "Self": "",
        "Hostname": "HOSTNAME",
        "Status": "STATUS",
        "Availability": "AVAILABILITY",
        "ManagerStatus": "MANAGER STATUS",
        "EngineVersion": "ENGINE VERSION",
        "TLSStatus": "TLS STATUS",
        "PyswarmVersion": "PYSWARM VERSION",
    },
    raw={
        "node_id": "ID",
        "hostname": "Hostname",
        "status": "Status",
        "availability": "Availability",
        "manager_status": "ManagerStatus",
    },
    table="{{.ID}} {{if .Self}}*{{else}} {{end}}\t{{.Hostname}}\t{{.Status}}\t{{.Availability}}\t{{.ManagerStatus}}"
    "\t{{.EngineVersion}}",
)
_USAGE_LISTING = replace(
    LISTING,
    headings={**LISTING.headings, "CPU": "CPU (RESERVED)", "Memory": "MEMORY (RESERVED)"},
    raw={**LISTING.raw, "cpu": "CPU", "memory": "Memory"},
    table=f"{LISTING.table}\t{{{{.CPU}}}}\t{{{{.Memory}}}}",
)

nodes_argument = click.argument(
    "references", metavar="NODE [NODE...]", nargs=-1, required=True, shell_complete=complete_nodes
)


@command("ls", "List nodes. With --format, the field .PyswarmVersion shows each node's version.")
@listing_flags
@click.option("--usage", "shows_usage", is_flag=True, help="Also show the CPUs and memory in use and reserved.")
@click.pass_obj
def list_nodes(
    client: Client, filters: tuple[tuple[str, str], ...], template: str, quiet: bool, shows_usage: bool
) -> None:
    client.accept_older_daemon()
    nodes = client.get("/nodes", {"filters": filters_of(filters)})
    swarm: api.SwarmInfo = client.get("/info")["Swarm"] if nodes and not quiet else {}
    by_name = sorted(nodes, key=lambda found: natural_sort_key(_hostname(found)))
    rows = [_row(found, swarm) for found in by_name]
    if ".PyswarmVersion" in template:  # `--format json` has the same fields as in Docker
        versions = {found["ID"]: (found.get("Description") or {}).get("PyswarmVersion", "") for found in nodes}
        rows = [Row(row, PyswarmVersion=versions[row["ID"]]) for row in rows]
    if shows_usage and rows:
        stats = client.get(ApiPath[api.Stats]("/pyswarm/stats"), {"tasks": False})
        usage = {node["ID"]: node for node in stats["Nodes"]}
        rows = [Row(row, **_usage(usage.get(row["ID"]))) for row in rows]
    print_listing(_USAGE_LISTING if shows_usage else LISTING, rows, template, quiet)
    if not quiet:
        print_lines(_warnings(swarm, nodes), err=True)


def _warnings(swarm: api.SwarmInfo, nodes: Sequence[api.Node]) -> Iterator[str]:
    yield from swarm.get("Warnings") or ()
    for found in nodes:
        if message := _error_while_ready(found):
            yield f"node {_hostname(found)}: {message}"
    described = [found["Description"] for found in nodes if _hostname(found)]
    mixed = mixed_versions((item["Hostname"], item.get("PyswarmVersion", "")) for item in described)
    if mixed:
        yield f"WARNING: {mixed}. Run `pyswarm node upgrade`"


@command("ps", "List the tasks of one or more nodes (default: this node).")
@click.argument("references", metavar="[NODE...]", nargs=-1, shell_complete=complete_nodes)
@task_flags
@click.pass_obj
def ps(
    client: Client, /, references: tuple[str, ...], filters: tuple[tuple[str, str], ...], **shown: FlagValue
) -> None:
    tasks: list[api.Task] = []

    def add(reference: str) -> None:
        node_id = client.get(path_to("/nodes", resolve_node(client, reference)))["ID"]
        tasks.extend(
            client.get("/tasks", {"filters": {**filters_of(with_full_names(client, filters)), "node": {node_id: True}}})
        )

    errors = for_each(references or ("self",), add)
    if tasks or not errors:
        print_tasks(client, tasks, **shown)
    fail_if(errors)


def _row(found: api.Node, swarm: api.SwarmInfo) -> Row:
    manager, cluster = found.get("ManagerStatus") or {}, swarm.get("Cluster")
    engine = (found.get("Description") or {}).get("Engine") or {}
    return Row(
        ID=found["ID"],
        Self=found["ID"] == swarm.get("NodeID"),
        Hostname=_hostname(found),
        Status=capitalised(found["Status"]["State"]),
        Availability=capitalised(found["Spec"]["Availability"]),
        ManagerStatus="Leader" if manager.get("Leader") else capitalised(manager.get("Reachability", "")),
        EngineVersion=engine.get("EngineVersion", ""),
        TLSStatus=_tls_status(
            (found.get("Description") or {}).get("TLSInfo"), cluster.get("TLSInfo") if cluster else None
        ),
    )


def _usage(node: api.NodeUsage | None) -> dict[str, str]:
    """Return the fields CPU and Memory.

    `node` is the node's entry in `/pyswarm/stats`, or None if the node has not answered.
    """
    if node is None:
        return {"CPU": "-", "Memory": "-"}
    memory, reserved, total = map(format_size, (node["Memory"], node["MemoryReserved"], node["MemoryTotal"]))
    return {
        "CPU": f"{node['CPU']:.2f} ({node['CPUReserved']:g}) of {node['CPUs']}",
        "Memory": f"{memory} ({reserved}) of {total}",
    }


def _error_while_ready(found: api.Node) -> str:
    """Return the error message of a ready node, for example about a published port."""
    return str(found["Status"].get("Message", "")) if found["Status"]["State"] == "ready" else ""


def _tls_status(own: api.TLSInfo | None, cluster: api.TLSInfo | None) -> str:
    if not own or not cluster:
        return "Unknown"
    return "Ready" if own == cluster else "Needs Rotation"


def _hostname(found: api.Node) -> str:
    return str((found.get("Description") or {}).get("Hostname", ""))
