"""What a migration knows about the two clusters, and what follows from it."""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from core.settings.labels import STACK
from pyswarm.client.stopping import is_stopped
from pyswarm.common import api


class ClusterState(NamedTuple):
    """The objects of one cluster, as its API lists them. The keys of the mappings are names."""

    node_id: str
    """The node of this machine."""
    nodes: Sequence[api.Node] = ()
    networks: Mapping[str, api.Network] = {}
    """Only those of the cluster, and `host` and `bridge` with the ids by which services refer to them."""
    secrets: Mapping[str, api.Secret] = {}
    configs: Mapping[str, api.Secret] = {}
    services: Mapping[str, api.Service] = {}
    tasks: Sequence[api.Task] = ()
    settings: api.Cluster | None = None
    """The field `Cluster` of `/info`."""

    @property
    def network_names(self) -> dict[str, str]:
        """The networks' names. The keys are their ids."""
        return {network["Id"]: name for name, network in self.networks.items()}

    def tasks_of(self, name: str) -> list[api.Task]:
        """Return the tasks of the service `name`, also those that have ended."""
        return [task for task in self.tasks if task.get("ServiceID") == self.services[name]["ID"]]


class Phase(StrEnum):
    """The progress of a service's migration."""

    NOT_COPIED = "not copied"
    COPIED = "copied"
    """It is active in Swarm, and stopped in pyswarm."""
    IN_BOTH = "active in both"
    IN_NEITHER = "stopped in both"
    MOVED = "moved"
    """It is active in pyswarm, and stopped or removed in Swarm."""
    REMOVED = "removed from Swarm"
    """Only its stopped copy remains."""


class State(NamedTuple):
    swarm: ClusterState
    own: ClusterState

    def phase(self, name: str) -> Phase:
        """Return the phase of a service that at least one cluster has."""
        original, copy = self.swarm.services.get(name), self.own.services.get(name)
        if copy is None:
            return Phase.NOT_COPIED
        is_active_in_swarm = original is not None and not is_stopped(original["Spec"])
        if not is_stopped(copy["Spec"]):
            return Phase.IN_BOTH if is_active_in_swarm else Phase.MOVED
        if original is None:
            return Phase.REMOVED
        return Phase.COPIED if is_active_in_swarm else Phase.IN_NEITHER


def labels_of(item: api.Service | api.Secret | api.Node | api.Network) -> Mapping[str, str]:
    """Return the labels of a node, network, secret, config or service."""
    return (item["Spec"].get("Labels") if "Spec" in item else item.get("Labels")) or {}


def stack_of(service: api.Service) -> str:
    """Return the name of the service's stack. A service without a stack counts as a stack with the service's name."""
    return labels_of(service).get(STACK) or service["Spec"]["Name"]
