"""Connects to Swarm and to pyswarm, and reads their objects."""

from typing import NamedTuple

from core.errors import FailedPrecondition
from pyswarm.client.connection import ApiPath, Client, files_path, path_to
from pyswarm.client.errors import CannotConnect
from pyswarm.client.lookups import name_of
from pyswarm.client.migration.state import ClusterState, State, labels_of
from pyswarm.client.unix_http import UnixConnection
from pyswarm.common import api

READER_LABEL = "pyswarm.secret-reader"
"""Marks the service in Swarm through which secrets are read. It is no part of the state."""


class EngineClient(Client):
    """A client of the Docker Engine. It uses the engine's newest API version, so that specs have all their fields."""

    def _check_engine(self) -> None:
        if self._is_checked:
            return
        response = self._fetch("GET", "/_ping")[0]
        version = response.getheader("Api-Version")
        if not version or not response.getheader("Server", "").startswith("Docker/"):
            raise FailedPrecondition(f"{self.host} is not the socket of a Docker Engine: correct --engine")
        self._version, self._is_checked = f"v{version}", True

    def _connect(self) -> UnixConnection:
        try:
            return super()._connect()
        except CannotConnect:
            raise CannotConnect(
                f"Cannot connect to the Docker Engine at {self.host}: start it, or name its socket with --engine"
            ) from None


class Clusters(NamedTuple):
    swarm: Client
    """The Docker Engine of this machine."""
    own: Client


def connect(client: Client, engine: str) -> Clusters:
    """Return the clients of both clusters. `engine` is the URL of the Docker Engine's socket.

    Raises FailedPrecondition unless both are on this machine. Secrets are read through its /proc.
    """
    if client.is_remote:
        login = next((address.ssh_command for address in client.remote_addresses), "ssh root@MANAGER")
        raise FailedPrecondition(
            "`pyswarm migrate` must run on a machine that is a manager of both clusters: use "
            f"`{login} pyswarm migrate ...`"
        )
    if not engine.startswith("unix:///"):
        raise FailedPrecondition(f"cannot use the engine {engine!r}: write it like unix:///var/run/docker.sock")
    return Clusters(EngineClient(engine), client)


def read_state(clusters: Clusters) -> State:
    """Return the objects of both clusters. Raises FailedPrecondition unless this machine is a manager of both."""
    swarm, own = (client.get("/info")["Swarm"] for client in clusters)
    _require_manager(swarm, "a Docker Swarm", "docker", "there is nothing to migrate")
    _require_manager(
        own, "a cluster of pyswarm", "pyswarm", "run `pyswarm init` here, and `pyswarm join` on the others"
    )
    return State(_read(clusters.swarm, swarm), _read(clusters.own, own))


def swarm_containers_path(node: api.Node) -> ApiPath[list[api.SwarmContainer]]:
    """Return the path that lists Swarm's containers on a node of pyswarm."""
    return ApiPath(f"/pyswarm/nodes/{node['ID']}/docker-swarm-containers")


def _require_manager(membership: api.SwarmInfo, cluster: str, program: str, advice: str) -> None:
    if membership["LocalNodeState"] == "inactive":
        raise FailedPrecondition(f"this machine is not part of {cluster}: {advice}")
    if membership["LocalNodeState"] == "locked":
        raise FailedPrecondition(f"this manager of {cluster} is locked: run `{program} swarm unlock`")
    if not membership["ControlAvailable"]:
        raise FailedPrecondition(
            f"this machine is not a manager of {cluster}: run `pyswarm migrate` on a manager of both clusters, or "
            f"promote this node with `{program} node promote`"
        )


def _read(client: Client, membership: api.SwarmInfo) -> ClusterState:
    def by_name[Item: (api.Service, api.Secret, api.Network)](items: list[Item]) -> dict[str, Item]:
        return {name_of(item): item for item in sorted(items, key=name_of)}

    services = [item for item in client.get("/services") if READER_LABEL not in labels_of(item)]
    networks = [item for item in client.get("/networks") if item["Scope"] == "swarm"]
    networks += [client.get(path_to("/networks", name), {"scope": "swarm"}) for name in ("bridge", "host")]
    return ClusterState(
        membership["NodeID"],
        client.get("/nodes"),
        by_name(networks),
        by_name(client.get(files_path("secret"))),
        by_name(client.get(files_path("config"))),
        by_name(services),
        client.get("/tasks"),
        membership.get("Cluster"),
    )
