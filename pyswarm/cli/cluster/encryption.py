"""The flag --encrypt-networks: the question of `init`, and the conversion of a running cluster by `update`."""

import os
import sys
import time
from collections.abc import Callable, Iterator

import click

from core.ci import is_in_ci
from core.host_port import parse_host_port
from core.model.node_addresses import is_public
from core.model.tunnels import ENCRYPT_COMMAND, PORT
from core.settings.network_options import is_encrypted
from pyswarm.cli.output.printing import print_once, print_text, print_warnings
from pyswarm.client.connection import Client
from pyswarm.client.retry import INTERVAL, across_restarts
from pyswarm.common import api

_ANNOUNCEMENT = (
    f"This encrypts the networks between the nodes, through UDP port {PORT}. Open connections go on. It cannot be "
    "undone, and later nodes need WireGuard too."
)
_CONTINUES = f"The cluster goes on with the conversion. To follow it again, run `{ENCRYPT_COMMAND}`."
_STAGES = {
    "checking": f"checking the nodes and their UDP port {PORT}",
    "switching": "switching to encrypted packets",
    "closing": "closing the way for plain packets",
}


def wants_encryption(ctx: click.Context, read_membership: Callable[[], api.SwarmInfo]) -> bool:
    """Return whether `init` encrypts the networks. `read_membership` returns the field Swarm of GET /info."""
    given = ctx.params
    if given["encrypt_networks"] is not None or given["force_new_cluster"] or not _may_ask():
        return bool(given["encrypt_networks"])
    addresses = read_membership().get("Addresses", {})
    wanted = given["data_path_addr"] or given["advertise_addr"]
    host = parse_host_port(wanted).host if wanted else ""
    candidates = [addresses.get(host, host)] if host else addresses.values()
    public = next(filter(is_public, candidates), "")
    question = f"{public} is a public address. Encrypt the networks between the nodes (UDP port {PORT})?"
    return bool(public) and click.confirm(question, default=True, err=True)


def convert_networks(client: Client, is_confirmed: bool) -> None:
    """Encrypt the cluster's networks, or follow a conversion that runs. Raises ClickException if the check fails."""
    swarm = client.get("/swarm")
    if not swarm["Spec"].get("EncryptNetworks") and not _is_converting(swarm):
        print_text(_ANNOUNCEMENT, err=True)
        if not is_confirmed and _may_ask():
            click.confirm("Continue?", default=True, abort=True, err=True)
        _begin(client)
    try:
        _follow(client)
    except KeyboardInterrupt:
        raise click.ClickException(_CONTINUES) from None
    click.echo("The networks are encrypted. The last plain packet has gone, and the nodes accept no further one.")
    print_warnings(_exceptions(client))


def _begin(client: Client) -> None:
    swarm = client.get("/swarm")  # again, because the question may have taken long
    spec: api.ClusterSpec = {**swarm["Spec"], "EncryptNetworks": True}
    client.post("/swarm/update", spec, {"version": swarm["Version"]["Index"]})


def _follow(client: Client) -> None:
    while conversion := across_restarts(lambda: client.get("/swarm"), _CONTINUES, print_once).get("NetworkConversion"):
        if conversion["Error"]:
            raise click.ClickException(conversion["Error"])
        awaited = f": waiting for {', '.join(conversion['WaitsFor'])}" if conversion["WaitsFor"] else ""
        print_once(_STAGES.get(conversion["Stage"], conversion["Stage"]) + awaited)
        time.sleep(INTERVAL)


def _exceptions(client: Client) -> Iterator[str]:
    for node in client.get("/nodes"):
        if node["Status"]["State"] == "down":
            name = node["Description"].get("Hostname") or node["ID"]
            yield f"{name} is down. If it has missed the change, it may send plain packets until it reconnects"
    for network in client.get("/networks", {"filters": {"scope": {"swarm": True}}}):
        if not is_encrypted(network["Options"] or {}):
            yield f"network {network['Name']} stays plain, because it has the option encrypted=false"


def _is_converting(swarm: api.Swarm) -> bool:
    return "NetworkConversion" in swarm and not swarm["NetworkConversion"]["Error"]


def _may_ask() -> bool:
    return sys.stdin.isatty() and sys.stderr.isatty() and not is_in_ci(os.environ)
