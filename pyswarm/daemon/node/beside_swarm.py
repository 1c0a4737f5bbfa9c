"""Chooses and checks the ports of a new node whose Docker Engine is part of a Docker Swarm.

`engine` is the engine's response to GET /info.
"""

import errno
import socket
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from core.docker import engine_swarm
from core.errors import FailedPrecondition
from core.host_port import parse_host_port
from core.ports import DATA_PATH_PORT, MANAGER_PORT
from pyswarm.daemon.node.addresses import ANY_ADDRESS
from pyswarm.daemon.node_api import InitRequest, JoinRequest, RecoveryRequest, RestoreRequest


def with_listen_port[Request: (InitRequest, JoinRequest, RecoveryRequest, RestoreRequest)](
    request: Request, engine: Mapping[str, Any]
) -> Request:
    """Return the request with a port that Swarm does not use, unless the user has chosen a port.

    Clients send ANY_ADDRESS by default, so it is no choice. Raises InvalidArgument.
    """
    port, _ = engine_swarm.default_ports(engine)
    if port == MANAGER_PORT or (request.advertise_addr and parse_host_port(request.advertise_addr, 0).port):
        return request
    if request.listen_addr in ("", ANY_ADDRESS):
        return replace(request, listen_addr=str(replace(parse_host_port(ANY_ADDRESS), port=port)))
    return replace(request, listen_addr=str(parse_host_port(request.listen_addr, port)))


def with_data_path_port(request: InitRequest, engine: Mapping[str, Any]) -> InitRequest:
    """Return the request with a UDP port that Swarm does not use. Raises FailedPrecondition if the user chose it."""
    port = request.data_path_port or engine_swarm.default_ports(engine)[1]
    if _swarm_uses(port, engine):
        raise FailedPrecondition(
            f"Docker Swarm uses UDP port {port} on this machine: choose another port with --data-path-port"
        )
    return request if port == DATA_PATH_PORT else replace(request, data_path_port=port)


def check_cluster_port(engine: Mapping[str, Any], port: int) -> None:
    """Raise FailedPrecondition if Swarm uses `port`, the UDP port of the cluster that this node is about to join."""
    if port and _swarm_uses(port, engine):
        raise FailedPrecondition(
            f"the cluster uses UDP port {port} for its networks, and so does Docker Swarm on this machine, which would "
            "break the networks of both. Join a cluster that was created on a node of this Swarm, or with another "
            "--data-path-port"
        )


def _swarm_uses(port: int, engine: Mapping[str, Any]) -> bool:
    if reported := engine_swarm.data_path_port(engine):
        return port == reported
    return engine_swarm.is_active(engine) and _is_bound(port)


def _is_bound(port: int) -> bool:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind(("", port))
        except OSError as error:
            return error.errno == errno.EADDRINUSE
    return False
