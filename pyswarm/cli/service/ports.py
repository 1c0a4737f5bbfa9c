"""Keeps a database or cache closed to other hosts, unless --publish or --publish-add names an address."""

from collections.abc import Sequence

import click

from core.database_ports import is_closed_database, open_port_refusal
from core.host_addresses import ANY_IPV4, LOOPBACK, is_loopback, is_wildcard
from core.known_software import is_database_port, public_image
from pyswarm.cli.output.printing import print_text
from pyswarm.common import api

type PortFlags = Sequence[Sequence[api.Port]]
"""The ports of each flag."""


def public_image_of(image: str, command: Sequence[str], mounts: Sequence[api.Mount]) -> str:
    return public_image(image, command, [mount["Target"] for mount in mounts if not mount.get("ReadOnly")])


def close_database_ports(image: str, flags: PortFlags, present: Sequence[api.Port] = ()) -> None:
    """Give each database's or cache's port without an address the loopback address, and say so.

    Raises click.ClickException if that would close one of the `present` ports.
    """
    unstated = [port for ports in flags for port in ports if not port.get("HostIP")]
    open_ports = [port for port in present if not is_loopback(port.get("HostIP", ""))]
    closed = {port["TargetPort"] for port in present} - {port["TargetPort"] for port in open_ports}
    # The spec does not show which program a built image or a sidecar runs, but its deployment has closed the port.
    private = [port for port in unstated if is_database_port(image, port["TargetPort"]) or port["TargetPort"] in closed]
    reachable = set(map(_mapping, open_ports))
    for port in private:
        if _mapping(port) in reachable:
            raise click.ClickException(open_port_refusal(_mapping(port)))
    for port in private:
        port["HostIP"] = LOOPBACK
        is_short = port.get("PublishMode", "ingress") == "ingress"
        opened = f"{ANY_IPV4}:{_mapping(port)}" if is_short else f"host_ip={ANY_IPV4}"
        print_text(f"Port {port['TargetPort']} is published on {LOOPBACK} only; to open it, write {opened}", err=True)


def ports_to_publish(
    image: str, added: Sequence[api.NetworkReference], flags: PortFlags, present: Sequence[api.Port]
) -> PortFlags:
    """Return the `flags`, or none if they only allow a database onto the nodes' own network, which opens all ports.

    Raises click.ClickException if the `added` networks would open a closed database, and no flag does.
    """
    published = [(port["TargetPort"], port.get("HostIP", "")) for port in present]
    if all(network["Target"] != "host" for network in added) or not is_closed_database(image, published):
        return flags
    addresses = [port.get("HostIP", "") for ports in flags for port in ports]
    if addresses and all(address and is_wildcard(address) for address in addresses):
        return ()
    advice = f"leave it out, or also publish {ANY_IPV4}:PORT:PORT to open it"
    raise click.ClickException(f"the network `host` would open this database or cache to other hosts: {advice}")


def _mapping(port: api.Port) -> str:
    protocol = port.get("Protocol", "tcp")
    suffix = "" if protocol == "tcp" else f"/{protocol}"
    return f"{port.get('PublishedPort') or ''}:{port['TargetPort']}{suffix}"
