"""Decides what `migrate move` and `migrate back` do with each service, or refuses before anything changes.

The source is the cluster that the services leave, and the target is the other one. A service that stops first is never
active in both. Before a service stops, both its specs get its number of replicas and the nodes of its data, because
its tasks then vanish. So either command can continue after the other one, or itself, was killed.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from core.errors import FailedPrecondition, InvalidArgument, NotFound
from pyswarm.client.migration import pins
from pyswarm.client.migration.copies import is_outdated
from pyswarm.client.migration.mounts import data_of, mounts_engine_socket, written_by
from pyswarm.client.migration.nodes import hostname, hostnames, is_ready, matching_nodes
from pyswarm.client.migration.state import ClusterState, Phase, State, labels_of, stack_of
from pyswarm.client.migration.tasks import is_live, replicas_of, running_tasks, wanted_count
from pyswarm.client.stopping import is_job, is_stopped, resumed
from pyswarm.common import api
from pyswarm.common.node_networks import NODE_NETWORKS


class Direction(NamedTuple):
    command: str
    source: str
    target: str

    def clusters(self, state: State) -> tuple[ClusterState, ClusterState]:
        """Return the source and the target."""
        return (state.swarm, state.own) if self == MOVE else (state.own, state.swarm)


MOVE, BACK = Direction("move", "Swarm", "pyswarm"), Direction("back", "pyswarm", "Swarm")


class Step(NamedTuple):
    """The handover of one service."""

    name: str
    stops_first: bool
    replicas: int | None
    """None for a global service."""
    is_prepared: bool
    """Whether the target is stopped, or must be. Otherwise the target is active, and stays as it is."""


def select(state: State, stacks: Collection[str]) -> tuple[list[str], list[str]]:
    """Return the names of Swarm's services in the stacks: those to hand over, and those that must not run again."""
    known = {stack_of(service) for service in state.swarm.services.values()}
    if unknown := sorted(set(stacks) - known):
        if service := state.swarm.services.get(unknown[0]):
            raise NotFound(f"{unknown[0]} is a service, and moves only with its stack: name {stack_of(service)}")
        raise NotFound(
            f"Swarm has no stack {unknown[0]}, or such a service outside a stack: see `pyswarm migrate status`"
        )
    names = [name for name, service in state.swarm.services.items() if stack_of(service) in stacks]
    finished = [name for name in names if is_idle(state, name)]
    return [name for name in names if name not in finished], finished


def is_idle(state: State, name: str) -> bool:
    """Return whether the service is a job, or has run to its end in Swarm. An update would run it again."""
    spec, tasks = state.swarm.services[name]["Spec"], state.swarm.tasks_of(name)
    if is_job(spec):
        return True
    is_unused = state.phase(name) in (Phase.NOT_COPIED, Phase.COPIED) and replicas_of(spec) != 0
    newest = sorted(tasks, key=lambda task: task["CreatedAt"])[-1:]
    has_ended = not any(map(is_live, tasks)) and all(task["Status"]["State"] == "complete" for task in newest)
    return is_unused and has_ended and bool(tasks or not has_returned(state, name))


def has_begun(state: State, direction: Direction, names: Collection[str]) -> bool:
    """Return whether a service has stopped in the source, so that the others may be failing."""
    return not all(is_active(direction.clusters(state)[0], name) for name in names)


def has_returned(state: State, name: str) -> bool:
    """Return whether `back` has started the service in Swarm. If it fails there, `move` must still work."""
    return pins.LABEL in labels_of(state.swarm.services[name])


def is_active(cluster: ClusterState, name: str) -> bool:
    return name in cluster.services and not is_stopped(cluster.services[name]["Spec"])


def stops_first(spec: api.ServiceSpec) -> bool:
    """Return whether the service must stop in the source before it starts, with this spec, in the target."""
    return bool(written_by(spec)) or mounts_engine_socket(spec) or has_host_ports(spec)


def has_host_ports(spec: api.ServiceSpec) -> bool:
    return any(port.get("PublishMode") == "host" for port in ports_of(spec))


def ports_of(spec: api.ServiceSpec) -> list[api.Port]:
    return (spec.get("EndpointSpec") or {}).get("Ports") or []


def moved_host_ports(before: ClusterState, after: ClusterState, name: str) -> str:
    """Return a warning if machines no longer have the service's ports in mode host; else an empty string."""
    if not (name in before.services and name in after.services and has_host_ports(before.services[name]["Spec"])):
        return ""
    old, new = (
        {hostnames(item).get(task["NodeID"], "") for task in running_tasks(item, name)} for item in (before, after)
    )
    if not (new and old - new):
        return ""
    return (
        f"the ports of {name} in mode host are now on {', '.join(sorted(new))}, and no longer on "
        f"{', '.join(sorted(old - new))}: change DNS records and load balancers, or give the service constraints"
    )


def steps_of(state: State, direction: Direction, names: Sequence[str], stop_first: Collection[str]) -> list[Step]:
    """Return the steps for the services `names`. Raises FailedPrecondition if the handover would not be safe."""
    if unknown := sorted(set(stop_first) - set(names)):
        raise InvalidArgument(f"--stop-first {unknown[0]}: choose one of {', '.join(names)}")
    source, _ = direction.clusters(state)
    if direction == MOVE and not has_begun(state, direction, names):
        for name in names:
            if not has_returned(state, name):
                _require_running(source, name)
    return [_step(state, direction, name, name in stop_first) for name in names]


def _require_running(swarm: ClusterState, name: str) -> None:
    running, wanted = len(running_tasks(swarm, name)), wanted_count(swarm, name)
    if running < wanted:
        raise FailedPrecondition(
            f"only {running} of {wanted} tasks of {name} run in Swarm: wait until `docker service ps {name}` shows all "
            f"as running, or scale the service down"
        )


def _step(state: State, direction: Direction, name: str, is_chosen: bool) -> Step:
    source, target = direction.clusters(state)
    if name not in target.services:
        raise FailedPrecondition(f"pyswarm has no copy of {name}: run `pyswarm migrate copy` first")
    if direction == MOVE and is_outdated(state, name):
        raise FailedPrecondition(f"{name} has changed in Swarm since it was copied: run `pyswarm migrate copy` again")
    specs = [resumed(cluster.services[name]["Spec"]) for cluster in (target, source) if name in cluster.services]
    uses_host = any(_networks(cluster, name) & {"host"} for cluster in (source, target) if name in cluster.services)
    is_first = is_chosen or uses_host or stops_first(specs[0]) or bool(written_by(specs[-1]))
    is_prepared = not is_active(target, name)
    if is_first:
        _require_reachable(source, direction.source, name)
    if is_first and direction == MOVE:
        _require_watched(state, name)
    if is_first and is_active(source, name) and not is_prepared and replicas_of(specs[-1]) != 0:
        if running_tasks(source, name) and running_tasks(target, name):
            raise FailedPrecondition(
                f"{name} runs in both clusters, and only you can tell which has the right data: stop the other one "
                f"with `docker service scale {name}=0` or `pyswarm service scale {name}=0`, and repeat this command"
            )
        is_prepared = not running_tasks(target, name)
    has_count = is_prepared and is_active(source, name) and specs[0]["Mode"].keys() == specs[-1]["Mode"].keys()
    return Step(name, is_first, replicas_of(specs[-1] if has_count else specs[0]), is_prepared)


def _require_reachable(cluster: ClusterState, title: str, name: str) -> None:
    down = {node["ID"]: hostname(node) for node in cluster.nodes if not is_ready(node)}
    for task in filter(is_live, cluster.tasks_of(name) if name in cluster.services else ()):
        if host := down.get(task.get("NodeID", "")):
            raise FailedPrecondition(
                f"{name} may still run on {host}, which is down in {title}: start that node. If it is off for good, "
                f"remove it with `{'docker' if title == MOVE.source else 'pyswarm'} node rm {host}`"
            )


def _require_watched(state: State, name: str) -> None:
    """Raise FailedPrecondition unless pyswarm's nodes can tell when Swarm's containers have ended."""
    watched = {swarm_id for swarm_id, node in matching_nodes(state).items() if is_ready(node)}
    others = {node["ID"]: hostname(node) for node in state.swarm.nodes if node["ID"] not in watched}
    for task in filter(is_live, state.swarm.tasks_of(name)):
        if host := others.get(task.get("NodeID", "")):
            raise FailedPrecondition(
                f"Swarm runs {name} on {host}, which is not a ready node of pyswarm: run `pyswarm join` there, or "
                "start its daemon"
            )


def _networks(cluster: ClusterState, name: str) -> set[str]:
    spec, names = cluster.services[name]["Spec"], cluster.network_names
    return {
        names.get(item["Target"], item["Target"])
        for item in spec["TaskTemplate"].get("Networks") or spec.get("Networks") or ()
    }


def check_links(state: State, direction: Direction, names: Collection[str]) -> list[str]:
    """Raise FailedPrecondition if other services in the source must go with these. Otherwise return warnings."""
    source, _ = direction.clusters(state)
    links = dict(_linked(source, names))
    fixed = {name for name in links if name not in state.swarm.services or is_idle(state, name)}
    if movable := sorted(links.keys() - fixed):
        stacks = sorted({stack_of(state.swarm.services[name]) for name in (*names, *movable)})
        raise FailedPrecondition(
            f"{movable[0]} would stay in {direction.source}, but it shares {links[movable[0]]}. These stacks must move "
            f"together: run `pyswarm migrate {direction.command} {' '.join(stacks)}`"
        )
    written = {item for name in names for item in written_by(state.swarm.services[name]["Spec"])}
    for name in sorted(fixed):
        if shared := written & written_by(source.services[name]["Spec"]):
            raise FailedPrecondition(
                f"{name} stays in {direction.source}, and writes to {min(shared)} too: wait for its end, or stop it"
            )
    return [
        f"{name} stays in {direction.source}, and loses the other services on {links[name]}" for name in sorted(fixed)
    ]


def _linked(cluster: ClusterState, names: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the other services with tasks that depend on these, also indirectly, each with what it shares."""

    def resources(name: str) -> set[str]:
        networks = (f"the network {item}" for item in _networks(cluster, name) if item not in NODE_NETWORKS)
        return {*networks, *(f"the data in {item}" for item in written_by(cluster.services[name]["Spec"]))}

    def has_tasks(name: str) -> bool:
        return any(is_live(task) for task in cluster.tasks_of(name))

    shared = {item for name in names if name in cluster.services for item in resources(name)}
    others = {name: resources(name) for name in cluster.services if name not in names and has_tasks(name)}
    while name := next((name for name, used in others.items() if used & shared), ""):
        yield name, min(others[name] & shared)
        shared |= others.pop(name)


def changed_images(state: State, names: Collection[str]) -> Mapping[str, str]:
    """Return Swarm's image for each service with data that has another image in pyswarm."""

    def image(cluster: ClusterState, name: str) -> str:
        return str(cluster.services[name]["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].partition("@")[0])

    both = (name for name in names if name in state.own.services and data_of(state.swarm.services[name]["Spec"]))
    return {name: image(state.swarm, name) for name in both if image(state.swarm, name) != image(state.own, name)}


def takeover_on(node: api.Node, service: api.Service) -> api.PortTakeover | None:
    """Return the node's report about the service's ports; None until the node has taken them over."""
    ports = {(port.get("PublishedPort"), port.get("Protocol")) for port in service["Endpoint"].get("Ports") or ()}
    reports = node.get("PortTakeovers", ())
    return next((report for report in reports if (report["PublishedPort"], report["Protocol"]) in ports), None)


def are_free(reports: Sequence[api.PortTakeover | None]) -> bool:
    """Return whether no node reports that Swarm still holds a port of the service."""
    return all(report["IsFree"] for report in reports if report)
