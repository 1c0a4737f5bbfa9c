"""`node rm`, and with `--drain` all steps that take a running node out of the cluster."""

from contextlib import ExitStack, closing
from functools import partial

import click

from core.errors import FailedPrecondition
from core.settings.volumes import MOVE_ON_DRAIN
from pyswarm.cli.node.change import read_node, set_role, update_node, wait_until_empty
from pyswarm.cli.node.listing import nodes_argument
from pyswarm.cli.node.logins import Logins, hostname
from pyswarm.cli.output.printing import print_once, print_text
from pyswarm.cli.parsing.commands import command, for_each
from pyswarm.cli.parsing.host import context_name
from pyswarm.cli.volume.notes import print_lost
from pyswarm.cli.volume.waiting import wait_for_drain
from pyswarm.client.connection import Client, path_to
from pyswarm.client.contexts import Contexts
from pyswarm.client.errors import fail_if
from pyswarm.client.hazards import check_change
from pyswarm.client.hosts.node_host import NodeHost
from pyswarm.client.lookups import resolve_node
from pyswarm.client.paths import stored_paths
from pyswarm.client.retry import wait_until
from pyswarm.client.ssh.address import SshAddress, parse_address
from pyswarm.client.volumes import volumes_on
from pyswarm.common import api


@command("rm", "Remove one or more nodes from the cluster.")
@nodes_argument
@click.option("-f", "--force", is_flag=True, help="Remove a node even if it is up or has volumes.")
@click.option(
    "--drain",
    is_flag=True,
    help="First move the node's tasks and volumes away, demote it if it is a manager, and make it leave through SSH.",
)
@click.option(
    "--ssh", metavar="[USER@]HOST[:PORT]", help="The node's host for --drain (default: as for `node upgrade`)."
)
@click.pass_context
def remove(ctx: click.Context, /, references: tuple[str, ...], force: bool, drain: bool, ssh: str | None) -> None:
    if ssh is not None and (not drain or len(references) > 1):
        raise click.UsageError("--ssh needs --drain, and one node")

    def delete(reference: str) -> None:
        if drain:
            _take_out(ctx, read_node(ctx.obj, reference), None if ssh is None else parse_address(ssh))
        client: Client = ctx.obj
        volumes = volumes_on(client, read_node(client, reference)["ID"]) if force else []
        resolved = resolve_node(client, reference)
        if force:
            check_change(client, {"RemovedNode": resolved}, print_once)
        client.delete(path_to("/nodes", resolved), {"force": force})
        click.echo(reference)
        print_lost(client, volumes)

    fail_if(for_each(references, delete))


def _take_out(ctx: click.Context, node: api.Node, address: SshAddress | None) -> None:
    """Make the node a worker that is down. Each step can be repeated."""
    node_id, name = node["ID"], hostname(node)
    if node["Status"]["State"] == "down":
        _demote(ctx, node, Contexts().login_of(node_id))
        return
    if paths := [
        item["Path"] for item in stored_paths(ctx.obj) or () if item["NodeID"] == node_id and item["Services"]
    ]:
        raise FailedPrecondition(
            f"services need these paths of {name}, which do not move with a drain: {', '.join(paths)}. Copy them to "
            "another node, and run `pyswarm path adopt` first"
        )
    if ctx.obj.get("/info")["Swarm"]["NodeID"] == node_id and len(ctx.obj.remote_addresses) < 2:
        raise FailedPrecondition(
            f"this command reaches the cluster only through {name}: run it through another manager"
        )
    with ExitStack() as stack:
        logins = Logins(ctx.obj, stack)
        if address is not None:
            logins.node_at(address, [node])
        host = logins.host_of(node, "Give its address with --ssh.")
        print_text(f"{name}: draining", err=True)
        volumes = volumes_on(ctx.obj, node_id)
        update_node(ctx.obj, node_id, _drain_with_volumes)
        if volumes:
            wait_for_drain(ctx.obj, volumes)
        wait_until_empty(ctx.obj, node_id, lambda text: print_text(f"{name}: {text}", err=True))
        _demote(ctx, node, host.address)
        print_text(f"{name}: leaving", err=True)
        wait_until(f"{name} cannot leave", partial(_leave, host))
    wait_until(f"{name} has left, but is not down", lambda: _state_unless_down(read_node(ctx.obj, node_id)))


def _drain_with_volumes(node: api.Node) -> bool:
    node["Spec"] |= {"Availability": "drain", "Labels": {**(node["Spec"].get("Labels") or {}), MOVE_ON_DRAIN: "true"}}
    return True


def _demote(ctx: click.Context, node: api.Node, address: SshAddress | None) -> None:
    """Demote a manager. Its host leaves the context, and the command continues through the other hosts."""
    if "ManagerStatus" not in node:
        return
    print_text(f"{hostname(node)}: demoting", err=True)
    if node["Spec"]["Role"] == "manager":
        set_role(ctx.obj, node["ID"], "worker")
    contexts, name = Contexts(), context_name(ctx) if ctx.obj.is_remote else ""
    if name and address is not None and contexts.remove_host(name, address):
        print_text(f"{address.host}: removed from the context {name}", err=True)
        ctx.obj = ctx.with_resource(closing(contexts.client(contexts.get(name))))
    wait_until(
        "the demotion has not ended", lambda: "it is a manager" * ("ManagerStatus" in read_node(ctx.obj, node["ID"]))
    )


def _leave(host: NodeHost) -> str:
    """Leave without force, which the daemon refuses while it is a manager or has the last copy of an image."""
    if (host.shell.swarm() or {}).get("LocalNodeState") == "inactive":
        return ""
    done = host.shell.run(*host.shell.pyswarm("leave"))
    if done.returncode:
        return done.stderr.strip() or "the command has failed"
    for warning in done.stderr.splitlines():  # about the data that stays on the host
        print_text(f"{host.address.host}: {warning}", err=True)
    return ""


def _state_unless_down(node: api.Node) -> str:
    return "" if node["Status"]["State"] == "down" else f"it is {node['Status']['State']}"
