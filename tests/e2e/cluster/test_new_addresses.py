"""Tests clusters in which the addresses of the data path, or those of all managers, change."""

from collections.abc import Iterator

import pytest

from tests.support.lab.cluster import PLAIN_NETWORKS, Cluster, fetch, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]
PORT = 8080


@pytest.fixture(params=[1, 3], ids=["one-manager", "three-managers"])
def web(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Return a cluster with one worker, and with a task of `web` on each node."""
    with new_hosts(managers=request.param, workers=1) as hosts:
        hosts.form()
        hosts.serve("web", len(hosts.hosts), PORT)
        yield hosts


def move(cluster: Cluster, offset: int) -> dict[str, str]:
    """Give all hosts new addresses, and return them by name."""
    addresses = addresses_at(cluster, offset)
    for host in cluster.hosts:
        host.run("sh", "-ec", f"ip -4 addr flush dev eth0; ip addr add {addresses[host.name]}/24 dev eth0")
    return addresses


def addresses_at(cluster: Cluster, offset: int) -> dict[str, str]:
    return {host.name: str(cluster.lab.config.subnet[offset + number]) for number, host in enumerate(cluster.hosts)}


def tell(cluster: Cluster, addresses: dict[str, str]) -> None:
    managers = [address for name, address in addresses.items() if name.startswith("m")]
    for name in sorted(addresses, reverse=True):  # the worker comes first
        assert cluster.pyswarm(name, "reconnect", *managers).startswith("The addresses are saved")


def wait_until_served(cluster: Cluster, addresses: dict[str, str]) -> None:
    """Wait until all nodes are ready at `addresses`, and each forwards the port to all tasks."""

    def is_recorded() -> bool:
        for name, node in cluster.nodes().items():
            manager = {"Reachability": "reachable", "Addr": f"{addresses[name]}:2377"}
            if (node["Status"]["State"], node["Status"]["Addr"]) != ("ready", addresses[name]):
                return False
            if not node.get("ManagerStatus", manager).items() >= manager.items():
                return False
        return True

    wait_for("the cluster has the new addresses", ignoring_errors(is_recorded))
    for address in addresses.values():
        wait_for_tasks(address, len(addresses))


def wait_for_tasks(address: str, count: int) -> None:
    wait_for(f"{address} reaches all tasks", lambda: len({fetch(address, PORT) for _ in range(20)} - {""}) == count)


def test_no_task_ends_when_all_nodes_move(web: Cluster) -> None:
    tasks = {task["ID"] for task in web.running("web")}
    containers = {host.name: web.containers(host.name) for host in web.hosts}

    tell(web, addresses_at(web, 100))
    wait_until_served(web, move(web, 100))

    addresses = move(web, 110)
    tell(web, addresses)
    wait_until_served(web, addresses)

    # A node that was down for some seconds keeps its tasks, and their replacements are removed.
    wait_for("only the first containers run", lambda: {name: web.containers(name) for name in containers} == containers)
    assert {task["ID"] for task in web.running("web")} == tasks


def test_node_follows_its_data_path_address() -> None:
    def run_on_w1(script: str) -> None:
        hosts.host("w1").run("sh", "-ec", script)

    def wait_for_data_path(address: str) -> None:
        entries = ("bridge", "fdb", "show")
        wait_for(f"m1 sends to {address}", lambda: f"dst {address} " in m1.run(*entries).stdout.decode())
        wait_for_tasks(m1.address, 2)

    with new_hosts(managers=1, workers=1) as hosts:
        m1, w1 = hosts.hosts
        m1.run("ip", "route", "add", "198.51.100.0/24", "via", w1.address)
        run_on_w1("ip link add data type veth; ip link set data up; ip addr add 198.51.100.1/32 dev data")
        hosts.form(PLAIN_NETWORKS, hosts=[m1])
        hosts.start_daemons("w1")
        hosts.join("w1", "worker", DataPathAddr="198.51.100.1")
        hosts.serve("web", 2, PORT)
        containers = hosts.containers("w1")
        wait_for("the interface is saved", w1.path("/var/lib/pyswarm/interfaces.json").exists)

        run_on_w1("ip addr flush dev data; ip addr add 198.51.100.2/32 dev data")
        wait_for_data_path("198.51.100.2")

        hosts.stop_daemon("w1")
        run_on_w1("ip addr flush dev data; ip addr add 198.51.100.3/32 dev data")
        hosts.start_daemons("w1")
        wait_for_data_path("198.51.100.3")

        run_on_w1("ip link delete data")
        remedy = "pyswarm reconnect --data-path-addr ADDR"
        wait_for(
            "status has the remedy", lambda: remedy in " ".join(hosts.pyswarm("m1", "status", check=False).split())
        )
        hosts.pyswarm("w1", "reconnect", "--data-path-addr", "")
        wait_for_data_path(w1.address)
        assert hosts.containers("w1") == containers
