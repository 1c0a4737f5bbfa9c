"""Join a cluster with a token."""

from collections.abc import Sequence
from functools import partial

from core.clock import WallClock
from core.errors import InvalidArgument
from core.host_port import parse_host_port
from identity.credentials import Credentials
from proto.ca_pb2 import JoiningAddresses
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node import enrollment
from pyswarm.daemon.node.addresses import NodeAddresses, interface_addresses, links_in, node_addresses, source_address
from pyswarm.daemon.node.beside_swarm import check_cluster_port, with_listen_port
from pyswarm.daemon.node.engine import engine_info
from pyswarm.daemon.node.keychain import Keychain, new_keychain
from pyswarm.daemon.node.member import Member
from pyswarm.daemon.node.state import Membership, StateDir
from pyswarm.daemon.node_api import JoinRequest
from worker.network.host_subnets import is_engine_bridge
from worker.network.tunnel.wireguard import find_support


async def join_cluster(config: DaemonConfig, state: StateDir, request: JoinRequest) -> Member:
    """Join the cluster that the request's token belongs to. Raises the errors of `enrollment.join`."""
    remotes = remotes_of(request)
    engine = await engine_info(config.engine)
    request = with_listen_port(request, engine)
    membership = Membership(request.advertise_addr, request.listen_addr, remotes, request.data_path_addr)
    own = _for_the_leader(node_addresses(config, state, membership))
    own.encryption_problem = find_support(config.userspace_wireguard).problem
    _check_not_of_containers(own.data_path, remotes)
    credentials = await enrollment.join(
        remotes,
        request.join_token,
        request.availability,
        WallClock(),
        timeout_factor=config.timeout_factor,
        check_port=partial(check_cluster_port, engine),
        own_addresses=own,
    )
    keychain = save_membership(state, membership, credentials)
    return Member(config, state, membership, credentials, keychain)


def _for_the_leader(addresses: NodeAddresses) -> JoiningAddresses:
    """Return what the leader checks. Of a host's many addresses, it needs one of each IP version, and the data path."""
    data_path = addresses.data_path or addresses.advertised.host
    interfaces = interface_addresses()
    on_links = [address for own in links_in(interfaces).values() for address in own]
    by_version = {":" in address: address for address in reversed(on_links)}
    is_own = any(data_path in own for own in interfaces.values())
    return JoiningAddresses(data_path=data_path, of_host=[*by_version.values(), *([data_path] if is_own else [])])


def _check_not_of_containers(address: str, managers: Sequence[str]) -> None:
    """Raise InvalidArgument for the address of a bridge such as docker0, unless a manager is behind that bridge."""
    interfaces = interface_addresses()
    bridge = next((name for name, own in interfaces.items() if address in own and is_engine_bridge(name)), "")
    if bridge and address not in map(source_address, managers):
        raise InvalidArgument(
            f"this node cannot join: {address} is the address of {bridge}, which only this machine's containers reach. "
            "Give --advertise-addr and --data-path-addr an address of its link to the other nodes"
        )


def remotes_of(request: JoinRequest) -> tuple[str, ...]:
    if not request.remote_addrs:
        raise InvalidArgument("no manager to join was given: add its address as host:port")
    return tuple(str(parse_host_port(remote)) for remote in request.remote_addrs)


def save_membership(state: StateDir, membership: Membership, credentials: Credentials) -> Keychain:
    """Save the credentials before the membership, because a node with a saved membership needs them."""
    keychain = new_keychain(state.certificates, credentials)
    state.save(membership)
    return keychain
