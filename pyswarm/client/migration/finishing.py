"""Ends Docker Swarm on all nodes."""

from functools import partial

from core.errors import Unavailable
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.errors import ApiError, OperationFailed, unless_not_found
from pyswarm.client.migration.clusters import Clusters, read_state, swarm_containers_path
from pyswarm.client.migration.copying import plan_copy
from pyswarm.client.migration.leftovers import consequences, obstacles, reachable_nodes, stopping_services
from pyswarm.client.migration.nodes import hostname, is_ready
from pyswarm.client.migration.secret_reader import remove_readers
from pyswarm.client.retry import with_retries

_ADVICE = "Swarm still exists on this machine. Run `pyswarm migrate finish` again to continue."


def check_finish(clusters: Clusters) -> list[str]:
    """Return what the user should know before Swarm ends. Raises OperationFailed if Swarm is still needed."""
    state = read_state(clusters)
    steps = plan_copy(clusters, state)
    attachments = clusters.swarm.get("/tasks", {"filters": {"runtime": {"attachment": True}}})
    containers = [
        container
        for node in reachable_nodes(state).values()
        for container in clusters.own.get(swarm_containers_path(node))
    ]
    if found := [*obstacles(state, steps, attachments), *stopping_services(state, containers)]:
        raise OperationFailed("\n".join([*found, "Swarm is still needed, so nothing was changed."]))
    return list(consequences(state, steps))


def end_swarm(clusters: Clusters, reporter: Reporter) -> None:
    """Make all nodes leave Swarm. Raises OperationFailed if Swarm is still needed.

    The other managers become workers first. So Swarm keeps its quorum and its state until this machine leaves last, and
    an interrupted call can be repeated.
    """
    check_finish(clusters)
    state = read_state(clusters)
    remove_readers(clusters.swarm)
    reachable = reachable_nodes(state)
    others = sorted((node for node in state.swarm.nodes if node["ID"] != state.swarm.node_id), key=is_ready)
    for node in others:
        if node["Spec"]["Role"] == "manager" or node.get("ManagerStatus"):
            reporter.status(f"{hostname(node)}: becoming a worker of Swarm")
            with_retries(partial(_demote, clusters.swarm, node["ID"]), _ADVICE)
    for node in others:
        if own := reachable.get(node["ID"]):
            path = f"/pyswarm/nodes/{own['ID']}/leave-docker-swarm"
            with_retries(partial(clusters.own.post, path, {"SwarmNodeID": node["ID"]}), _ADVICE)
            with_retries(
                partial(unless_not_found, clusters.swarm.delete, f"/nodes/{node['ID']}", {"force": 1}), _ADVICE
            )
            reporter.info(f"{hostname(node)} has left Swarm")
    clusters.swarm.post("/swarm/leave", query={"force": True})
    reporter.info("This machine has left Swarm")


def _demote(engine: Client, node_id: str) -> None:
    """Make a manager a worker. Raises Unavailable until it has left Swarm's Raft log."""
    try:
        node = engine.get(path_to("/nodes", node_id))
        if node["Spec"]["Role"] == "manager":
            spec = {**node["Spec"], "Role": "worker"}
            engine.post(f"/nodes/{node_id}/update", spec, {"version": node["Version"]["Index"]})
    except ApiError as error:  # Swarm has several statuses for an election and for an outdated version
        raise Unavailable(error.message) from None
    if node.get("ManagerStatus"):
        raise Unavailable(f"node {hostname(node)} is still a manager of Swarm")
