"""Two nodes are near each other, and a third is far away."""

from collections.abc import Iterator

import pytest

from core.clock import MILLISECOND
from core.settings.zones import PREFER_ZONE, ZONE
from pyswarm.tools.dev import Host
from tests.support.lab.clients import container_of, servers_by_way, services
from tests.support.lab.cluster import LONG_HEARTBEAT, new_hosts
from tests.support.lab.links import far_away
from tests.support.lab.shop import Shop, steady_requests
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(900)]
_ALL = {"m1", "w1", "w2"}
_ROUND_TRIP = 40


@pytest.fixture
def shop(tmp_path) -> Iterator[Shop]:
    with new_hosts(managers=1, workers=2) as cluster, far_away("w2", _ROUND_TRIP):
        cluster.form(*LONG_HEARTBEAT)
        shop = Shop(cluster, tmp_path)
        shop.deploy(services())
        yield shop


def set_zones(shop: Shop) -> None:
    for node, zone in (("m1", "here"), ("w1", "here"), ("w2", "there")):
        shop.cluster.pyswarm("m1", "node", "update", f"--label-add={ZONE}={zone}", node)


def wait_for_servers(host: Host, chosen: set[str], named: set[str] = _ALL) -> None:
    def are_served() -> bool:
        found = dict(servers_by_way(host))
        print(found)  # pytest shows this after a failure
        return found.pop("names") == named and all(servers == chosen for servers in found.values())

    wait_for(f"the clients of {host.name} reach exactly {chosen}", are_served, 180)


def test_status_suggests_zones_and_clients_then_stay_in_theirs(shop: Shop) -> None:
    cluster = shop.cluster
    _, w1, w2 = cluster.hosts

    def far_nodes(name: str) -> dict[str, int]:
        return cluster.nodes()[name]["Description"].get("FarNodes", {})

    wait_for("the round trips are known", lambda: set(far_nodes("w2")) == {"m1", "w1"} and far_nodes("w1"), 120)
    assert set(far_nodes("w1")) == {"w2"}
    assert far_nodes("w1")["w2"] >= _ROUND_TRIP * MILLISECOND
    print(cluster.pyswarm("m1", "node", "inspect", "--pretty", "w2"))
    assert f"--label-add {ZONE}=" in cluster.pyswarm("m1", "status", check=False)
    wait_for_servers(w1, _ALL)

    with steady_requests(w1.address, 80) as requests:
        set_zones(shop)
        wait_for_servers(w1, {"m1", "w1"})
    assert not requests.failures
    wait_for_servers(w2, {"w2"})
    status = cluster.pyswarm("m1", "status", check=False)
    print(status)
    assert ("zone here: " in status, "--label-add" in status) == (True, False)

    before = container_of(w2, "web")
    cluster.pyswarm("m1", "service", "update", f"--label-add={PREFER_ZONE}=false", "shop_web")
    wait_for_servers(w2, _ALL)
    assert container_of(w2, "web") == before


def test_clients_go_to_another_zone_when_theirs_has_lost_its_tasks_without_a_leader(shop: Shop) -> None:
    m1, w1, _ = shop.cluster.hosts
    set_zones(shop)
    wait_for_servers(w1, {"m1", "w1"})
    m1.poweroff()
    wait_for_servers(w1, {"w1"}, named={"w1", "w2"})
    with steady_requests(w1.address, 80) as requests:
        w1.run("docker", "kill", container_of(w1, "web"))
        wait_for_servers(w1, {"w2"}, named={"w2"})
    assert len(requests.failures) <= 1, "only a request that was open during the kill may fail"
