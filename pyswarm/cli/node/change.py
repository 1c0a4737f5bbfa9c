"""`node update`, `promote` and `demote`."""

import time
from collections.abc import Callable
from functools import partial

import click

from core.settings.port_handover import TAKE_PORT
from core.settings.volumes import MOVE_ON_DRAIN
from pyswarm.cli.node.listing import nodes_argument
from pyswarm.cli.output.printing import print_once, print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.completion import complete_nodes
from pyswarm.cli.parsing.options import LABEL, Choice, IntRange, mapping
from pyswarm.cli.volume.notes import print_left_behind
from pyswarm.cli.volume.waiting import wait_for_drain
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import ApiError
from pyswarm.client.hazards import check_change
from pyswarm.client.lookups import resolve_node
from pyswarm.client.retry import across_restarts, wait_until
from pyswarm.client.volumes import volumes_on
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero

_ATTEMPTS = 10
_JOB_INTERVAL = 1.0
_DRAIN_TIMEOUT = 900.0
"""Seconds. A replacement may have to pull its image and start slowly, and a migration must end."""


@command("update", "Update a node.")
@click.argument("reference", metavar="NODE", shell_complete=complete_nodes)
@click.option("--availability", type=Choice(["active", "pause", "drain"]), help="Availability of the node.")
@click.option("--role", type=Choice(["worker", "manager"]), help="Role of the node.")
@click.option("--label-add", multiple=True, type=LABEL, help="Add or update a node label, like key=value.")
@click.option("--label-rm", multiple=True, help="Remove a node label.")
@click.option(
    "--take-port",
    multiple=True,
    type=IntRange(1, 65535),
    metavar="PORT",
    help="Let the node take this published port as soon as it is free, although another program has used it.",
)
@click.option(
    "--move-volumes", is_flag=True, help="With --availability drain: move the node's volumes to other nodes, and wait."
)
@click.option("--force", is_flag=True, help="Change the node even if a service loses its quorum.")
@click.option("-d", "--detach", is_flag=True, help="Exit immediately instead of waiting until the volumes have moved.")
@pass_waiting_client
def update(
    client: Client,
    reference: str,
    availability: str | None,
    role: str | None,
    label_add: tuple[str, ...],
    label_rm: tuple[str, ...],
    take_port: tuple[int, ...],
    move_volumes: bool,
    force: bool,
    detach: bool,
) -> None:
    if move_volumes and availability != "drain":
        raise click.UsageError("--move-volumes needs --availability drain")

    def change(found: api.Node) -> bool:
        spec = found["Spec"]
        spec["Labels"] = change_labels(spec.get("Labels") or {}, label_add, label_rm, "node")
        spec["Labels"] |= {f"{TAKE_PORT}.{port}": "true" for port in take_port}
        if move_volumes:
            spec["Labels"][MOVE_ON_DRAIN] = "true"
        elif availability and MOVE_ON_DRAIN not in mapping(label_add):
            spec["Labels"].pop(MOVE_ON_DRAIN, None)
        spec["Availability"] = availability or spec["Availability"]
        spec["Role"] = role or spec["Role"]
        return True

    node_id = read_node(client, reference)["ID"] if availability == "drain" else ""
    volumes = volumes_on(client, node_id) if node_id else []
    update_node(client, reference, change, force)
    click.echo(reference)
    if node_id:
        print_left_behind(client, node_id, volumes)
    if volumes and move_volumes and not detach:
        wait_for_drain(client, volumes)
        print_text(f"The old copies on {volumes[0]['Hostname']} are deleted after 24 hours.")


def change_labels(labels: dict[str, str], add: tuple[str, ...], remove: tuple[str, ...], noun: str) -> dict[str, str]:
    """Return `labels` with `add` added and the keys in `remove` removed. Raises click.ClickException."""
    changed = {**labels, **mapping(add)}
    for key in remove:
        if key not in changed:
            raise click.ClickException(f"key {key} doesn't exist in {noun}'s labels")
        del changed[key]
    return changed


@command("promote", "Promote one or more nodes to manager.")
@nodes_argument
@click.pass_obj
def promote(client: Client, references: tuple[str, ...]) -> None:
    for reference in references:
        if set_role(client, reference, "manager"):
            click.echo(f"Node {reference} promoted to a manager in the swarm.")
            _warn_of_nat(client, reference)


def _warn_of_nat(client: Client, reference: str) -> None:
    node = client.get(path_to("/nodes", reference))
    if node.get("NatAddress") not in (None, node["Status"].get("Addr")):
        print_once(
            f"WARNING: {reference} is behind a NAT. It becomes a manager only if the others reach it at "
            f"{node['Status'].get('Addr')}. Otherwise, run `pyswarm node demote {reference}`"
        )


@command("demote", "Demote one or more managers to worker.")
@nodes_argument
@click.pass_obj
def demote(client: Client, references: tuple[str, ...]) -> None:
    for reference in references:
        if set_role(client, reference, "worker"):
            click.echo(f"Manager {reference} demoted in the swarm.")


def wait_until_empty(client: Client, node_id: str, report: Callable[[str], None]) -> None:
    """Wait until a drained node runs no task. Jobs may take any time. Raises OperationFailed for other tasks."""
    client.wait_through_outages(report)
    reported: set[str] = set()
    while jobs := across_restarts(partial(_running_jobs, client, node_id), "The node stays drained.", report):
        if new := sorted(jobs - reported):
            report(f"waiting for the end of {', '.join(new)}. To stop a job, use `pyswarm service rm`")
        reported |= jobs
        time.sleep(_JOB_INTERVAL)
    wait_until("the drain has not ended", partial(_why_not_empty, client, node_id), timeout=_DRAIN_TIMEOUT)


def _running_jobs(client: Client, node_id: str) -> set[str]:
    return _service_names(client, [task for task in _running_tasks(client, node_id) if "JobIteration" in task])


def _why_not_empty(client: Client, node_id: str) -> str:
    tasks = _running_tasks(client, node_id)
    if not tasks:
        return ""
    names = ", ".join(sorted(_service_names(client, tasks))) or "tasks of removed services"
    return f"the node still runs {names}: see `pyswarm explain`"


def _running_tasks(client: Client, node_id: str) -> list[api.Task]:
    tasks = client.get("/tasks", {"filters": {"node": {node_id: True}}})
    return [task for task in tasks if task["Status"]["State"] in ("starting", "running")]


def _service_names(client: Client, tasks: list[api.Task]) -> set[str]:
    service_ids = {task["ServiceID"] for task in tasks}
    services = client.get("/services") if tasks else []
    return {service["Spec"]["Name"] for service in services if service["ID"] in service_ids}


def read_node(client: Client, reference: str) -> api.Node:
    return client.get(path_to("/nodes", resolve_node(client, reference)))


def set_role(client: Client, reference: str, role: str) -> bool:
    """Set the role of a node. Return whether it changed."""

    def change(found: api.Node) -> bool:
        if found["Spec"]["Role"] == role:
            click.echo(f"Node {found['ID']} is already a {role}.")
            return False
        found["Spec"]["Role"] = role
        return True

    return update_node(client, reference, change)


def update_node(client: Client, reference: str, change: Callable[[api.Node], bool], force: bool = False) -> bool:
    """Apply `change` to a node and send the result. Return False, without sending, if `change` returns False.

    If the cluster updates the node between reading and writing, the node is read again and `change` is applied again.
    """
    for attempts_left in reversed(range(_ATTEMPTS)):
        found = read_node(client, reference)
        if not change(found):
            return False
        check_change(client, {"UpdatedNode": found["ID"], "NodeSpec": found["Spec"], "Force": force}, print_once)
        query = {"version": found["Version"]["Index"], **omit_zero(force=force)}
        try:
            client.post(f"/nodes/{found['ID']}/update", found["Spec"], query)
            break
        except ApiError as error:
            if attempts_left == 0 or not error.is_out_of_sequence:
                raise
    return True
