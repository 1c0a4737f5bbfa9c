"""Finds the node of pyswarm that runs on the same machine as a node of Swarm."""

from collections.abc import Callable, Sequence

from core.executors import EXECUTOR_LABEL, NATIVE
from pyswarm.client.migration.state import ClusterState, State
from pyswarm.common import api


def hostname(node: api.Node) -> str:
    return str((node.get("Description") or {}).get("Hostname") or node["ID"])


def hostnames(cluster: ClusterState) -> dict[str, str]:
    """Return the hostname of each node. The keys are the nodes' ids."""
    return {node["ID"]: hostname(node) for node in cluster.nodes}


def is_ready(node: api.Node) -> bool:
    return node["Status"]["State"] == "ready"


def is_native(node: api.Node) -> bool:
    labels = ((node.get("Description") or {}).get("Engine") or {}).get("Labels") or {}
    return labels.get(EXECUTOR_LABEL) == NATIVE


def _address(node: api.Node) -> str:
    """Return the node's address. Swarm can report 0.0.0.0 or 127.0.0.1 in the status of a manager."""
    address = node["Status"].get("Addr", "")
    if address in ("", "0.0.0.0", "127.0.0.1"):  # noqa: S104
        address = (node.get("ManagerStatus") or {}).get("Addr", "").rpartition(":")[0].strip("[]")
    return str(address)


def matching_nodes(state: State) -> dict[str, api.Node]:
    """Return pyswarm's node for each node of Swarm that has one. The keys are Swarm's ids.

    The hostname decides, and among equal hostnames the address. An address alone does not, because machines behind one
    NAT share it. Ready nodes go first, because a machine that has joined again leaves a node that is down.
    """
    found = {state.swarm.node_id: next(node for node in state.own.nodes if node["ID"] == state.own.node_id)}
    keys: Sequence[Callable[[api.Node], object]] = (lambda node: (hostname(node), _address(node)), hostname)
    for only_ready in (True, False):
        for key in keys:
            taken = {node["ID"] for node in found.values()}
            originals = [node for node in state.swarm.nodes if node["ID"] not in found]
            candidates = [node for node in state.own.nodes if node["ID"] not in taken]
            if only_ready:
                originals, candidates = list(filter(is_ready, originals)), list(filter(is_ready, candidates))
            for node in originals:
                same = [other for other in candidates if key(other) == key(node)]
                if len(same) == 1 and sum(key(other) == key(node) for other in originals) == 1:
                    found[node["ID"]] = same[0]
    return found
