"""Detects a Docker Swarm in the node's Docker Engine, and decides how pyswarm avoids its ports and subnets.

`info` is the engine's response to GET /info.
"""

from collections.abc import Iterable, Mapping
from ipaddress import IPv4Network, ip_network
from typing import Any

from core.ports import DATA_PATH_PORT, MANAGER_PORT

Json = Mapping[str, Any]

OTHER_MANAGER_PORT = 2387
OTHER_DATA_PATH_PORT = 4799
"""pyswarm's ports beside Swarm. The next higher ports are not used, because etcd and many Swarms have them."""
GATEWAY_BRIDGE = "docker_gwbridge"
"""The local network that connects Swarm's containers to the outside."""
WARNING = (
    "this node's Docker Engine is also part of a Docker Swarm. That is another cluster, and `docker` commands reach "
    "it unless their context names pyswarm's socket. To move its services to pyswarm and then end it, see "
    "`pyswarm migrate --help`"
)
_DEFAULT_POOL = "10.0.0.0/8"
_RESERVED_PREFIX = 12
"""Swarm takes subnets from the start of a pool. This much of it is left to Swarm: 4,096 networks of the usual size."""


def is_active(info: Json) -> bool:
    """Return whether the engine is part of a Swarm, also if it is locked or has an error."""
    return (info.get("Swarm") or {}).get("LocalNodeState") not in (None, "", "inactive")


def data_path_port(info: Json) -> int:
    """Return Swarm's UDP port for overlay networks, or 0. Only a manager of Swarm reports it."""
    cluster = _cluster(info)
    return int(cluster.get("DataPathPort") or DATA_PATH_PORT) if cluster.get("ID") else 0


def default_ports(info: Json) -> tuple[int, int]:
    """Return the manager's TCP port and the UDP port for overlay networks, for a new cluster on this machine.

    Both systems number their VXLANs alike, so they cannot share the UDP port.
    """
    if not is_active(info):
        return MANAGER_PORT, DATA_PATH_PORT
    return OTHER_MANAGER_PORT, OTHER_DATA_PATH_PORT if data_path_port(info) in (0, DATA_PATH_PORT) else DATA_PATH_PORT


def subnets(info: Json, networks: Iterable[Json]) -> set[IPv4Network]:
    """Return the IPv4 subnets that Swarm uses or will use next. `networks` is the engine's list of networks."""
    if not is_active(info):
        return set()
    pools = [ip_network(pool, strict=False) for pool in _cluster(info).get("DefaultAddrPool") or [_DEFAULT_POOL]]
    starts = [next(pool.subnets(new_prefix=max(pool.prefixlen, _RESERVED_PREFIX))) for pool in pools]
    used = [
        ip_network(config["Subnet"], strict=False)
        for network in filter(owns_network, networks)
        for config in (network.get("IPAM") or {}).get("Config") or ()
        if config.get("Subnet")
    ]
    return {subnet for subnet in (*starts, *used) if isinstance(subnet, IPv4Network)}


def owns_network(network: Json) -> bool:
    """Return whether a network of the engine belongs to Swarm. pyswarm's networks are local bridges there."""
    return network.get("Scope") == "swarm"


def owns_container(names: Iterable[str], labels: Mapping[str, str]) -> bool:
    """Return whether a container runs a task of Swarm.

    pyswarm's containers have Swarm's labels too, and any container can inherit them from its image.
    """
    task_id = labels.get("com.docker.swarm.task.id")
    return bool(task_id) and "io.pyswarm.task" not in labels and any(name.endswith(f".{task_id}") for name in names)


def _cluster(info: Json) -> Json:
    return (info.get("Swarm") or {}).get("Cluster") or {}
