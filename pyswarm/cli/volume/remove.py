"""`volume rm`."""

import time
from collections.abc import Iterator
from functools import partial

import click

from pyswarm.cli.output.printing import print_once, print_text
from pyswarm.cli.parsing.commands import command, for_each
from pyswarm.cli.parsing.completion import complete_nodes
from pyswarm.cli.volume.calls import find_volume, volumes_argument
from pyswarm.cli.volume.progress import removal_report
from pyswarm.cli.volume.waiting import wait_for_volume
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import fail_if
from pyswarm.client.hazards import check_change
from pyswarm.client.lookups import resolve_node
from pyswarm.client.progress.report import STATES
from pyswarm.client.retry import INTERVAL
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api


@command(
    "rm",
    "Delete one or more volumes with their data and their copies on all nodes. Backups are kept. With --node and "
    "--copy, delete only one copy.",
)
@volumes_argument
@click.option("-f", "--force", is_flag=True, help="Remove a volume even if a node with its data is down.")
@click.option("--node", default="", metavar="NODE", shell_complete=complete_nodes, help="The node that has the copy.")
@click.option("--copy", default="", metavar="ID", help="The copy, which `volume inspect --pretty` lists.")
@pass_waiting_client
def remove(client: Client, names: tuple[str, ...], force: bool, node: str, copy: str) -> None:
    if bool(node) != bool(copy) or (copy and len(names) > 1):
        raise click.UsageError("to delete a copy, give --node, --copy and one volume")

    def delete(name: str) -> None:
        before = find_volume(client, name)
        node_ref = resolve_node(client, node)
        body = {"Node": node_ref, "Copy": copy}
        while not copy and _awaits_a_stop(client, name):
            print_once(f"Waiting until the last task with {name} has stopped")
            time.sleep(INTERVAL)
        check_change(client, {"Volumes": [{"Name": name, "Action": "remove", "Body": body}]}, print_once)
        client.delete(path_to(VOLUMES, name), {"force": force, "node": node_ref, "copy": copy})
        wait_for_volume(client, name, partial(removal_report, name))
        if copy:
            print_text(f"Deleted the copy {copy} of {name} on {node}.")
        else:
            print_text("\n".join([f"Removed {name}.", *(_kept(client, before) if before else ())]))

    fail_if(for_each(names, delete))


def _awaits_a_stop(client: Client, name: str) -> bool:
    """Return whether no service mounts the volume, but a task that does is still stopping on its ready home."""
    volume = find_volume(client, name)
    if volume is None or volume["Services"] or volume["NodeState"] != "ready":
        return False
    tasks = client.get("/tasks", {"filters": {"node": [volume["NodeID"]]}})
    stopping = (task for task in tasks if task["Status"]["State"] in STATES and task["DesiredState"] not in STATES)
    mounts = (mount for task in stopping for mount in task["Spec"].get("ContainerSpec", {}).get("Mounts") or ())
    return any(mount.get("Source") == name for mount in mounts)


def _kept(client: Client, volume: api.Volume) -> Iterator[str]:
    """Yield a sentence for each place that still has data of the removed volume."""
    ready = {node["ID"] for node in client.get("/nodes") if node["Status"]["State"] == "ready"}
    hosts = {item["Hostname"] for item in (volume, *volume["Copies"]) if item["NodeID"] not in {"", *ready}}
    yield from (f"Its data on {host} is not deleted, because the node cannot be reached." for host in sorted(hosts))
    if volume["Snapshots"]:
        yield "Its backups are kept."
