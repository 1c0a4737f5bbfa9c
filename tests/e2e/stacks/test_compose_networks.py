"""The networks and DNS names of a file that was written for Compose, on five hosts."""

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
FILE = """
services:
  db:
    image: busybox
    container_name: shop-db
    command: [sh, -c, "ip -o -4 address > /etc/addresses; exec httpd -f -h /etc"]
    stop_grace_period: 0s
    networks: {lan: {ipv4_address: 10.77.0.2}}
    deploy: {update_config: {order: start-first, monitor: 0s}}
  app:
    image: busybox
    command: [sleep, "600"]
    stop_grace_period: 0s
    links: ["db:database"]
    networks: [lan]
  shop.index:
    image: busybox
    command: [httpd, -f, -h, /etc]
    stop_grace_period: 0s
    networks: [lan]
networks:
  lan: {driver: bridge, ipam: {config: [{subnet: 10.77.0.0/24}]}}
"""


def reaches_db(cluster: Cluster, name: str) -> bool:
    return "10.77.0.2/24" in cluster.pyswarm(
        "m1", "exec", "old_app", "timeout", "2", "wget", "-qO-", f"{name}/addresses", check=False
    )


@pytest.mark.release
def test_names_and_the_fixed_address_lead_to_the_task_also_after_a_move(cluster: Cluster) -> None:
    cluster.pyswarm(
        "m1", "stack", "deploy", "--detach=false", "--resolve-image=never", "-c", "-", "old", input=FILE.encode()
    )
    for name in ("db", "shop-db", "database", "10.77.0.2"):
        assert reaches_db(cluster, name), name

    assert "root:" in cluster.pyswarm("m1", "exec", "old_app", "wget", "-qO-", "shop.index/passwd")

    labels = ("--filter=label=com.docker.compose.project=old", "--filter=label=com.docker.compose.service=shop.index")
    listed = [host.run("docker", "ps", "--format={{.Names}}", *labels).stdout.decode() for host in cluster.hosts]
    assert [name.partition(".")[0] for name in "".join(listed).split()] == ["old_shop-index"]

    (task,) = cluster.running("old_db")
    cluster.pyswarm("m1", "service", "update", "--constraint-add", f"node.id!={task['NodeID']}", "old_db")
    assert cluster.running("old_db")[0]["NodeID"] != task["NodeID"]
    wait_for("the address leads to the new task", lambda: reaches_db(cluster, "10.77.0.2"))
