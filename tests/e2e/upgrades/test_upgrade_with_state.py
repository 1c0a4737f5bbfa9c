"""A cluster of the last release that uses all features is upgraded node by node, and its backup is restored."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.e2e.upgrades.blog_team import (
    KEEP_RELEASES,
    check_limits,
    check_rollback,
    create_team,
    deploy_two_releases,
    stored_team,
    wait_for_gateway,
)
from tests.e2e.upgrades.shop_stack import ShopStack
from tests.e2e.upgrades.stopped_stack import StoppedStack
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, new_hosts
from tests.support.lab.cluster_actions import GATEWAY, add_target, create
from tests.support.lab.installations import Command, upgrade
from tests.support.lab.shop import steady_requests
from tests.support.servers.receivers import Receiver, web_hook
from tests.support.servers.versions import unpack_last_release
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(900)]
ANAS_SETTINGS = {"XDG_CONFIG_HOME": "/srv/host/ana"}
TEST_MESSAGE = "Test of pyswarm"
PROBLEM = "Problem: service stuck"


@contextmanager
def released_cluster(source: Path) -> Iterator[Cluster]:
    """Create a cluster with the code in `source`. The last host stays outside, as a laptop and a spare server."""
    with new_hosts(managers=1, workers=2) as cluster:
        cluster.form_from(source, *LONG_HEARTBEAT, *KEEP_RELEASES, hosts=cluster.hosts[:-1])
        yield cluster


def cause_problem(cluster: Cluster) -> None:
    create(cluster, "stuck", "sleep 1d", "--no-resolve-image", "--constraint", "node.hostname==none")


def check_test_message(admin: Command, receiver: Receiver) -> None:
    before = receiver.titles.count(TEST_MESSAGE)
    admin.run("notify", "test", "ops")
    assert receiver.titles.count(TEST_MESSAGE) == before + 1


def test_state_and_backup_work_after_the_upgrade(tmp_path: Path) -> None:
    source = unpack_last_release(tmp_path / "released")
    with released_cluster(source) as cluster, web_hook(GATEWAY) as receiver:
        manager = cluster.host("m1")
        spare = cluster.host("w2")
        old_admin = Command(manager, source)
        new_admin = Command(manager)
        old_ana = Command(spare, source, ANAS_SETTINGS)
        new_ana = Command(spare, variables=ANAS_SETTINGS)

        # The released version writes the state, and the file with Ana's token.
        target = tmp_path / "nas"
        credentials = add_target(cluster, target, "_cluster", "shop_data")
        invitation = create_team(old_admin)
        old_admin.run("notify", "add", "ops", "-", stdin=receiver.url)
        wait_for_gateway(cluster, "m1")
        old_ana.run("login", stdin=invitation)
        deploy_two_releases(old_ana)
        shop = ShopStack(cluster, old_admin, tmp_path / "shop")
        stopped = StoppedStack(cluster, tmp_path / "till.yml")
        stopped.create(old_admin)
        old_admin.run("update", "--backup", "nas every=1d")
        old_admin.run("backup")
        team = stored_team(cluster, "m1")
        old_backups = shutil.copytree(target, tmp_path / "old-backups")

        with steady_requests(manager.address) as requests:
            upgrade(cluster, "m1")
            cause_problem(cluster)  # early, because its message takes half a minute
            shop.check_runs_unchanged()
            upgrade(cluster, "w1")
            shop.check_runs_unchanged()
        assert requests.bodies
        assert not requests.failures

        # The old command still works, through the HTTP API.
        wait_for_gateway(cluster, "m1")
        check_rollback(old_ana, 1)
        check_test_message(old_admin, receiver)
        stopped.check_is_stopped(old_admin)

        check_rollback(new_ana, 2)
        check_limits(new_ana)
        shop.check_same_file_restarts_no_task(new_admin)
        stopped.check_starts_and_deploys(new_admin)
        wait_for("the problem is reported", lambda: PROBLEM in receiver.titles)

        # The cluster is lost. Its target gets the earlier content, so that no backup of the new version is read.
        for name in ("m1", "w1"):
            cluster.host(name).destroy()
        shutil.rmtree(target)
        old_backups.rename(target)
        Command(spare).run("recover", "--yes", f"--credentials={credentials}", "--advertise-addr=eth0", str(target))
        shop.check_state("w2")
        shop.check_files("w2")
        assert stored_team(cluster, "w2") == team
        check_test_message(Command(spare), receiver)
        stopped.check_starts_and_deploys(Command(spare))
