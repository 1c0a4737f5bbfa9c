"""One address for visitors: a load balancer, and examples/floating-address. Both ask the routers' health address."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from core.settings.routes import HEALTH_PATH, ROUTER_NAME
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import CONFIG, PYSWARM, Cluster, new_hosts
from tests.support.lab.containers import containers
from tests.support.lab.failover import partition
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.lab.routes import curl
from tests.support.lab.shop import HOST, Shop, steady_requests, web
from tests.support.servers.balancer import Balancer, run_balancer
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.programs("haproxy", "nft"), pytest.mark.timeout(1200)]

BASE = Path(__file__).with_name("keepalived-base")
NODES = ("m1", "w1", "w2")
FLOATING = str(CONFIG.subnet[200])


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    build_images(str(BASE))
    with new_hosts(managers=1, workers=2) as hosts:
        load_images(hosts, dict.fromkeys(NODES, (str(BASE),)))
        hosts.form()
        Shop(hosts, tmp_path_factory.mktemp("shop")).deploy({"web": web("1", deploy={"mode": "global"})})
        variables = (f"ADDRESS={FLOATING}", f"BASE_IMAGE={BASE.name}")
        deploy = (PYSWARM, "stack", "deploy", "--resolve-image=never", "entry")
        hosts.host("m1").run("env", "-C", str(EXAMPLES / "floating-address"), *variables, *deploy, timeout=600)
        yield hosts


@pytest.fixture
def balancer(hosts: Cluster) -> Iterator[Balancer]:
    """Yield a balancer, once all nodes work."""
    hosts.wait_ready(len(NODES))
    # A router needs to know two others before it can count as cut off.
    wait_for(
        "each node has a router", lambda: len({task["NodeID"] for task in hosts.running(ROUTER_NAME)}) == len(NODES)
    )
    for service in ("shop_web", "entry_keepalived", ROUTER_NAME):
        containers(hosts, service, len(NODES))  # after a reboot, the managers first list the lost tasks as running
        hosts.wait_running(service, len(NODES))
    with run_balancer([host.address for host in hosts.hosts]) as balancer:
        wait_for("all nodes are healthy", lambda: len(balancer.healthy()) == len(NODES))
        wait_for("one node has the address", lambda: len(holders(hosts)) == 1)
        yield balancer


def holders(hosts: Cluster) -> list[str]:
    running = (host for host in hosts.hosts if host.pid is not None)
    return [host.name for host in running if host.run("ip", "address", "show", "to", FLOATING).stdout]


def set_availability(hosts: Cluster, node: str, availability: str) -> None:
    hosts.pyswarm("m1", "node", "update", "--availability", availability, node)


def worker_with_address(hosts: Cluster) -> str:
    """Return the worker that has the floating address. Take it from the manager if necessary."""
    if holders(hosts) == ["m1"]:
        hosts.pyswarm("m1", "service", "update", "--constraint-add", "node.role==worker", "entry_keepalived")
        hosts.pyswarm("m1", "service", "update", "--constraint-rm", "node.role==worker", "entry_keepalived")
    (node,) = holders(hosts)
    assert node != "m1"
    return node


def check_avoided(hosts: Cluster, balancer: Balancer, node: str) -> None:
    """Wait until neither address leads to the node, and both serve."""
    wait_for(f"the balancer avoids only {node}", lambda: balancer.unhealthy() == {hosts.host(node).address})
    others = [[other] for other in NODES if other != node]
    wait_for("one other node has the address", lambda: holders(hosts) in others)
    for target in (("127.0.0.1", balancer.port), (FLOATING, 443)):
        with steady_requests(*target) as requests:
            requests.wait_for("1")


def test_drained_node_is_avoided_but_serves_and_its_reboot_fails_no_request(hosts: Cluster, balancer: Balancer) -> None:
    node = worker_with_address(hosts)
    host = hosts.host(node)
    with steady_requests("127.0.0.1", balancer.port) as requests:
        set_availability(hosts, node, "drain")
        check_avoided(hosts, balancer, node)
        wait_for(f"{node} is empty", lambda: not hosts.containers(node))
        hosts.stop_daemon(node)
        assert curl(host, f"http://{HOST}{HEALTH_PATH}").status == 503
        assert curl(host, f"http://{HOST}/").status == 308
        assert curl(host, f"https://{HOST}/").status == 200
        host.poweroff()
        hosts.dev("poweron", node)
        hosts.wait_ready(len(NODES))
        requests.wait_for("1")
        assert balancer.unhealthy() == {host.address}
        set_availability(hosts, node, "active")
        wait_for(f"{node} is healthy", lambda: host.address in balancer.healthy())
        requests.wait_for("1")
    assert requests.failures == []


@pytest.mark.parametrize("direction", ["both", "in"])
def test_node_that_is_cut_off_is_avoided(hosts: Cluster, balancer: Balancer, direction: str) -> None:
    node = worker_with_address(hosts)
    with partition(hosts, node, direction):
        check_avoided(hosts, balancer, node)
        assert curl(hosts.host(node), f"http://{HOST}{HEALTH_PATH}").status == 503


def test_lost_node_is_avoided(hosts: Cluster, balancer: Balancer) -> None:
    node = worker_with_address(hosts)
    hosts.host(node).poweroff()
    check_avoided(hosts, balancer, node)
    hosts.dev("poweron", node)


@spoils_fixtures
def test_workers_stay_healthy_without_a_manager_and_without_their_daemons(hosts: Cluster, balancer: Balancer) -> None:
    holder = worker_with_address(hosts)
    hosts.host("m1").poweroff()
    for worker in ("w1", "w2"):
        hosts.stop_daemon(worker)
    check_avoided(hosts, balancer, "m1")
    for _ in range(30):  # several times as long as a router or keepalived needs to give up
        time.sleep(1)
        assert balancer.unhealthy() == {hosts.host("m1").address}
        assert holders(hosts) == [holder]
