"""Finds the nodes whose addresses do not suit the rest of the cluster. They cannot join, and members are skipped."""

from collections import Counter
from collections.abc import Sequence
from ipaddress import ip_address, ip_network

from core.errors import FailedPrecondition
from core.model import Node, NodeState, Role
from core.model.node_addresses import can_send, kind_of
from core.settings.network_options import is_encrypted
from manager.rules.nodes import hostname_of
from manager.state.store import View


def data_path_of(node: Node) -> str:
    """Return the node's address for the packets of networks; empty if the node has never connected."""
    own = node.description.data_path_addr if node.description is not None else ""
    return own or node.status.addr


def usual_address(view: View) -> str:
    """Return the data path address of a manager: one of the kind that most nodes have. Empty if there is none yet."""
    counts = Counter(kind_of(data_path_of(node)) for node in view.nodes() if node.status.state is not NodeState.DOWN)
    of_managers = sorted(data_path_of(node) for node in view.nodes() if node.role is Role.MANAGER)
    return max(filter(kind_of, of_managers), key=lambda address: counts[kind_of(address)], default="")


def encrypts_all(view: View) -> bool:
    return all(is_encrypted(network.spec.options) for network in view.networks())


def mismatch(address: str, usual: str, is_all_encrypted: bool) -> str:
    """Return why other nodes cannot send packets to `address`; empty if they can. For `usual`, see `usual_address`."""
    if not address or can_send(usual, address, is_all_encrypted):
        return ""
    kind = kind_of(address)
    if kind is None:
        return f"its address {address} is not the IP address of one host"
    return f"its address {address} is {kind}, but the cluster uses addresses like {usual}"


def check_joining(view: View, data_path: str, of_host: Sequence[str]) -> None:
    """Raise FailedPrecondition if a new node cannot work with the address `data_path`.

    `of_host` has addresses of its interfaces: one of each IP version, and `data_path` unless a NAT has this address.
    """
    usual = usual_address(view)
    managers = [node for node in view.nodes() if node.role is Role.MANAGER and node.status.state is NodeState.READY]
    if reason := mismatch(data_path, usual, encrypts_all(view)):
        raise FailedPrecondition(f"this node cannot join: {reason}. {_remedy(usual, of_host)}")
    if (kind := kind_of(data_path)) is not None and kind.is_loopback:
        return  # all nodes run on one machine
    needed = {kind_of(node.status.addr) for node in managers}
    if needed and None not in needed and needed.isdisjoint(map(kind_of, (data_path, *of_host))):
        addr = managers[0].status.addr
        raise FailedPrecondition(
            f"this node cannot join: it could not reach the manager at {addr}. {_remedy(addr, ())}"
        )
    for node in view.nodes() if data_path not in of_host else ():
        if node.status.state is NodeState.READY and _is_own_address(node, data_path):
            raise FailedPrecondition(
                f"this node cannot join: {data_path} is the address of the {node.role.name.lower()} "
                f"{hostname_of(node)}. --advertise-addr and --data-path-addr take an address of the joining node itself"
            )


def _is_own_address(node: Node, address: str) -> bool:
    """Return false for a worker's address outside its subnets. That is a NAT's, which several workers may share."""
    if address != data_path_of(node):
        return False
    subnets = node.description.host_subnets if node.description is not None else ()
    return node.role is Role.MANAGER or any(ip_address(address) in ip_network(subnet) for subnet in subnets)


def _remedy(usual: str, of_host: Sequence[str]) -> str:
    """Return what to do for a new node whose address is not of the kind of `usual`."""
    kind = kind_of(usual)
    if kind is not None and kind.is_loopback:
        return "Run `pyswarm reconnect --advertise-addr ADDR` on the manager, with an address that other machines reach"
    if own := next((address for address in of_host if kind_of(address) == kind), ""):
        return f"Join with `--advertise-addr {own}`, and give no other kind of address as --data-path-addr"
    return f"Give this machine {kind or 'an IP address'}, as through a VPN, and join with it as --advertise-addr"
