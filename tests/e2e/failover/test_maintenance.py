"""Planned work on examples/failover-app keeps two healthy members, or is refused."""

import time
from collections.abc import Iterator

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.failover import MARKS, NODES, Site, site, three_hosts
from tests.support.lab.patroni import ETCD, POSTGRES
from tests.support.waiting import wait_for

pytestmark = MARKS

__all__ = ["site"]


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    with three_hosts(spares=1) as found:
        yield found


def containers(site: Site, *services: str) -> set[str]:
    return {found for node in NODES for service in services for found in site.members.containers(node, service)}


def test_update_and_rollback_replace_all_members_and_keep_two_healthy(site: Site) -> None:
    site.change_image("failover")
    for command in ("deploy --resolve-image never", "rollback"):
        before = containers(site, POSTGRES, ETCD)
        with site.visited(f"stack {command}"), site.members.keeping_two_healthy():
            print(site.shell(f"pyswarm stack {command} shop"))
            site.wait_until_whole()
        assert before.isdisjoint(containers(site, POSTGRES, ETCD))
        site.check_uploads()
    site.restore_files()


def test_primary_reaches_replicas_that_have_new_addresses(hosts: Cluster, site: Site) -> None:
    members = site.members

    def run(node: str, *command: str) -> str:
        return hosts.host(node).run("docker", "exec", *members.containers(node), *command).stdout.decode()

    def switch_over() -> None:
        members.roles()
        time.sleep(6)  # Patroni stores the roles in its next cycles
        roles = members.roles()
        candidate = f"--candidate={members.name(roles['sync'])}"
        assert "Successfully" in run(roles["primary"], "patronictl", "switchover", "--force", candidate)

    def restart(node: str) -> None:
        old = members.containers(node)
        run(node, "sh", "-c", "kill 1")
        wait_for("the member has stopped", lambda: members.containers(node) != old)

    switch_over()  # the new primary looks up the others' addresses
    for node in set(NODES) - {members.roles()["primary"]}:
        restart(node)
    switch_over()


class TestWithOneNodeOff:
    @pytest.fixture(scope="class", autouse=True)
    @staticmethod
    def without_m3(hosts: Cluster, site: Site) -> Iterator[None]:
        site.wait_until_whole()
        with site.visited("power cut of m3"):
            hosts.host("m3").cut_power()
        site.wait_for_healthy(2)
        yield
        hosts.host("m3").boot()
        site.wait_until_whole()
        site.check_uploads()

    @pytest.fixture(autouse=True)
    def members_stay(self, site: Site, request: pytest.FixtureRequest) -> Iterator[None]:
        before = containers(site, POSTGRES, ETCD)
        with site.visited(request.node.name):
            yield
        site.restore_files()
        assert containers(site, POSTGRES, ETCD) == before

    def test_drain_is_refused(self, hosts: Cluster, site: Site) -> None:
        output = site.shell("pyswarm node update --availability drain m2", exit_code=1)
        assert f"{POSTGRES} has a quorum of 2" in output
        assert hosts.nodes()["m2"]["Spec"]["Availability"] == "active"

    def test_move_to_a_spare_node_is_refused(self, hosts: Cluster, site: Site) -> None:
        hosts.join("w1", "worker")
        hosts.wait_ready(3)
        try:
            output = site.shell(f"pyswarm volume move --to w1 shop_{site.members.name('m2')}", exit_code=1)
        finally:
            site.shell("pyswarm node update --availability drain w1")  # it lacks the base images for a build
        assert f"{POSTGRES} has a quorum of 2" in output

    def test_deployment_of_web_succeeds_with_a_warning(self, site: Site) -> None:
        before = containers(site, "shop_web")
        site.change_image("failover-app")
        assert "is missing; healthy members: 2 of 3" in site.deploy()
        assert before.isdisjoint(containers(site, "shop_web"))

    def test_revert_of_a_crashing_web_ends(self, site: Site) -> None:
        site.change_image("failover-app", 'CMD ["false"]')
        assert "was reverted" in site.deploy(exit_code=1)

    def test_revert_of_a_change_of_the_members_ends(self, site: Site) -> None:
        site.change_image("failover")
        output = site.deploy("--timeout 60s", exit_code=1)
        assert "the update cannot restart these" in output
        assert "was reverted" in output
