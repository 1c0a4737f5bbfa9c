"""`path ls`, `adopt` and `forget`."""

import os

import click

from core.words import shortened
from pyswarm.cli.output.printing import Listing, print_listing, print_once, print_text, print_warnings
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.parsing.completion import complete_names, complete_nodes
from pyswarm.client.connection import Client
from pyswarm.client.hazards import check_change
from pyswarm.client.lookups import resolve_node
from pyswarm.client.paths import PATHS, stored_paths
from pyswarm.common import api

_LISTING = Listing(
    {"Path": "PATH", "Home": "HOME", "Nodes": "NODES", "Services": "SERVICES"}, raw={}, quiet="{{.Path}}"
)
_LONGEST_LIST = 60
"""In bytes."""

path = Group(
    "path",
    {
        "adopt": (__name__, "adopt", "Use a node's folder as the data of a path"),
        "forget": (__name__, "forget", "Forget which node has the data of a path"),
        "ls": (__name__, "list_paths", "List paths, and the nodes that have them"),
    },
    help="Manage the paths on the nodes that services mount.",
)
_path_argument = click.argument(
    "name", metavar="PATH", shell_complete=complete_names(PATHS, lambda item: [item["Path"]])
)


@command("ls", "List the paths that services mount. A written folder has a home, which keeps its tasks.")
@click.option("--format", "template", default="", help="Format the output: 'table', 'json', or a Go template.")
@click.option("-q", "--quiet", is_flag=True, help="Only display paths.")
@click.pass_obj
def list_paths(client: Client, template: str, quiet: bool) -> None:
    found = stored_paths(client, with_nodes=True)
    print_listing(_LISTING, [_row(item) for item in found], template, quiet)
    print_warnings(item["Problem"] for item in found if item["Problem"])


@command("adopt", "Make a node the home of a path. No data is copied or deleted: copy the folder there first.")
@_path_argument
@click.option("--node", required=True, shell_complete=complete_nodes, help="The node whose folder the tasks must use.")
@click.option("--create", is_flag=True, help="Start with an empty folder if the node does not have the path.")
@click.pass_obj
def adopt(client: Client, name: str, node: str, create: bool) -> None:
    stored_paths(client)
    name = _absolute(client, name)
    node = resolve_node(client, node)
    check_change(client, {"AdoptedPaths": {name: node}}, print_once)
    client.post(f"{PATHS}/adopt", {"Path": name, "Node": node, "Create": create})
    print_text(name)


@command("forget", "Forget the home of a path that no service uses. No data is deleted.")
@_path_argument
@click.pass_obj
def forget(client: Client, name: str) -> None:
    stored_paths(client)
    name = _absolute(client, name)
    client.delete(PATHS, {"path": name})
    print_text(name)


def _absolute(client: Client, name: str) -> str:
    return name if client.is_remote else os.path.abspath(name)


def _row(item: api.HostPath) -> Row:
    nodes, services = (shortened(", ".join(names), _LONGEST_LIST) or "-" for names in (item["Nodes"], item["Services"]))
    return Row(Path=item["Path"], Home=item["Hostname"] or "-", Nodes=nodes, Services=services)
