"""examples/failover-app keeps all acknowledged uploads when a node loses power, and its unsynced data."""

import os
import time
from collections.abc import Iterator

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.failover import MARKS, NODES, Site, site, three_hosts

pytestmark = MARKS

__all__ = ["site"]
_IS_LONG = bool(os.environ.get("PYSWARM_TEST_LONG"))
ROUNDS = int(os.environ.get("PYSWARM_FAILOVER_ROUNDS") or (10 if _IS_LONG else 1))
MEGABYTES = int(os.environ.get("PYSWARM_FAILOVER_MB") or (1024 if _IS_LONG else 20))
_WITHOUT_DAEMONS = 300


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    with three_hosts(on_disk=MEGABYTES > 200) as found:
        yield found


@pytest.fixture(scope="module", autouse=True)
def filling(site: Site) -> None:
    site.members.fill(MEGABYTES)
    # The first read logs each page again, so the first power cut comes far behind the last checkpoint.
    site.members.query("SELECT count(data) FROM filling")


def bring_back(hosts: Cluster, site: Site, node: str) -> None:
    with site.visited(f"return of {node}"):
        hosts.host(node).boot()
        site.wait_until_whole()
    site.check_uploads()


@pytest.mark.parametrize("number", range(ROUNDS))
def test_uploads_survive_a_power_cut_of_each_node_and_its_members_rejoin(hosts: Cluster, site: Site, number) -> None:
    remaining = set(NODES)
    for preferred in ("primary", "sync", "async"):
        roles = {role: node for role, node in site.wait_until_whole().items() if node in remaining}
        role = preferred if preferred in roles else next(iter(roles))
        node = roles[role]
        remaining.remove(node)
        site.members.query("UPDATE filling SET data = reverse(data) WHERE id <= 1000")  # work for the recovery
        with site.visited(f"power cut of {node} ({role})"):
            hosts.host(node).cut_power()
        bring_back(hosts, site, node)
    site.members.check_integrity()


def test_uploads_continue_without_daemons_also_after_a_power_cut(hosts: Cluster, site: Site) -> None:
    primary = site.wait_until_whole()["primary"]
    with site.visited("all daemons are stopped") as writes:
        for node in NODES:
            hosts.stop_daemon(node)
        time.sleep(_WITHOUT_DAEMONS / 2)
    assert writes.acknowledged == writes.ended
    with site.visited("power cut of the primary without daemons"):
        hosts.host(primary).cut_power()
        time.sleep(_WITHOUT_DAEMONS / 2)
    with site.visited("start of two daemons"):
        hosts.start_daemons(*(node for node in NODES if node != primary))
        site.wait_for_healthy(2)
    bring_back(hosts, site, primary)
    site.members.check_integrity()
