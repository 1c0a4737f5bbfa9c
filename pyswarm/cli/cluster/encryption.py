"""Begins and follows the conversion of a running cluster's networks, for `update` and `node upgrade`."""

import time
from collections.abc import Iterator, Sequence

import click

from core.model.tunnels import DECLINE_COMMAND, ENCRYPT_COMMAND, PORT
from core.settings.network_options import is_encrypted
from pyswarm.cli.output.printing import print_once, print_warnings
from pyswarm.client.connection import Client
from pyswarm.client.errors import ApiError
from pyswarm.client.retry import INTERVAL, across_restarts

_BLOCKED = (
    "the networks are not encrypted yet. The cluster encrypts them as soon as all nodes can take part, unless you run "
    f"`{DECLINE_COMMAND}`"
)
_CONTINUES = f"The cluster goes on with the conversion. To follow it again, run `{ENCRYPT_COMMAND}`."
_STAGES = {
    "checking": f"checking the nodes and their UDP port {PORT}",
    "switching": "switching to encrypted packets",
    "closing": "closing the way for plain packets",
}


def convert_networks(client: Client) -> None:
    """Encrypt the cluster's networks, or follow a conversion that runs. Raises ClickException if a node blocks it."""
    choose_encryption(client, encrypts=True)
    try:
        _follow(client)
    except KeyboardInterrupt:
        raise click.ClickException(_CONTINUES) from None
    if not client.get("/swarm")["Spec"].get("EncryptNetworks"):
        raise click.ClickException(f"the conversion was declined meanwhile: to begin it again, run `{ENCRYPT_COMMAND}`")
    click.echo("The networks are encrypted. The last plain packet has gone, and the nodes accept no further one.")
    print_warnings(_exceptions(client))


def choose_encryption(client: Client, encrypts: bool) -> None:
    """Begin or decline the conversion. The leader's own steps change the cluster too, so a conflict is retried."""
    while True:
        swarm = client.get("/swarm")
        spec = swarm["Spec"]
        if spec.get("EncryptNetworks") is encrypts:
            return
        spec["EncryptNetworks"] = encrypts
        try:
            client.post("/swarm/update", spec, {"version": swarm["Version"]["Index"]})
            return
        except ApiError as error:
            if not error.is_out_of_sequence:
                raise


def _follow(client: Client) -> None:
    while conversion := across_restarts(lambda: client.get("/swarm"), _CONTINUES, print_once).get("NetworkConversion"):
        if conversion["Error"]:
            raise click.ClickException(f"{_BLOCKED}:\n{conversion['Error']}")
        print_once(_STAGES.get(conversion["Stage"], conversion["Stage"]) + _wait_for(client, conversion["WaitsFor"]))
        time.sleep(INTERVAL)


def _wait_for(client: Client, names: Sequence[str]) -> str:
    """Describe the wait for these nodes; empty if there are none."""
    if not names:
        return ""
    down = across_restarts(lambda: _nodes_down(client), _CONTINUES, print_once)
    return ": waiting for " + ", ".join(f"{name} (it is down)" if name in down else name for name in names)


def _nodes_down(client: Client) -> list[str]:
    down = (node for node in client.get("/nodes") if node["Status"]["State"] == "down")
    return [node["Description"].get("Hostname") or node["ID"] for node in down]


def _exceptions(client: Client) -> Iterator[str]:
    for name in _nodes_down(client):
        yield f"{name} is down. If it has missed the change, it may send plain packets until it reconnects"
    for network in client.get("/networks", {"filters": {"scope": {"swarm": True}}}):
        if not is_encrypted(network["Options"] or {}):
            yield f"network {network['Name']} stays plain, because it has the option encrypted=false"
