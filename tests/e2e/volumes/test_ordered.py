"""An ordered service with a hostname and a volume for each slot, on two hosts."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.containers import Container
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

_SERVICE = (
    *("--name", "db", "--label", "pyswarm.ordered=true", "--replicas", "3", "--network", "back"),
    *("--hostname", "db-{{.Task.Slot}}", "--mount", "source=data-{{.Task.Slot}},target=/data"),
    *("--health-cmd", "test -e /tmp/healthy", "--health-interval", "200ms", "--health-retries", "100000"),
    *("--update-parallelism", "0", "--stop-grace-period", "0s"),
    *("busybox", "sh", "-c", "hostname >> /data/rows; exec sleep 100000"),
)
"""Each task adds a row to its volume. It is healthy once the test has created a file in its container."""


@pytest.fixture
def hosts() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=1) as hosts:
        hosts.form()
        hosts.pyswarm("m1", "network", "create", "back")
        yield hosts


def starting(hosts: Cluster) -> tuple[Any, Container]:
    """Wait for a container that is not healthy yet, check that no other slot starts, and return it with its task."""

    def find() -> tuple[Any, Container] | None:
        placed = [task for task in hosts.tasks("db", desired_state="running") if task.get("NodeID")]
        tasks = [task for task in placed if task["Status"]["State"] != "running"]
        assert len(tasks) <= 1
        for task in tasks:
            for host in hosts.hosts:
                for container_id in hosts.containers(host.name, label=[f"com.docker.swarm.task.id={task['ID']}"]):
                    return task, Container(host, container_id)
        return None

    return wait_for("a task starts", find)


def admit(hosts: Cluster, slot: int, peers: dict[int, Container]) -> None:
    """Check that `slot` starts next, and that its name resolves for itself and for `peers`. Then make it healthy."""
    task, container = starting(hosts)
    assert task["Slot"] == slot
    peers[slot] = container
    address = task["NetworksAttachments"][0]["Addresses"][0].partition("/")[0]
    for peer in peers.values():
        wait_for(f"db-{slot} resolves", lambda peer=peer: peer.resolve(f"db-{slot}") == {address})
    assert all(container.resolve(f"db-{other}") for other in peers)
    assert task["ID"] not in [running["ID"] for running in hosts.running("db")]
    container.run("touch /tmp/healthy")
    wait_for(f"slot {slot} runs", lambda: task["ID"] in [running["ID"] for running in hosts.running("db")])


def test_ORD_01_ORD_02_ORD_03_ORD_07_slots_keep_their_order_names_and_rows(hosts: Cluster) -> None:
    peers: dict[int, Container] = {}
    hosts.pyswarm("m1", "service", "create", "--detach", *_SERVICE)
    wait_for("slot 3 waits", lambda: "waits for slot 2 to be healthy" in hosts.pyswarm("m1", "service", "ps", "db"))
    assert "db.2 waits for slot 1 to be healthy" in hosts.pyswarm("m1", "service", "explain", "db", check=False)
    for slot in (1, 2, 3):
        admit(hosts, slot, peers)

    hosts.pyswarm("m1", "service", "update", "--detach", "--force", "db")
    for slot in (3, 2, 1):
        admit(hosts, slot, peers)

    hosts.pyswarm("m1", "service", "scale", "--detach", "db=1")
    wait_for("only slot 1 is left", lambda: {task["Slot"] for task in hosts.tasks("db")} == {1})
    del peers[2], peers[3]
    hosts.pyswarm("m1", "service", "scale", "--detach", "db=3")
    for slot in (2, 3):
        admit(hosts, slot, peers)

    rows = {slot: container.run("cat /data/rows") for slot, container in peers.items()}
    assert rows == {1: ["db-1"] * 2, 2: ["db-2"] * 3, 3: ["db-3"] * 3}
