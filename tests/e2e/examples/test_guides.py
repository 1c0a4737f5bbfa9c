"""Follows docs/guides on a laptop with four hosts, and compares the output of the commands with the pages.

The guides continue one another. The hosts have pyswarm already, pebble stands in for Let's Encrypt, a folder for the
S3 bucket, and wireguard-go for the kernel's WireGuard.
 tests/api/stacks/test_pipelines.py runs the pipelines, and
tests/e2e/places/test_guide.py the guide for several places.
"""

import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from pyswarm.tools.dev import Host
from tests.support.guides import DOMAIN, Events, Reader
from tests.support.lab.cluster import CONFIG, Cluster, new_hosts
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.manual import DOCS
from tests.support.servers.pebble import Pebble, run_pebble
from tests.support.servers.receivers import Receiver, web_hook
from tests.support.system.ssh import Laptop

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(1800)]

GUIDES = (
    *("first-application", "deploy", "settings", "ci-over-ssh", "scheduled-jobs", "firewalls-and-cdns", "monitoring"),
    *("front-end-and-api", "unattended", "servers", "recovery", "checklist", "teams", "troubleshooting"),
)
FAILOVER = ("failover", "failover-repairs")
"""These continue the first guide, and replace the database that the others need."""
TESTED_ELSEWHERE = (
    "ci",
    "several-places",
    "uploads",
    "logs",
    "patched-images",
    "tunnel",
    "sign-on",
    "wildcard",
    "programs",
)
REPAIRED = ("m1", "m2", "w1")
PATRONI = str(Path(__file__).parents[1] / "failover" / "patroni-base")
# pyswarm does not read the rules of this hook, just as it cannot read those of a provider.
CLOSED_PORT = "table ip provider { chain closed { type filter hook prerouting priority -400; udp dport 7948 drop; }; }"
FAULTS = """
services:
  worker: {image: busybox, command: [sh, -c, "echo QUEUE_URL is not set; exit 3"]}
  search: {image: busybox, mem_reservation: 900G}
  admin: {image: busybox, command: httpd -f -p 8000, x-routes: [admin.test:80]}
"""


class LabReader(Reader):
    """Follows the guides on the lab's hosts, and causes the faults that they describe."""

    def __init__(self, cluster: Cluster, laptop: Laptop, pebble: Pebble, hook: Receiver, stack: ExitStack) -> None:
        super().__init__(laptop, pebble, [host.address for host in cluster.hosts])
        self._cluster = cluster
        self._laptop = laptop
        self._hook = hook
        self._stack = stack
        (laptop.folder / "backups").mkdir()
        self.replacements |= {
            "s3:https://s3.example.com": str(laptop.folder),
            "gateway enable": "gateway enable --no-terminal",
            "deploy@": "root@",
            "../pyswarm/examples": str(EXAMPLES),
            "2027-03-14T023000Z": "$(pyswarm stack run db-dump-1 ls /dumps | grep 'Z$' | tail -n 1)",
            "jsons://hooks.example.com/cluster": hook.url,
            "https://ping.example.com/cluster": hook.heartbeat_url,
        }

    def start_sshd(self, host: Host) -> None:
        server = self._stack.enter_context(self._laptop.sshd(host))
        self._laptop.trust(host.address, host.address, (server.folder / "key.pub").read_text())

    def events(self) -> dict[str, Events]:
        """Return what happens before a section: the reader changes the code, or something breaks.

        An event may also check a claim, or stand in for a schedule. A step that a reader needs belongs in the guide.
        """
        version = (self.shop / "version").write_text
        return {
            "deploy": {
                "Deploy a change": partial(version, "2"),
                "When a release fails": partial(version, "3"),
                "Go back": partial(version, "4"),
            },
            "ci-over-ssh": {"Give the pipeline access": partial(version, "5")},
            "firewalls-and-cdns": {
                "Open the ports": partial(self._run_nft, CLOSED_PORT),
                "Check them": partial(self._run_nft, "delete table ip provider"),
            },
            "recovery": {
                "Undo a mistake in the data": partial(self.do, "pyswarm exec shop_web ./sql 'delete from orders'"),
                "The database's server is lost": self._lose_database,
            },
            "troubleshooting": {"A service keeps restarting": self._deploy_faults},
            "failover": {
                "3. Move the rows to three servers": self._prepare_move,
                "4. Start the application": self._try_old_database,
                "7. Watch": self._cluster.host("m3").cut_power,
            },
            "failover-repairs": {
                "Undo a mistake in the data": self._lose_each_server_and_then_rows,
                "After the loss of all servers": self._reinstall_servers,
            },
        }

    def _run_nft(self, command: str) -> None:
        self._cluster.host("w1").run("nft", command)

    def _prepare_move(self) -> None:
        """Add a row that no migration creates, and provide the base image of the example."""
        self.sql("insert into orders values (3)")
        build_images(PATRONI)
        load_images(self._cluster, {host.name: [PATRONI] for host in self._cluster.hosts})
        for host in self._cluster.hosts:
            host.run("docker", "tag", "patroni-base", "debian:13-slim")

    def _try_old_database(self) -> None:
        self.do("pyswarm start web")
        self.repeat(f"curl -s https://{DOMAIN} | grep '3 orders'")
        self.do("pyswarm stop web")

    def _lose_each_server_and_then_rows(self) -> None:
        """Show that the repaired database survives each power cut, and that no member can be restored alone."""
        self.sql("create table cuts (host text primary key)")
        for count, name in enumerate(REPAIRED, 1):
            self.sql(f"insert into cuts values ($${name}$$)")
            self._cluster.host(name).cut_power()
            self.repeat(
                f"timeout 30 pyswarm exec shop_db psql -c 'update cuts set host = host' | grep 'UPDATE {count}'"
            )
            self.repeat("(pyswarm status || true) | grep 'shop_db-postgres stay down: the quorum of 2 is lost'")
            self._cluster.dev("poweron", name)
            self.start_sshd(self._cluster.host(name))
            for service in ("shop_db-etcd", "shop_db-postgres"):
                self.repeat(f"pyswarm service explain {service} | grep '3 of 3, and'")
        self.do("pyswarm stack run db-dump-1 db-dump && pyswarm volume backup shop_db-dumps-1")
        assert b"service scale shop_db-postgres=0" in self.run("pyswarm volume restore shop_db-dumps-1").stdout
        self.sql("delete from orders; create table later (host text references cuts)")

    def _reinstall_servers(self) -> None:
        """Check the restore and the precautions. Then delete all data of the servers."""
        self.sql("create table later ()")
        self.do(f"echo '{self._hook.url}' | pyswarm notify add team -")
        self.do(f"echo '{self._hook.heartbeat_url}' | pyswarm notify add --heartbeat watch -")
        self.repeat("pyswarm status | grep 'own backup is'")
        (warning,) = re.findall("WARNING.*", self.run("pyswarm status").stdout.decode())
        assert "own backup is on" in warning  # because a folder stands in for S3
        for name in REPAIRED:
            self._cluster.pyswarm(name, "leave", "--force")
        for name in REPAIRED:
            self._cluster.host(name).run("sh", "-c", "docker volume rm $(docker volume ls -q)")

    def _deploy_faults(self) -> None:
        self.do(f"echo '{FAULTS}' | pyswarm stack deploy -d -c - shop")

    def _lose_database(self) -> None:
        self.do("pyswarm volume ls --filter node=m3 -q | grep . || pyswarm volume move --to m3 shop_data")
        self._cluster.host("m3").poweroff()


@pytest.fixture
def reader(tmp_path: Path, guides: tuple[str, ...]) -> Iterator[LabReader]:
    build_images("postgres")
    laptop = Laptop(tmp_path)
    disk_size = 8 << 30 if FAILOVER[0] in guides else 0
    workers = 0 if guides == GUIDES[:1] else 1
    with new_hosts(3, workers, disk_size=disk_size) as cluster, ExitStack() as stack:
        load_images(cluster, {host.name: ["postgres"] for host in cluster.hosts})
        cluster.start_daemons(*(host.name for host in cluster.hosts))
        for host in cluster.hosts:
            host.run("docker", "tag", "postgres", "postgres:17")
        pebble = stack.enter_context(run_pebble(str(CONFIG.subnet[1])))
        reader = LabReader(cluster, laptop, pebble, stack.enter_context(web_hook(pebble.address)), stack)
        for host in cluster.hosts:
            reader.start_sshd(host)
        yield reader


@pytest.mark.parametrize(
    "guides",
    [
        pytest.param(GUIDES[:1], id="first"),
        pytest.param((GUIDES[0], "teams"), id="teams", marks=pytest.mark.nightly),
        pytest.param((GUIDES[0], *FAILOVER), id="failover", marks=[pytest.mark.nightly, pytest.mark.timeout(3600)]),
        pytest.param(GUIDES, id="all", marks=pytest.mark.nightly),
    ],
)
def test_guides_work_as_written(reader: LabReader, guides: tuple[str, ...]) -> None:
    assert sorted((*GUIDES, *FAILOVER, *TESTED_ELSEWHERE)) == sorted(page.stem for page in (DOCS / "guides").iterdir())
    for guide in guides:
        reader.follow(guide, reader.events().get(guide, {}))


@pytest.mark.nightly
@pytest.mark.parametrize("guides", [("../../README",)])
def test_readme_works_as_written(reader: LabReader, guides: tuple[str, ...]) -> None:
    shutil.copytree(EXAMPLES / "hello", reader.shop, dirs_exist_ok=True)
    (reader.shop / ".env").write_text("POSTGRES_PASSWORD=example\n")
    reader.follow(*guides, {})
