"""The request of `swarm init`."""

from dataclasses import replace

from core.errors import InvalidArgument
from core.model import Availability, ClusterSpec
from core.ports import DATA_PATH_PORT
from manager.allocator.subnets import DEFAULT_POOLS
from manager.transactions.cluster import Rotations
from manager.validation import validate_address_pools
from pyswarm.daemon.node_api import InitRequest
from pyswarm.daemon.wire.cluster import SUBNET_SIZE, read_cluster_spec
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.names import AVAILABILITIES

_FIRST_PORT, _LAST_PORT = 1024, 49151
"""Docker's limits of the data path port."""


def read_init(body: object) -> InitRequest:
    fields = Fields(body)
    spec = fields.child("Spec")
    wanted, root = read_cluster_spec(spec or Fields({}))
    if root != Rotations():
        raise InvalidArgument(
            "a new cluster creates its own root certificate: change it later with `pyswarm ca --rotate`"
        )
    force_new_cluster, pools = fields.flag("ForceNewCluster"), fields.maybe_texts("DefaultAddrPool")
    if wanted.encrypt_networks is None:
        wanted = replace(wanted, encrypt_networks=not force_new_cluster)
    if pools is None:
        # Store the default pools, so that `docker info` shows them. If the request's DefaultAddrPool is an empty
        # list, `docker info` shows no pools.
        pools = () if force_new_cluster else DEFAULT_POOLS
    request = InitRequest(
        listen_addr=fields.text("ListenAddr"),
        advertise_addr=fields.text("AdvertiseAddr"),
        data_path_addr=fields.text("DataPathAddr"),
        availability=fields.choice("Availability", AVAILABILITIES, Availability.ACTIVE),
        spec=replace(wanted, auto_lock=fields.flag("AutoLockManagers") or wanted.auto_lock),
        force_new_cluster=force_new_cluster,
        address_pools=pools,
        # Docker's default values are stored as 0, even if the client sends them.
        subnet_size=_unless(SUBNET_SIZE, fields.integer("SubnetSize")),
        data_path_port=_unless(DATA_PATH_PORT, fields.integer("DataPathPort")),
    )
    validate_address_pools(request.address_pools, request.subnet_size or SUBNET_SIZE)
    if request.data_path_port and not _FIRST_PORT <= request.data_path_port <= _LAST_PORT:
        raise InvalidArgument(
            f"Datapath port number is not in valid range ({_FIRST_PORT}-{_LAST_PORT}) : {request.data_path_port}"
        )
    settings = (request.spec, request.availability, request.address_pools, request.subnet_size, request.data_path_port)
    if request.force_new_cluster and settings != (ClusterSpec(), Availability.ACTIVE, (), 0, 0):
        raise InvalidArgument(
            "ForceNewCluster keeps the cluster's settings and the node's availability: change them afterwards"
        )
    return request


def _unless(default: int, value: int) -> int:
    """Return `value`, or 0 if it is the default."""
    return 0 if value == default else value
