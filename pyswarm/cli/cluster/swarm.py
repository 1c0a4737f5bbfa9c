"""Commands for the whole cluster, such as `init` and `join`. They also exist under `swarm`, as in Docker."""

import os
import shlex
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import chain
from pathlib import Path

import click
from click.core import ParameterSource

from core.ci import is_in_ci
from core.errors import PyswarmError
from core.executors import executor_of
from core.model import tunnels
from core.ports import JOINING_OFFSET, RELAY_PORT
from core.words import pluralize
from pyswarm.cli.cluster.encryption import choose_encryption, convert_networks
from pyswarm.cli.cluster.options import (
    advertise_option,
    availability_option,
    data_path_option,
    executor_option,
    listen_option,
    package_option,
)
from pyswarm.cli.cluster.settings import setting_options, with_settings
from pyswarm.cli.cluster.unlock import print_unlock_key
from pyswarm.cli.machine.check import warn_about_machine
from pyswarm.cli.network.ipam import parse_range
from pyswarm.cli.output.printing import print_once, print_text, print_warnings
from pyswarm.cli.parsing.commands import FlagValue, Group, command
from pyswarm.cli.parsing.host import require_linux, require_one_node
from pyswarm.cli.parsing.options import (
    BOOLEAN,
    COUNT,
    POSITIVE_COUNT,
    Choice,
    Parsed,
)
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.data_path import data_path_warnings
from pyswarm.client.hazards import check_change, check_leaving
from pyswarm.client.inputs.fields import comma_separated
from pyswarm.client.inputs.files import read_line
from pyswarm.client.lookups import manager_address
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none
lazy from pyswarm.cli.cluster.hosts import init_through_ssh
lazy from pyswarm.daemon.launch import restart_unit, start_daemon

STDIN = "-"
_PROGRESS_INTERVAL = 2.0
"""Seconds between two updates of a join's progress."""
_ENCRYPTS = (
    "Encrypt the packets between nodes in all networks, also in the ingress network, unless a network has the option "
    "encrypted=false. Traffic from clients and to the outside is not covered. Nodes need UDP port 7948."
)

swarm = Group(
    "swarm",
    {
        "ca": ("pyswarm.cli.cluster.ca", "authority", "Display and rotate the root certificate"),
        "init": (__name__, "init", "Initialize a cluster"),
        "join": (__name__, "join", "Join a cluster as a worker or manager"),
        "join-token": (__name__, "join_token", "Manage join tokens"),
        "leave": (__name__, "leave", "Leave the cluster"),
        "unlock": ("pyswarm.cli.cluster.unlock", "unlock", "Unlock this manager"),
        "unlock-key": ("pyswarm.cli.cluster.unlock", "unlock_key", "Manage the unlock key"),
        "update": (__name__, "update", "Update the cluster's settings"),
    },
    help="Manage the cluster.",
)


def _parse_pools(text: str) -> list[str]:
    """Return the comma-separated address ranges in `text`. Raises InvalidArgument."""
    return [str(parse_range(pool)) for pool in comma_separated(text)]


@command("init", "Initialize a cluster: this node becomes its first manager.")
@click.option(
    "--ssh",
    metavar="[USER@]HOST[:PORT]",
    help="Initialize the cluster on this host instead: install the Docker Engine and pyswarm there if they are "
    "missing, and select a context for the host. USER is root or may use sudo.",
)
@package_option
@click.option("--context-name", metavar="NAME", help="The name of the context for --ssh (default: the host's name).")
@advertise_option
@listen_option
@data_path_option
@click.option(
    "--data-path-port",
    type=COUNT,
    default="0",
    help="The UDP port for the packets of plain networks, from 1024 to 49151 (default 4789; 4799 if "
    "Docker Swarm has that port).",
)
@click.option(
    "--default-addr-pool",
    type=Parsed("cidr", _parse_pools),
    multiple=True,
    help="Address range from which networks get their subnets, like 10.20.0.0/16; repeatable.",
)
@click.option(
    "--default-addr-pool-mask-length",
    type=POSITIVE_COUNT,
    default="24",
    show_default=True,
    help="Prefix length of the subnets from the address pools.",
)
@availability_option
@executor_option
@click.option(
    "--force-new-cluster",
    is_flag=True,
    help="Recover from a permanent loss of the quorum: this node keeps all data and becomes the only manager. Stop all "
    "other managers first, because they could form a second cluster.",
)
@click.option("--autolock", is_flag=True, help="Require the unlock key after a manager's restart.")
@click.option(
    "--encrypt-networks/--no-encrypt-networks",
    default=None,
    help=f"{_ENCRYPTS} This is the default.",
)
@setting_options
@click.pass_context
def init(
    ctx: click.Context,
    /,
    ssh: str | None,
    package: Path | None,
    context_name: str | None,
    advertise_addr: str,
    listen_addr: str,
    data_path_addr: str,
    data_path_port: int,
    default_addr_pool: tuple[list[str], ...],
    default_addr_pool_mask_length: int,
    availability: str,
    executor: str | None,
    force_new_cluster: bool,
    autolock: bool,
    encrypt_networks: bool | None,
    **settings: FlagValue,
) -> None:
    if ssh is not None:
        init_through_ssh(ctx, ssh, package, context_name)
        return
    if package is not None or context_name is not None:
        raise click.UsageError("--package and --context-name need --ssh")
    keep_listen_addr = force_new_cluster and ctx.get_parameter_source("listen_addr") is ParameterSource.DEFAULT
    client: Client = ctx.obj
    ensure_daemon(client, executor)
    if not client.is_remote:
        warn_about_machine(client, data_path_port, encrypts=encrypt_networks is not False)
    node_id = client.post(
        "/swarm/init",
        {
            "ListenAddr": "" if keep_listen_addr else listen_addr,
            "AdvertiseAddr": advertise_addr,
            "DataPathAddr": data_path_addr,
            "DataPathPort": data_path_port,
            "DefaultAddrPool": list(chain(*default_addr_pool)),
            "SubnetSize": default_addr_pool_mask_length,
            "Availability": availability,
            "ForceNewCluster": force_new_cluster,
            "AutoLockManagers": autolock,
            "Spec": with_settings({"Labels": {}, **omit_none(EncryptNetworks=encrypt_networks)}, settings),
        },
    )
    click.echo(f"Swarm initialized: current node ({node_id}) is now a manager.\n")
    if force_new_cluster:
        _print_lost_managers(client)
    print_how_to_join(client)
    if autolock:
        print_unlock_key(client)
    if not force_new_cluster:
        _print_next_steps(client)


def _print_lost_managers(client: Client) -> None:
    """Print the managers that a forced new cluster has removed, and the volumes that they held."""
    lost = client.get("/swarm").get("LostManagers", {})
    if not lost:
        return
    volumes = client.get(VOLUMES)
    lines = ["These managers were removed from the cluster:"]
    for node_id, hostname in sorted(lost.items(), key=lambda item: item[1]):
        held = [volume["Name"] for volume in volumes if volume["NodeID"] == node_id]
        data = f", which held the {pluralize(len(held), 'volume')} {', '.join(held)}" if held else ""
        lines.append(f"  {hostname}{data}")
    if any(volume["NodeID"] in lost for volume in volumes):
        lines.append("The services of these volumes wait for their data: `pyswarm status` shows how to get it back.")
    lines.append("One that returns stops its tasks and keeps its data: run `pyswarm leave --force` on it, and join.")
    print_text("\n".join(lines) + "\n")


@command("join", "Join a cluster as a worker or manager, depending on the token.")
@click.argument("remote", metavar="HOST:PORT")
@click.option(
    "--token",
    required=True,
    help="The join token. `-` reads it from standard input, so that it does not appear in lists of processes.",
)
@advertise_option
@listen_option
@data_path_option
@availability_option
@executor_option
@click.pass_obj
def join(
    client: Client,
    remote: str,
    token: str,
    advertise_addr: str,
    listen_addr: str,
    data_path_addr: str,
    availability: str,
    executor: str | None,
) -> None:
    secret = read_line(sys.stdin.buffer, "the token").strip() if token == STDIN else token
    if not secret:
        raise click.ClickException("no token on standard input: write it there as one line")
    ensure_daemon(client, executor)
    if not client.is_remote:
        warn_about_machine(client)
    with _progress_printed(client):
        client.post(
            "/swarm/join",
            {
                "ListenAddr": listen_addr,
                "AdvertiseAddr": advertise_addr,
                "DataPathAddr": data_path_addr,
                "RemoteAddrs": [remote],
                "JoinToken": secret,
                "Availability": availability,
            },
        )
    role = "manager" if client.get("/info")["Swarm"]["ControlAvailable"] else "worker"
    click.echo(f"This node joined a swarm as a {role}.")
    print_warnings(data_path_warnings(lambda: client.get("/info")["Swarm"]))
    _print_next_steps(client)


def _print_next_steps(client: Client) -> None:
    """Print to standard error, because scripts parse the standard output of `init` and `join`."""
    info = client.get("/info")
    if not info["Swarm"].get("HasDockerSwarm"):
        print_docker_context(client)
        return
    text = "\nDocker Swarm keeps running on this machine, and the `docker` command still talks to it.\n"
    if cluster := info["Swarm"].get("Cluster"):
        port = int(manager_address(client).rpartition(":")[2])
        udp = tunnels.PORT if cluster["Spec"].get("EncryptNetworks") else cluster["DataPathPort"]
        text += (
            f"In firewalls between the nodes, open TCP {port} and {port + JOINING_OFFSET} on managers, and TCP "
            f"{RELAY_PORT} and UDP {udp} on all nodes.\n"
        )
    click.echo(f"{text}When all machines have joined, run `pyswarm migrate plan` on a manager of both.", err=True)


def print_docker_context(client: Client) -> None:
    host = client.host
    for address in client.remote_addresses:  # without a path, Docker's client would use the engine's socket
        host = f"ssh://{address.login}{address.socket}"
    click.echo(
        "\nThe `docker` command talks to the Docker Engine, which does not know this cluster: do not run `docker swarm "
        "init`.\nTo make `docker` talk to pyswarm, run once:\n\n"
        f"    docker context create pyswarm --docker {shlex.quote(f'host={host}')}\n"
        "    docker context use pyswarm",
        err=True,
    )


@contextmanager
def _progress_printed(client: Client) -> Iterator[None]:
    """Print the progress of a joining manager to standard error while the block runs.

    A join of less than 2 s prints nothing.
    """
    done = threading.Event()
    thread = threading.Thread(target=_print_progress, args=(client, done), daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join(_PROGRESS_INTERVAL)


def _print_progress(client: Client, done: threading.Event) -> None:
    printed = ""
    while not done.wait(_PROGRESS_INTERVAL):
        with suppress(PyswarmError, OSError):
            line = client.get("/info")["Swarm"].get("JoinProgress", printed)
            if line != printed:
                printed = line
                click.echo(line, err=True)


@command("leave", "Leave the cluster: this node's tasks, published ports and state are removed.")
@click.option(
    "-f",
    "--force",
    is_flag=True,
    help="Leave even as a manager, which may lose the quorum, or with the last copy of an image.",
)
@click.pass_obj
def leave(client: Client, force: bool) -> None:
    require_one_node(client, "leave")
    check_leaving(client, print_once)
    response = client.post(ApiPath[api.Warnings | None]("/swarm/leave"), query={"force": force})
    click.echo("Node left the swarm.")
    for warning in (response or {}).get("Warnings") or ():
        print_text(f"WARNING: {warning}", err=True)


@command("update", "Update the cluster's settings.")
@click.option(
    "--autolock",
    is_flag=False,
    flag_value="true",
    type=BOOLEAN,
    help="Require the unlock key after a manager's restart (true or false).",
)
@click.option(
    "--encrypt-networks/--no-encrypt-networks",
    default=None,
    help=f"{_ENCRYPTS} Existing networks keep their addresses and connections. This cannot be undone. A cluster of an "
    "earlier version does it by itself, unless you decline.",
)
@click.option("-y", "--yes", is_flag=True, hidden=True, expose_value=False)
@setting_options
@click.pass_context
def update(ctx: click.Context, /, autolock: bool | None, encrypt_networks: bool | None, **settings: FlagValue) -> None:
    client: Client = ctx.obj
    if encrypt_networks:
        convert_networks(client)
    elif encrypt_networks is False:
        choose_encryption(client, encrypts=False)
        click.echo("The networks stay plain.")
    if autolock is not None or any(value is not None for value in settings.values()):
        _update_settings(client, autolock, settings)
    elif encrypt_networks is None:
        click.echo(ctx.get_help())


def _update_settings(client: Client, autolock: bool | None, settings: dict[str, FlagValue]) -> None:
    current = client.get("/swarm")
    spec = with_settings(current["Spec"], settings)
    encryption = spec.setdefault("EncryptionConfig", {})
    was_locked = encryption.get("AutoLockManagers", False)
    if autolock is not None:
        encryption["AutoLockManagers"] = autolock
    if placement := settings["volume_placement"]:
        check_change(client, {"VolumePlacement": placement}, print_once)
    if settings["backup"] is not None:
        check_change(client, {"ClusterBackup": spec["Backup"]}, print_once)
    client.post("/swarm/update", spec, {"version": current["Version"]["Index"]})
    click.echo("Swarm updated.")
    if autolock and not was_locked:
        print_unlock_key(client)


@command("join-token", "Show the command that joins a node. --rotate replaces the token.")
@click.argument("role", metavar="(worker|manager)", type=Choice(["worker", "manager"]))
@click.option("--rotate", is_flag=True, help="Rotate join token.")
@click.option("-q", "--quiet", is_flag=True, help="Only display token.")
@click.pass_obj
def join_token(client: Client, role: str, rotate: bool, quiet: bool) -> None:
    if rotate:
        current = client.get("/swarm")
        query = {"version": current["Version"]["Index"], f"rotate{role.capitalize()}Token": True}
        client.post("/swarm/update", current["Spec"], query)
        if not quiet:
            click.echo(f"Successfully rotated {role} join token.\n")
    if quiet:
        click.echo(_token(client, role))
    else:
        _print_join_command(client, role)


def _token(client: Client, role: str) -> str:
    return str(client.get("/swarm")["JoinTokens"][role.capitalize()])


def _print_join_command(client: Client, role: str) -> None:
    address = manager_address(client)
    place = " on the new host (or use `pyswarm node add` here)" if client.is_remote else ""
    print_text(f"To add a {role} to this swarm, run the following command{place}:\n")
    click.echo(f"    pyswarm join --token {_token(client, role)} {address}\n")


def print_how_to_join(client: Client) -> None:
    if is_in_ci(os.environ):  # many people can read a pipeline's log
        click.echo("To add a worker to this swarm, run 'pyswarm join-token worker' and follow the instructions.")
    else:
        _print_join_command(client, "worker")
    click.echo("To add a manager to this swarm, run 'pyswarm join-token manager' and follow the instructions.")


@command("start-daemon", "Start this host's daemon unless it runs. `pyswarm recover --ssh` calls this.")
@executor_option
@click.pass_obj
def start_own_daemon(client: Client, executor: str | None) -> None:
    ensure_daemon(client, executor)


def ensure_daemon(client: Client, executor: str | None = None) -> None:
    """Start the daemon if it is local and does not run, for a command that makes its node a member of a cluster.

    With `executor`, restart a daemon that has another one, or else raise ClickException.
    """
    require_one_node(client, click.get_current_context().info_name or "")
    if not client.is_remote and not client.is_up():
        require_linux("A node")
        start_daemon(client.socket_path, client.is_up, executor)
    if executor is None or executor_of(info := client.get("/info")) == executor:
        return
    if not client.is_remote and info["Swarm"]["LocalNodeState"] == "inactive":
        restart_unit(client.socket_path, client.is_up, executor)
    if (found := executor_of(client.get("/info"))) != executor:
        raise click.ClickException(
            f"the daemon has the executor {found}: restart it with `pyswarm daemon --executor {executor}`"
        )
