"""Decides whether Docker Swarm can be ended, and what ends with it."""

from collections.abc import Iterator, Sequence

from pyswarm.client.migration.nodes import hostname, hostnames, is_ready, matching_nodes
from pyswarm.client.migration.state import Phase, State, stack_of
from pyswarm.client.migration.steps import Step
from pyswarm.client.migration.tasks import is_live
from pyswarm.common import api


def reachable_nodes(state: State) -> dict[str, api.Node]:
    """Return pyswarm's node for each node of Swarm that pyswarm can tell to leave. The keys are Swarm's ids."""
    return {key: node for key, node in matching_nodes(state).items() if is_ready(node)}


def obstacles(state: State, steps: Sequence[Step], attachments: Sequence[api.Task]) -> Iterator[str]:
    """Yield each reason to keep Swarm, with what to do.

    `steps` are those that `migrate copy` would make. `attachments` are Swarm's tasks for containers without a service.
    """
    hosts = hostnames(state.swarm)
    ready = {node["ID"] for node in state.swarm.nodes if is_ready(node)}

    def needs_swarm(task: api.Task) -> bool:
        is_wanted = task["DesiredState"] not in ("shutdown", "remove")
        return is_live(task) and (is_wanted or task.get("NodeID") in ready)

    for name, service in state.swarm.services.items():
        move = f"run `pyswarm migrate move {stack_of(service)}`"
        if any(map(needs_swarm, state.swarm.tasks_of(name))):
            yield f"service {name} has tasks in Swarm: {move}, or wait until they have ended"
        elif state.phase(name) is Phase.IN_NEITHER:
            yield (
                f"service {name} is stopped in both clusters: {move}. If you no longer need it, run "
                f"`docker service rm {name}`"
            )
    for task in filter(needs_swarm, attachments):
        container = task["Spec"]["NetworkAttachmentSpec"]["ContainerID"][:12]
        yield (
            f"container {container} on {hosts.get(task.get('NodeID', ''))} "
            "uses a network of Swarm: create it again through pyswarm's socket, or stop it"
        )
    for step in steps:
        if step.noun != "node":
            yield (
                f"{step.noun} {step.name} has no current copy, and would be lost: run `pyswarm migrate copy`, or "
                f"remove it with `docker {step.noun} rm {step.name}`"
            )
    for name in sorted(hosts[key] for key in ready - reachable_nodes(state).keys()):
        yield f"node {name} is not a ready node of pyswarm: run `pyswarm join` there, or start its daemon"


def stopping_services(state: State, containers: Sequence[api.SwarmContainer]) -> Iterator[str]:
    """Yield a reason to keep Swarm for each service with a running container whose task Swarm has already deleted.

    `containers` are Swarm's, as pyswarm's nodes report them. A leave would kill a database that is still stopping.
    """
    known = {task.get("ID") for task in state.swarm.tasks}
    running = (item for item in containers if item["State"] != "created" and item["TaskID"] not in known)
    for name in sorted({container["Service"] for container in running}):
        yield f"service {name} has a container that Swarm is still stopping: wait until it has ended"


def consequences(state: State, steps: Sequence[Step]) -> Iterator[str]:
    """Yield what the user should know before Swarm ends. `steps` are those that `migrate copy` would make."""
    for name in state.swarm.services:
        if state.phase(name) is Phase.COPIED:
            yield f"service {name} has no task in Swarm, and stays stopped in pyswarm until you deploy it again"
    outdated, reachable = {step.name for step in steps if step.noun == "node"}, reachable_nodes(state)
    for node in state.swarm.nodes:
        if node["ID"] not in reachable:
            yield (
                f"node {hostname(node)} is down. If it returns, run `docker --context default swarm leave` there, "
                "with --force if it was a manager"
            )
        elif node["ID"] in outdated:
            yield f"node {hostname(node)} has labels or an availability in Swarm that are not copied"
