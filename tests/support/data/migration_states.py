"""Builds the states of Swarm and pyswarm that `migrate` reads, in the JSON of their APIs."""

from typing import Any

from pyswarm.client.migration.copies import origin, translated
from pyswarm.client.migration.state import ClusterState, State
from pyswarm.client.stopping import stopped

Json = Any


def node(node_id: str, hostname: str, address: str = "", state: str = "ready", **spec: Json) -> Json:
    return {
        "ID": node_id,
        "Spec": {"Role": "worker", "Availability": "active", "Labels": {}, **spec},
        "Description": {"Hostname": hostname},
        "Status": {"State": state, "Addr": address},
    }


def service(name: str, template: Json = None, container: Json = None, **spec: Json) -> Json:
    template = {"ContainerSpec": {"Image": "busybox", **(container or {})}, **(template or {})}
    defaults = {"Name": name, "Labels": {}, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 2}}}
    return {"ID": f"id-{name}", "Spec": defaults | spec}


def running(name: str, **fields: Json) -> Json:
    """Return a running task of the service `name`."""
    task = {"ServiceID": f"id-{name}", "NodeID": "swarm-m1", "CreatedAt": "2026-01-01T00:00:00Z", "Spec": {}}
    return {**task, "DesiredState": "running", "Status": {"State": "running"}, **fields}


def network(name: str, **fields: Json) -> Json:
    return {"Id": f"id-{name}", "Name": name, "Driver": "overlay", "Internal": False, **fields}


def secret(name: str, secret_id: str, **spec: Json) -> Json:
    return {"ID": secret_id, "Spec": {"Name": name, **spec}}


def cluster(node_id: str, nodes: Json = (), tasks: Json = (), settings: Json = None, **objects: Json) -> ClusterState:
    """Return a cluster with the node `node_id` on the machine m1, and with lists of objects, such as `services`."""
    named = {kind: {item.get("Spec", item)["Name"]: item for item in items} for kind, items in objects.items()}
    return ClusterState(node_id, [node(node_id, "m1"), *nodes], tasks=tasks, settings=settings, **named)


def state_of(swarm: Json = None, own: Json = None) -> State:
    """Return the state of two clusters. Each argument has arguments of `cluster`."""
    return State(cluster("swarm-m1", **swarm or {}), cluster("own-m1", **own or {}))


def copy_of(state: State, name: str) -> Json:
    """Return the service that `migrate copy` makes of Swarm's."""
    return {"ID": f"copy-{name}", "Spec": stopped(translated(state, name), origin(state, name))}
