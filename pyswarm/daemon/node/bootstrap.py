"""Create a cluster."""

from dataclasses import replace

from core.clock import WallClock
from core.docker import engine_swarm
from core.errors import FailedPrecondition, InvalidArgument, Unavailable
from core.ids import new_id
from core.model import NodeDescription, NodeStatus
from core.settings import log_limit
from core.settings.releases import DEFAULT_HISTORY, SAFE
from core.settings.volumes import Policy
from identity.credentials import Credentials
from identity.keys import new_key_and_csr
from manager.ca import first_manager, new_cluster
from manager.server.config import Bootstrap
from manager.validation import validate_cluster_spec
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node.addresses import node_addresses
from pyswarm.daemon.node.beside_swarm import with_data_path_port, with_listen_port
from pyswarm.daemon.node.engine import engine_info
from pyswarm.daemon.node.execution import backend_of
from pyswarm.daemon.node.joining import save_membership
from pyswarm.daemon.node.member import Member
from pyswarm.daemon.node.state import Membership, StateDir
from pyswarm.daemon.node_api import InitRequest
from worker.executor.backend import Backend
from worker.network.host_subnets import host_routes, host_subnets
from worker.network.tunnel.wireguard import find_support
from worker.task_errors import TaskError, TemporaryError


async def create_cluster(config: DaemonConfig, state: StateDir, request: InitRequest) -> Member:
    """Save the state of a new cluster with this node as first manager, and return a Member that is not started yet.

    Raises InvalidArgument for invalid addresses or settings.
    """
    validate_cluster_spec(request.spec)
    if request.spec.backup:
        raise InvalidArgument("a new cluster has no backup target yet: create one, then run `pyswarm update --backup`")
    if request.spec.encrypt_networks and (problem := find_support(config.userspace_wireguard).problem):
        raise FailedPrecondition(
            f"this node cannot encrypt networks: {problem}. Or use `pyswarm init --no-encrypt-networks`"
        )
    engine = await engine_info(config.engine)
    request = with_data_path_port(with_listen_port(request, engine), engine)
    membership = Membership(request.advertise_addr, request.listen_addr, data_path=request.data_path_addr)
    address = node_addresses(config, state, membership).advertised
    now = WallClock().now()
    spec = replace(
        request.spec,
        volume_placement=request.spec.volume_placement or Policy.PIN.value,
        release_policy=request.spec.release_policy or SAFE,
        release_history=DEFAULT_HISTORY if request.spec.release_history is None else request.spec.release_history,
        log_limit=log_limit.DEFAULT if request.spec.log_limit is None else request.spec.log_limit,
    )
    cluster = replace(
        new_cluster(now, new_id, spec),
        address_pools=request.address_pools,
        subnet_size=request.subnet_size,
        data_path_port=request.data_path_port,
    )
    key, csr = new_key_and_csr()
    node, issued = first_manager(cluster, new_id(), csr, request.availability, now)
    # Store the host's subnets now, because the allocator needs them before this node's agent first reports them.
    routes = host_routes()
    if engine_swarm.is_active(engine):
        routes += await _swarm_subnets(backend_of(config, state, cluster.id, node.id))
    description = NodeDescription(
        certificate_issuer=node.certificate_issuer, host_subnets=host_subnets(), host_routes=routes
    )
    node = replace(node, status=NodeStatus(addr=address.host), description=description)
    credentials = Credentials(key, issued.certificate, issued.root)
    keychain = save_membership(state, membership, credentials)
    return Member(config, state, membership, credentials, keychain, Bootstrap(cluster, node))


async def _swarm_subnets(backend: Backend) -> tuple[str, ...]:
    """Return the subnets of a Docker Swarm in the backend's engine, and close the backend."""
    try:
        return (await backend.describe()).host_routes
    except (TaskError, TemporaryError) as error:
        raise Unavailable(f"cannot read the networks of Docker Swarm ({error}): try again") from None
    finally:
        await backend.close()
