"""Clusters of released versions that use all features are upgraded node by node, and their backups are restored."""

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
    through_gateway,
    wait_for_gateway,
)
from tests.e2e.upgrades.shop_stack import ShopStack
from tests.e2e.upgrades.stopped_stack import StoppedStack
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, new_hosts
from tests.support.lab.cluster_actions import GATEWAY, add_target, create
from tests.support.lab.installations import Command, upgrade
from tests.support.lab.shop import steady_requests
from tests.support.servers.receivers import Receiver, web_hook
from tests.support.servers.versions import RELEASE_0_3, RELEASE_0_4, RELEASE_0_5, RELEASE_0_6, Release, unpack
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]
PASSPHRASE = "correct horse battery staple"
ANAS_SETTINGS = {"XDG_CONFIG_HOME": "/srv/host/ana"}
TEST_MESSAGE = "Test of pyswarm"
PROBLEM = "Problem: service stuck"
ALL_CLEAR = "Resolved: service stuck"
OLDER_RELEASES = [pytest.param(release, marks=pytest.mark.nightly) for release in (RELEASE_0_4, RELEASE_0_5)]


@contextmanager
def released_cluster(source: Path, *settings: str, managers: int = 1, workers: int = 2) -> Iterator[Cluster]:
    """Create a cluster with the code in `source`. The last host stays outside, as a laptop and a spare server."""
    with new_hosts(managers, workers) as cluster:
        members = cluster.hosts[:-1]
        for host in members:
            cluster.start_daemon_from(source, host.name)
        cluster.form(*LONG_HEARTBEAT, *settings, hosts=members)
        yield cluster


def cause_problem(cluster: Cluster) -> None:
    create(cluster, "stuck", "sleep 1d", "--no-resolve-image", "--constraint", "node.hostname==none")


def check_test_message(admin: Command, receiver: Receiver) -> None:
    before = receiver.titles.count(TEST_MESSAGE)
    admin.run("notify", "test", "ops")
    assert receiver.titles.count(TEST_MESSAGE) == before + 1


@pytest.mark.parametrize("release", [*OLDER_RELEASES, RELEASE_0_6], ids=str)
def test_state_and_backup_work_after_the_upgrade(tmp_path: Path, release: Release) -> None:
    source = unpack(release, tmp_path / "released")
    with released_cluster(source, *KEEP_RELEASES) as cluster, web_hook(GATEWAY) as receiver:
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
        stopped = StoppedStack(cluster, tmp_path / "till.yml") if release.level >= RELEASE_0_6.level else None
        if stopped:
            stopped.create(old_admin)
        old_admin.run("update", "--backup", "nas every=1d")
        old_admin.run("backup")
        team = stored_team(cluster, "m1")
        old_backups = shutil.copytree(target, tmp_path / "old-backups")

        # The new client uses the old daemon.
        shop.check_same_file_restarts_no_task(new_admin)

        with steady_requests(manager.address) as requests:
            # The old client uses a new manager with an old worker.
            upgrade(cluster, "m1")
            cause_problem(cluster)  # early, because its message takes half a minute
            shop.check_runs_unchanged()
            wait_for_gateway(cluster, "m1")
            check_rollback(old_ana, 1)
            check_limits(old_ana)
            check_test_message(old_admin, receiver)
            if stopped:
                stopped.check_is_stopped(old_admin)

            upgrade(cluster, "w1")
            shop.check_runs_unchanged()
        assert requests.bodies
        assert not requests.failures

        # All have the new version.
        check_rollback(new_ana, 2)
        check_limits(new_ana)
        shop.check_same_file_restarts_no_task(new_admin)
        if stopped:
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
        if stopped:
            stopped.check_starts_and_deploys(Command(spare))


@pytest.mark.nightly
@pytest.mark.parametrize("release", [RELEASE_0_4, RELEASE_0_5, RELEASE_0_6], ids=str)
def test_state_works_while_the_managers_have_different_versions(tmp_path: Path, release: Release) -> None:
    source = unpack(release, tmp_path / "released")
    with released_cluster(source, *KEEP_RELEASES, managers=3, workers=1) as cluster, web_hook(GATEWAY) as receiver:
        old_admin = Command(cluster.host("m1"), source)
        old_client = Command(cluster.host("w1"), source)
        new_client = Command(cluster.host("w1"))
        create_team(old_admin)
        token = old_admin.run("user", "token", "ana")
        old_admin.run("notify", "add", "ops", "-", stdin=receiver.url)
        cause_problem(cluster)
        deploy_two_releases(through_gateway(old_client, token, cluster, "m1"))
        wait_for("the problem is reported", lambda: PROBLEM in receiver.titles)

        def check_manager(name: str) -> None:
            for client, number in ((old_client, 1), (new_client, 2)):
                ana = through_gateway(client, token, cluster, name)
                check_rollback(ana, number)
                check_limits(ana)
            check_test_message(Command(cluster.host(name)), receiver)

        check_manager("m1")  # all managers have the old version

        # A new follower forwards to the old leader.
        upgrade(cluster, "m2")
        assert cluster.leader() == "m1"
        check_manager("m2")

        # The old follower forwards to a new leader.
        upgrade(cluster, "m3")
        cluster.stop_daemon("m1")
        wait_for("another manager leads", lambda: cluster.leader() != "m1")
        cluster.start_daemon_from(source, "m1")
        cluster.wait_ready(3)
        cluster.pyswarm("m1", "service", "rm", "stuck")
        check_manager("m1")
        assert cluster.leader() != "m1"

        # The new leader closes the problem that the old one has reported.
        upgrade(cluster, "m1")
        check_manager("m1")
        wait_for("the all-clear is sent", lambda: ALL_CLEAR in receiver.titles)
        assert receiver.titles.count(PROBLEM) == 1


@pytest.mark.nightly
def test_state_and_backup_of_0_3_work_after_the_upgrade(tmp_path: Path) -> None:
    source = unpack(RELEASE_0_3, tmp_path / "released")
    with released_cluster(source) as cluster:
        old_admin = Command(cluster.host("m1"), source)
        new_admin = Command(cluster.host("m1"))
        add_target(cluster, tmp_path / "nas")
        shop = ShopStack(cluster, old_admin, tmp_path / "shop")
        backup = ("--passphrase-file", "-", str(tmp_path / "cluster.backup"))
        old_admin.run("backup", "--with-images", *backup, stdin=PASSPHRASE)

        for name in ("m1", "w1"):  # in between, the versions are mixed
            upgrade(cluster, name)
            shop.check_runs_unchanged()
        shop.check_same_file_restarts_no_task(new_admin)
        shop.check_volume_is_restored(new_admin)

        spare = cluster.host("w2")
        Command(spare).run("restore", "--advertise-addr", spare.address, *backup, stdin=PASSPHRASE)
        shop.check_state("w2")
