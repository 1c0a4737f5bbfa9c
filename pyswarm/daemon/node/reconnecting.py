"""Handles `reconnect`: saves new addresses of this node and of its managers."""

from dataclasses import replace

from core.errors import InvalidArgument
from core.host_port import parse_host_port
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node.addresses import ANY_ADDRESS, forget_interfaces, node_addresses, without_alias
from pyswarm.daemon.node.state import Membership, StateDir
from pyswarm.daemon.node_api import ReconnectRequest


def save_addresses(
    config: DaemonConfig, state: StateDir, membership: Membership, request: ReconnectRequest, is_connected: bool
) -> None:
    """Save the membership with the request's addresses. Blocks. Raises OSError, and InvalidArgument before a change."""
    if request.managers:
        # A node advertises the address from which it reaches the first manager. Before a move, this must not change.
        kept = membership.managers[:1] if is_connected else ()
        given = (str(parse_host_port(manager)) for manager in request.managers)
        membership = replace(membership, managers=tuple(dict.fromkeys((*kept, *given))))
    if request.advertise_addr is not None:
        membership = replace(membership, advertise=without_alias(request.advertise_addr))
    if request.data_path_addr is not None:
        membership = replace(membership, data_path=without_alias(request.data_path_addr))
    if request.listen_addr is not None:
        membership = replace(membership, listen=_listen_address(config, membership, request.listen_addr))
    node_addresses(config, state, membership)
    own = (request.advertise_addr, request.listen_addr or None, request.data_path_addr or None)
    forget_interfaces(state, (without_alias(text) for text in own if text is not None))
    state.save(membership)


def _listen_address(config: DaemonConfig, membership: Membership, wanted: str) -> str:
    """Return `wanted` with a port: by default, the present one."""
    if config.listen_addr:
        raise InvalidArgument(f"the daemon runs with --listen-addr {config.listen_addr}: change that flag instead")
    port = parse_host_port(membership.listen or ANY_ADDRESS).port
    return str(parse_host_port(wanted or parse_host_port(ANY_ADDRESS).host, port))
