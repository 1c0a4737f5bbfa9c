"""A short outage between two nodes that share more networks than a default socket has room for responses."""

import re
import time
from functools import partial

import pytest

from tests.support.lab.cluster import PLAIN_NETWORKS, Cluster, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

SERVICES = [f"s{number}" for number in range(7)]
NETWORKS_OF_A_SERVICE = 40
IDLE = "trap exit TERM; sleep 1d & wait"


def networks_of(service: str) -> list[str]:
    return [f"{service}-net{number}" for number in range(NETWORKS_OF_A_SERVICE)]


def create_in_many_networks(cluster: Cluster, service: str) -> None:
    api = cluster.api("m1")
    created = [api.post("/networks/create", body={"Name": name, "Driver": "overlay"}) for name in networks_of(service)]
    container = {"Image": "busybox", "Args": ["sh", "-c", IDLE]}
    task = {"ContainerSpec": container, "Networks": [{"Target": network["Id"]} for network in created]}
    api.post("/services/create", body={"Name": service, "Mode": {"Global": {}}, "TaskTemplate": task})


def set_availability(cluster: Cluster, availability: str) -> None:
    for host in cluster.hosts:
        cluster.pyswarm("m1", "node", "update", f"--availability={availability}", host.name)


def finds_both_tasks(cluster: Cluster, task_id: str, service: str) -> bool:
    """Return whether the names of the service lead the task to both nodes, in each of its networks."""
    lookups = "; ".join(f"nslookup -type=a tasks.{service}.{name}." for name in networks_of(service))
    output = cluster.pyswarm("m1", "exec", task_id, "sh", "-c", lookups, check=False)
    return len(set(re.findall(r"^Address: ([\d.]+)$", output, re.MULTILINE))) == 2 * NETWORKS_OF_A_SERVICE


def test_all_tasks_keep_their_clients_after_a_short_outage() -> None:
    with new_hosts(1, 1, native=("m1", "w1")) as cluster:
        cluster.form(PLAIN_NETWORKS, "--dispatcher-heartbeat=1m")
        volume = ("--constraint=node.role==worker", "--mount=source=data,target=/data")
        cluster.pyswarm("m1", "service", "create", "-d", "--name=db", *volume, "busybox", "sh", "-c", IDLE)
        (database,) = cluster.wait_running("db", 1)
        cluster.pyswarm("m1", "exec", "db", "sh", "-c", "echo kept >/data/file")
        set_availability(cluster, "pause")  # so that the nodes set all networks up in one step
        for service in SERVICES:
            create_in_many_networks(cluster, service)
        set_availability(cluster, "active")
        all_run = ignoring_errors(lambda: all(len(cluster.running(service)) == 2 for service in SERVICES))
        wait_for("all tasks run", all_run, 600)
        tasks = {task["ID"]: service for service in SERVICES for task in cluster.running(service)}

        for task_id, service in tasks.items():
            wait_for(f"the names of {service} are complete", partial(finds_both_tasks, cluster, task_id, service), 300)

        cluster.host("w1").cut("in")
        time.sleep(1.5)
        cluster.host("w1").reconnect()
        time.sleep(10)  # a node that misjudges the outage needs some rounds of probes for that

        for host in cluster.hosts:
            assert "no responses" not in cluster.pyswarm(host.name, "info")
        for task_id, service in tasks.items():
            assert finds_both_tasks(cluster, task_id, service)
        assert [task["ID"] for task in cluster.running("db")] == [database["ID"]]
        assert cluster.pyswarm("m1", "exec", "db", "cat", "/data/file").strip() == "kept"
