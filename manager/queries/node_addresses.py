"""Finds the nodes whose addresses do not suit the rest of the cluster. Other nodes skip them in their networks."""

from collections import Counter

from core.model import Node, NodeState, Role
from core.model.node_addresses import can_send, kind_of
from core.settings.network_options import is_encrypted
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
