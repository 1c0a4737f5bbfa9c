"""One application on a real cluster, judged by what its visitors get. This is the tier `cluster` of `scripts/test`.

The cluster has the default heartbeat and release policy. Each test continues from the one before.
"""

import pytest

from core.settings.volumes import BACKUP
from tests.support.lab.cluster import new_hosts
from tests.support.lab.shop import Shop, script, steady_requests, web
from tests.support.lab.volumes import node_of, wait_for_state
from tests.support.servers.repositories import CREDENTIALS
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
SERVE = r"""
mkdir -p /www/cgi-bin
echo "$(cat '/pages/(shop)/+page.txt') $VERSION" > /www/index.html
printf '#!/bin/sh\necho\nwget -qO- http://store/orders\n' > /www/cgi-bin/orders
chmod +x /www/cgi-bin/orders
exec httpd -f -p 80 -h /www
"""
"""Responds to / with a file of the project and the version, and to ORDERS with a file of the service `store`."""
ORDERS = "/cgi-bin/orders"
ON_WORKERS = {"placement": {"constraints": ["node.role==worker"]}}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    backups = tmp_path_factory.mktemp("backups")
    with new_hosts(managers=3, workers=2) as cluster:
        cluster.form("--release-history", "5")
        cluster.pyswarm("m1", "secret", "create", "keys", "-", input=CREDENTIALS)
        cluster.pyswarm("m1", "volume", "target", "create", "offsite", str(backups), "--secret", "keys")
        yield cluster


@pytest.fixture(scope="module")
def shop(cluster, tmp_path_factory):
    shop = Shop(cluster, tmp_path_factory.mktemp("shop"))
    page = shop.folder / "pages/(shop)/+page.txt"
    page.parent.mkdir(parents=True)
    page.write_text("version")
    deploy(shop, "1")
    return shop


def deploy(shop, version, text=SERVE, exit_code=0):
    services = {
        "web": web(version, text, volumes=["./pages:/pages:ro"], deploy={"replicas": 2, **ON_WORKERS}),
        "store": script("exec httpd -f -p 80 -h /data", volumes=["data:/data"], deploy=ON_WORKERS),
    }
    volumes = {"data": {"labels": {BACKUP: "offsite keep=5"}}}
    return shop.deploy(services, "--project-paths=copy", exit_code=exit_code, volumes=volumes)


def check_serves(host, body, path="/"):
    """Wait until the route on `host` responds with `body`. After that, no request may fail."""
    with steady_requests(host.address, path=path) as requests:
        requests.wait_for(body)
    with steady_requests(host.address, path=path) as requests:
        requests.wait_for(body)
    assert (requests.failures, list(requests.bodies)) == ([], [body])


def test_route_responds_on_every_node(cluster, shop):
    for host in cluster.hosts:
        check_serves(host, "version 1")


def test_update_fails_no_request(shop):
    with shop.requests() as requests:
        requests.wait_for("version 1")
        assert "Release 2 succeeded" in deploy(shop, "2")
        requests.wait_for("version 2")
    assert requests.failures == []


def test_broken_release_is_reverted_and_fails_no_request(shop):
    tasks = shop.running()
    with shop.requests() as requests:
        output = deploy(shop, "3", "echo No module named coupons; exit 3", exit_code=1)
        requests.wait_for("version 2")
    assert "| No module named coupons" in output
    assert "Release 3 was reverted: release 2 serves" in output
    assert (requests.failures, list(requests.bodies)) == ([], ["version 2"])
    assert shop.running() == tasks


def test_lost_leader_fails_no_request_and_its_successor_accepts_changes(cluster, shop):
    tasks = shop.running()
    leader = cluster.leader()
    survivor = cluster.follower()
    with steady_requests(cluster.host("w1").address) as requests:
        cluster.host(leader).poweroff()
        wait_for_state(cluster, leader, "down", survivor)
        cluster.pyswarm(survivor, "service", "scale", "--detach", "shop_web=3")
        cluster.wait_running("shop_web", 3, survivor)
        requests.wait_for("version 2")
    assert requests.failures == []
    assert tasks < {task["ID"] for task in cluster.running("shop_web", survivor)}


@pytest.fixture(scope="module")
def lost_worker(cluster, shop):
    """Store an order, back it up, and turn off the worker that has the volume. Return the worker's node id."""
    manager = cluster.leader()
    home = node_of(cluster, "shop_store", manager)
    cluster.pyswarm(manager, "exec", "shop_store", "sh", "-c", "echo 17 apples > /data/orders")
    check_serves(cluster.host(manager), "17 apples", ORDERS)
    cluster.pyswarm(manager, "volume", "backup", "shop_data")
    node_id = cluster.nodes(manager)[home]["ID"]
    assert node_id in {task["NodeID"] for task in cluster.running("shop_web", manager)}
    cluster.host(home).poweroff()
    wait_for_state(cluster, home, "down", manager)
    return node_id


def test_tasks_of_a_lost_worker_run_on_the_other_one(cluster, lost_worker):
    manager = cluster.leader()

    def surviving_tasks():
        return [task for task in cluster.running("shop_web", manager) if task["NodeID"] != lost_worker]

    wait_for("three tasks run on the other worker", lambda: len(surviving_tasks()) == 3)
    check_serves(cluster.host(manager), "version 2")


def test_restore_brings_back_the_data_of_the_lost_worker(cluster, lost_worker):
    manager = cluster.leader()
    cluster.pyswarm(manager, "volume", "restore", "shop_data", "--node-is-off")
    check_serves(cluster.host(manager), "17 apples", ORDERS)
