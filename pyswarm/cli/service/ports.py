"""Chooses the host address of a port for which --publish or --publish-add names none."""

from collections.abc import Sequence

import click

from core.database_ports import open_port_refusal
from core.host_addresses import ANY_IPV4, LOOPBACK, is_loopback
from core.known_software import is_database_port
from pyswarm.cli.output.printing import print_text
from pyswarm.common import api


def close_database_ports(image: str, flags: Sequence[Sequence[api.Port]], present: Sequence[api.Port] = ()) -> None:
    """Give each database's or cache's port without an address the loopback address, and say so.

    `flags` has the ports of each flag. Raises click.ClickException if that would close one of the `present` ports.
    """
    unstated = [port for ports in flags for port in ports if not port.get("HostIP")]
    private = [port for port in unstated if is_database_port(image, port["TargetPort"])]
    reachable = {_mapping(port) for port in present if not is_loopback(port.get("HostIP", ""))}
    for port in private:
        if _mapping(port) in reachable:
            raise click.ClickException(open_port_refusal(_mapping(port)))
    for port in private:
        port["HostIP"] = LOOPBACK
        is_short = port.get("PublishMode", "ingress") == "ingress"
        opened = f"{ANY_IPV4}:{_mapping(port)}" if is_short else f"host_ip={ANY_IPV4}"
        subject = f"Port {port['TargetPort']} of a database or cache"
        print_text(f"{subject} is published on {LOOPBACK} only; to open it, write {opened}", err=True)


def _mapping(port: api.Port) -> str:
    protocol = port.get("Protocol", "tcp")
    suffix = "" if protocol == "tcp" else f"/{protocol}"
    return f"{port.get('PublishedPort') or ''}:{port['TargetPort']}{suffix}"
