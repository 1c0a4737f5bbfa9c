"""A member of examples/failover that does not stream is reported, and keeps running."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.databases import TIMEOUT
from tests.support.lab.failover import MARKS, NODES, OUTSIDE, Site, hosts, site, suspended
from tests.support.lab.patroni import POSTGRES
from tests.support.servers.receivers import Receiver, web_hook
from tests.support.waiting import wait_for

pytestmark = MARKS

__all__ = ["hosts", "site"]
_LONG_REWIND = 180
_REWIND = "FROM pg_stat_activity WHERE usename = 'rewinder' AND query LIKE '%pg_read_binary_file%'"


@pytest.fixture
def hook(site: Site) -> Iterator[Receiver]:
    with web_hook(OUTSIDE) as receiver:
        site.shell(f"pyswarm notify add ops {receiver.url}")
        yield receiver
        site.shell("pyswarm notify rm ops")


def stop_streaming(site: Site, condition: str) -> None:
    """Disconnect the replicas that meet the condition, and let none connect."""
    site.members.query("ALTER ROLE replicator NOLOGIN")
    site.members.query(f"SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_replication WHERE {condition}")


def resume_streaming(site: Site) -> None:
    site.members.query("SET synchronous_commit = local; ALTER ROLE replicator LOGIN")
    site.wait_until_whole()


def test_replica_that_stops_streaming_causes_a_message_and_an_all_clear(site: Site, hook: Receiver) -> None:
    def messages() -> list:
        return [message for message in hook.messages if POSTGRES in message.title]

    node = site.wait_until_whole()["sync"]
    with site.visited("the synchronous replica stops streaming"):
        assert messages() == []
        began = time.monotonic()
        stop_streaming(site, "sync_state = 'sync'")
        (problem,) = wait_for("a message", messages, timeout=300)
        print(f"== after {time.monotonic() - began:.0f} s: {problem}")
        resume_streaming(site)
    assert node in problem.body
    assert "healthy members: 2 of 3" in problem.body
    (all_clear,) = wait_for("a second message", lambda: messages()[1:], timeout=300)
    assert all_clear.title.startswith("Resolved")
    site.check_uploads()


def test_commits_wait_while_no_replica_streams(site: Site) -> None:
    site.wait_until_whole()
    before = [site.members.containers(node) for node in NODES]
    with site.visited("no replica streams") as writes:
        stop_streaming(site, "true")
        stopped = time.time()
        site.wait_for_healthy(1, (POSTGRES,))
        assert site.members.query("SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
        assert [write for write in writes.acknowledged if write.began > stopped] == []
        resume_streaming(site)
    assert [site.members.containers(node) for node in NODES] == before
    site.check_uploads()


@contextmanager
def suspended_rewind(hosts: Cluster, site: Site, exit_code: int) -> Iterator[None]:
    """Suspend a former primary's rewind during the block. The member must then rejoin, in the same container."""
    members = site.members
    members.query("DROP TABLE IF EXISTS filling")
    members.fill(100)  # so that the rewind lasts long enough to be found
    old = hosts.host(site.wait_until_whole()["primary"])
    with site.visited("power cut of a primary with a commit of its own"):
        old.cut()
        members.ask(old.name, "SET synchronous_commit = local; CREATE TABLE diverged ()")
        old.cut_power()
    new = members.primary()
    with site.visited(f"rewind with the exit code {exit_code}"):
        old.boot()
        # An earlier suspension would exceed PostgreSQL's timeout for a login.
        wait_for("the rewind copies files", lambda: members.ask(new, f"SELECT pid {_REWIND}"), TIMEOUT)
        with suspended(old, "pg_rewind -D"):
            (container,) = members.containers(old.name)
            yield
        site.wait_until_whole()
    assert members.containers(old.name) == [container]
    assert f"pg_rewind exit code={exit_code}" in old.run("docker", "logs", container).stderr.decode()
    assert members.ask(old.name, "SELECT to_regclass('diverged')") == ""
    site.check_uploads()


def test_long_rewind_is_not_interrupted(hosts: Cluster, site: Site) -> None:
    with suspended_rewind(hosts, site, exit_code=0):
        time.sleep(_LONG_REWIND)
        site.wait_for_healthy(2, (POSTGRES,))


def test_member_copies_the_primary_after_a_failed_rewind(hosts: Cluster, site: Site) -> None:
    with suspended_rewind(hosts, site, exit_code=1):
        site.members.query(f"SELECT pg_terminate_backend(pid, 5000) {_REWIND}")
