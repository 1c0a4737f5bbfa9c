"""The clients, secrets and dumps of examples/failover, in a team's stack."""

import re

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.failover import MARKS, NODES, Site, hosts, site
from tests.support.waiting import wait_for

pytestmark = MARKS

__all__ = ["hosts", "site"]
_PEM = "/run/secrets/db-certificate"


def in_member(hosts: Cluster, site: Site, *command: str) -> str:
    """Run a command in a PostgreSQL container, and return its output and errors."""
    (container,) = site.members.containers("m1")
    done = hosts.host("m1").run("docker", "exec", container, *command, check=False)
    return (done.stdout + done.stderr).decode().strip()


def dump(hosts: Cluster, job: str) -> str:
    """Run the cron job now, and return the folder that it has written."""
    manager = next(host.name for host in hosts.hosts if host.pid is not None)

    def completed() -> set[str]:
        return {task["ID"] for task in hosts.tasks(job, manager) if task["Status"]["State"] == "complete"}

    before = completed()
    hosts.pyswarm(manager, "service", "update", "--force", job)
    task, *_ = wait_for(f"a run of {job} completes", lambda: completed() - before, timeout=120)
    (folder,) = re.findall(r"wrote (\S+)", hosts.pyswarm(manager, "service", "logs", task))
    return folder


def test_pg_dump_shows_the_table_of_the_migration(site: Site) -> None:
    assert "CREATE TABLE public.uploads" in site.shell("pyswarm stack run db pg_dump")


def test_text_sorts_as_in_the_public_image(site: Site) -> None:
    query = "SELECT name FROM unnest(ARRAY['Zoe', 'Émile', 'Bob', 'anna']) AS name ORDER BY name"
    assert site.members.query(query) == ["anna", "Bob", "Émile", "Zoe"]


def test_patroni_keeps_the_slot_of_a_missing_member(hosts: Cluster, site: Site) -> None:
    assert "member_slots_ttl: 365d" in in_member(hosts, site, "patronictl", "show-config")


@pytest.mark.parametrize("address", ["db-postgres-1:8008/liveness", "db-etcd-1:2379/version", "db-etcd-1:2380/version"])
def test_apis_need_the_certificate(hosts: Cluster, site: Site, address: str) -> None:
    curl = ("curl", "--http1.1", "-so", "/dev/null", "-w", "%{http_code}", "--cacert", _PEM, f"https://{address}")
    assert in_member(hosts, site, *curl, "--cert", _PEM) == "200"
    assert in_member(hosts, site, *curl) == "000"


def test_replication_needs_the_certificate_and_clients_need_the_password(hosts: Cluster, site: Site) -> None:
    psql = ("psql", "--no-password", "--host=db-postgres-1")
    assert "requires a valid client certificate" in in_member(hosts, site, *psql, "user=replicator replication=true")
    assert "password authentication failed" in in_member(hosts, site, *psql, "password=wrong")


def test_logs_and_command_lines_have_no_secret(hosts: Cluster, site: Site) -> None:
    logs = site.shell("pyswarm stack logs shop")
    commands = "\n".join(host.run("ps", "-eww", "-o", "args").stdout.decode() for host in hosts.hosts)
    assert "initialized a new cluster" in logs
    assert "/etc/patroni.yml" in commands
    assert in_member(hosts, site, "cat", "/run/secrets/db-password") not in logs + commands
    assert in_member(hosts, site, "sed", "-n", "2p", _PEM) not in logs + commands


def test_dump_restores_the_rows_on_all_members(hosts: Cluster, site: Site) -> None:
    key = site.upload()
    folder = dump(hosts, "shop_db-dump-1")
    site.members.query("TRUNCATE uploads; INSERT INTO uploads VALUES (gen_random_uuid(), 0)")
    site.shell(f"pyswarm stack run db-dump-1 db-restore {folder}")
    assert site.members.query("SELECT id FROM uploads") == [key]
    site.check_uploads()


def test_second_job_dumps_while_the_node_of_the_first_is_off(hosts: Cluster, site: Site) -> None:
    (node,) = (node for node in NODES if site.members.name(node) == "db-postgres-1")
    with site.visited(f"power cut of {node}"):
        hosts.host(node).cut_power()
    site.wait_for_healthy(2)
    dump(hosts, "shop_db-dump-2")
