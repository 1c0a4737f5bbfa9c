"""Observes volumes and their tasks on the lab's hosts."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.waiting import wait_for


def docker(cluster: Cluster, *arguments: str) -> str:
    """Run the docker command on m1 with pyswarm's socket, and return its standard output."""
    return cluster.host("m1").run("docker", "--host", f"unix://{DEFAULT_SOCKET}", *arguments).stdout.decode()


def volumes(cluster: Cluster, manager: str = "m1") -> dict[str, Any]:
    """Return the bound volumes by name."""
    return {volume["Name"]: volume for volume in cluster.api(manager).get("/pyswarm/volumes")}


def node_of(cluster: Cluster, service: str, manager: str = "m1") -> str:
    """Wait until the service has one running task, and return the name of its node."""
    (task,) = cluster.wait_running(service, 1, manager)
    return next(name for name, node in cluster.nodes(manager).items() if node["ID"] == task["NodeID"])


def containers_of(cluster: Cluster, service: str) -> dict[str, list[str]]:
    """Return the ids of the service's containers, also of ended ones, for each host that is on and has any."""
    label = [f"com.docker.swarm.service.name={service}"]
    found = {host.name: cluster.containers(host.name, all=True, label=label) for host in cluster.hosts if host.pid}
    return {name: ids for name, ids in found.items() if ids}


@contextmanager
def replacing_task(cluster: Cluster, service: str, manager: str = "m1") -> Iterator[None]:
    """Wait at the end of the block until a task runs that did not exist at its beginning."""
    before = {task["ID"] for task in cluster.tasks(service, manager)}
    yield
    wait_for(
        f"a new task of {service} runs",
        ignoring_errors(lambda: {task["ID"] for task in cluster.running(service, manager)} - before),
        timeout=180,
    )


def wait_for_state(cluster: Cluster, name: str, state: str, manager: str = "m1") -> None:
    wait_for(f"{name} is {state}", ignoring_errors(lambda: cluster.nodes(manager)[name]["Status"]["State"] == state))


def wait_for_explanation(cluster: Cluster, service: str, *parts: str, manager: str = "m1") -> None:
    """Wait until the output of `service explain` contains all `parts`."""
    said = ""

    def explains() -> bool:
        nonlocal said
        said = " ".join(cluster.pyswarm(manager, "service", "explain", service, check=False).split())
        return all(part in said for part in parts)

    try:
        wait_for(f"the explanation contains {parts}", explains)
    except AssertionError as error:
        raise AssertionError(f"{error}; it says: {said}") from None


def power_on(cluster: Cluster, name: str, manager: str = "m1") -> None:
    """Boot a host, and wait until its node is ready."""
    cluster.host(name).boot()
    cluster.host(name).wait_for_engine()
    wait_for_state(cluster, name, "ready", manager)
