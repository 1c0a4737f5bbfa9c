"""examples/failover in a team's stack, on three hosts that lose power. Each test continues from the one before."""

import re
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.databases import PASSWORD, Database, Writer
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.programs("psql", "openssl"), pytest.mark.timeout(1500)]

_HERE = Path(__file__).parent
_BASE = _HERE / "patroni-base"
_NODES = ("m1", "m2", "m3")
_MEMBERS = ("db-postgres", "db-etcd")
_PEM = "/run/secrets/db-certificate"


class Shop(Database):
    """The stack `shop`, and a client of its database."""

    def __init__(self, hosts: Cluster, project: Path) -> None:
        super().__init__(hosts, 8432)
        self.hosts = hosts
        self.project = project
        self.password = ""

    def psql(self, *arguments: str) -> list[str]:
        *command, server = super().psql(*arguments)
        return [*command, server.replace(f"password={PASSWORD}", f"password={self.password}")]

    @property
    def manager(self) -> str:
        return next(host.name for host in self.hosts.hosts if host.pid is not None)

    def shell(self, script: str) -> str:
        """Run `script` in the project's folder on a manager, and return its standard output. It must succeed."""
        command = ("env", "-C", str(self.project), f"DB_BASE_IMAGE={_BASE.name}", "sh", "-ec", script)
        done = self.hosts.host(self.manager).run(*command, check=False, timeout=700)
        assert done.returncode == 0, (done.stdout + done.stderr).decode()
        return done.stdout.decode()

    def deploy(self) -> None:
        print(self.shell("pyswarm stack deploy --resolve-image never 2>&1"))

    def container(self, node: str, service: str = "db-postgres") -> str:
        (found,) = self.hosts.containers(node, label=[f"com.docker.swarm.service.name=shop_{service}"])
        return found

    def in_member(self, node: str, *command: str) -> str:
        """Run a command in the node's PostgreSQL container, and return its output and errors."""
        done = self.hosts.host(node).run("docker", "exec", self.container(node), *command, check=False)
        return (done.stdout + done.stderr).decode().strip()

    def ask(self, node: str, sql: str) -> str:
        return self.in_member(node, "psql", "-Atc", sql)

    def role(self, node: str) -> str:
        """Return `primary`, or for a replica `sync` or `async`."""
        if self.ask(node, "SELECT pg_is_in_recovery()") == "f":
            return "primary"
        name = self.in_member(node, "hostname")
        (state,) = self.query(f"SELECT sync_state FROM pg_stat_replication WHERE application_name = '{name}'")
        return state

    def wait_for_healthy(self, count: int, services: tuple[str, ...] = _MEMBERS) -> None:
        def is_reported() -> bool:
            commands = (("service", "explain", f"shop_{service}") for service in services)
            outputs = (self.hosts.pyswarm(self.manager, *command, check=False) for command in commands)
            return all(f"healthy members: {count} of 3" in output for output in outputs)

        wait_for(f"{count} healthy members of {services}", ignoring_errors(is_reported), timeout=240)

    def dump(self, job: str) -> str:
        """Run the cron job now, and return the folder that it has written."""

        def completed() -> set[str]:
            tasks = self.hosts.tasks(f"shop_{job}", self.manager)
            return {task["ID"] for task in tasks if task["Status"]["State"] == "complete"}

        before = completed()
        self.hosts.pyswarm(self.manager, "service", "update", "--force", f"shop_{job}")
        task, *_ = wait_for(f"a run of {job} completes", lambda: completed() - before, timeout=120)
        (folder,) = re.findall(r"wrote (\S+)", self.hosts.pyswarm(self.manager, "service", "logs", task))
        return folder

    @contextmanager
    def measuring(self, event: str) -> Iterator[Writer]:
        """Write during the block, check that no acknowledged row is lost, and print the longest outage."""
        with self.writing() as writer:
            yield writer
            writer.check()
        print(f"{event}: {writer.longest_outage():.1f} s without writes; {len(writer.acknowledged)} rows")


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    build_images(str(_BASE))
    project = shutil.copytree(_HERE / "shop", tmp_path_factory.mktemp("project") / "shop")
    shutil.copytree(EXAMPLES / "failover", project / "failover")
    with new_hosts(managers=3, workers=0, disk_size=4 << 30) as hosts:
        load_images(hosts, {node: [str(_BASE)] for node in _NODES})
        hosts.form_with_defaults()
        shop = Shop(hosts, project)
        shop.shell("pyswarm team create shop --ports 8432; failover/create-secrets shop")
        shop.deploy()
        shop.password = shop.in_member("m1", "cat", "/run/secrets/db-password")
        yield shop


def test_pg_dump_shows_the_table_of_the_migration(shop: Shop) -> None:
    assert "CREATE TABLE public.numbers" in shop.shell("pyswarm stack run db pg_dump </dev/null")


@pytest.mark.parametrize("address", ["db-postgres-1:8008/liveness", "db-etcd-1:2379/version", "db-etcd-1:2380/version"])
def test_apis_need_the_certificate(shop: Shop, address: str) -> None:
    curl = ("curl", "--http1.1", "-so", "/dev/null", "-w", "%{http_code}", "--cacert", _PEM, f"https://{address}")
    assert shop.in_member("m1", *curl, "--cert", _PEM) == "200"
    assert shop.in_member("m1", *curl) == "000"


def test_replication_needs_the_certificate_and_clients_need_the_password(shop: Shop) -> None:
    psql = ("psql", "--no-password", "--host=db-postgres-1")
    assert "requires a valid client certificate" in shop.in_member("m1", *psql, "user=replicator replication=true")
    assert "password authentication failed" in shop.in_member("m1", *psql, "password=wrong")


def test_logs_and_command_lines_have_no_secret(shop: Shop) -> None:
    logs = shop.shell("pyswarm stack logs shop 2>&1")
    commands = "\n".join(host.run("ps", "-eww", "-o", "args").stdout.decode() for host in shop.hosts.hosts)
    assert "initialized a new cluster" in logs
    assert "/etc/patroni.yml" in commands
    for secret in (shop.password, shop.in_member("m1", "sed", "-n", "2p", _PEM)):
        assert secret not in logs + commands


def test_replicas_that_do_not_stream_are_unhealthy_and_commits_wait_for_them(shop: Shop) -> None:
    shop.wait_for_healthy(3)
    before = [shop.container(node) for node in _NODES]
    with shop.writing() as writer:
        shop.query("ALTER ROLE replicator NOLOGIN")
        shop.query("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_replication")
        shop.wait_for_healthy(1, ("db-postgres",))
        acknowledged = writer.acknowledged
        time.sleep(5)
        assert writer.acknowledged == acknowledged
        assert shop.query("SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
        shop.query("SET synchronous_commit = local; ALTER ROLE replicator LOGIN")
        writer.check()
    shop.wait_for_healthy(3)
    assert [shop.container(node) for node in _NODES] == before


def lose_and_return(shop: Shop, node: str) -> None:
    lost = shop.in_member(node, "hostname")
    with shop.measuring(f"power cut of {node} ({shop.role(node)})") as writer:
        writer.wait_for_more(50)
        shop.hosts.host(node).cut_power()
    shop.wait_for_healthy(2)
    drain = ("node", "update", "--availability", "drain", shop.manager)
    assert "shop_db-postgres has a quorum of 2" in shop.hosts.pyswarm(shop.manager, *drain, check=False)
    assert shop.hosts.nodes(shop.manager)[shop.manager]["Spec"]["Availability"] == "active"
    shop.dump("db-dump-2" if lost == "db-postgres-1" else "db-dump-1")
    with shop.measuring(f"return of {node}"):
        shop.hosts.dev("poweron", node)
        streaming = "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'"
        wait_for(f"{lost} streams", lambda: lost in shop.query(streaming), timeout=240)
        shop.wait_for_healthy(3)
    rows = {str(row) for row in shop.rows()}
    wait_for(f"{node} has all rows", lambda: set(shop.ask(node, "SELECT number FROM numbers").split()) == rows)


def test_no_row_is_lost_in_a_power_cut_of_each_node(shop: Shop) -> None:
    remaining = list(_NODES)
    for preferred in ("primary", "sync", "async"):
        node = next((node for node in remaining if shop.role(node) == preferred), remaining[0])
        remaining.remove(node)
        rows = shop.rows()
        lose_and_return(shop, node)
        assert rows < shop.rows()
    shop.check_integrity()


def test_new_image_replaces_all_members_and_loses_no_row(shop: Shop) -> None:
    before = {shop.container(node, service) for node in _NODES for service in _MEMBERS}
    with (shop.project / "failover/Dockerfile").open("a") as dockerfile:
        dockerfile.write("ENV VERSION=2\n")
    with shop.measuring("update"):
        shop.deploy()
    shop.wait_for_healthy(3)
    assert before.isdisjoint(shop.container(node, service) for node in _NODES for service in _MEMBERS)


def test_dump_restores_the_rows_on_all_members(shop: Shop) -> None:
    shop.query("INSERT INTO numbers VALUES (-1)")
    rows, folder = shop.rows(), shop.dump("db-dump-1")
    shop.query("TRUNCATE numbers; INSERT INTO numbers VALUES (-2)")
    restore = f"pg_restore --clean --if-exists --single-transaction -d postgres {folder}/postgres.dump"
    shop.shell(f"pyswarm stack run db-dump-1 {restore} </dev/null")
    assert shop.rows() == rows
    count = "SELECT count(*) FROM numbers"
    wait_for("all members have the rows", lambda: {shop.ask(node, count) for node in _NODES} == {str(len(rows))})
