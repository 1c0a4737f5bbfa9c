"""Runs PostgreSQL on the lab's hosts, and checks that it keeps every acknowledged row."""

import os
import select
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from glob import glob
from itertools import count, pairwise

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.images import build_images, load_images
from tests.support.waiting import wait_for

IMAGE = "postgres"
DATA = "/var/lib/postgresql/data"
PASSWORD = "secret"
TIMEOUT = 180.0
"""Seconds to wait for a database, which may have to be created or recovered first."""
_PROGRAM = max(glob("/usr/lib/postgresql/*/bin/psql"), default="psql")
"""Debian's /usr/bin/psql is a wrapper in Perl, which takes most of the CPU time of a query."""
PSQL = (_PROGRAM, "--no-psqlrc", "--quiet", "--tuples-only", "--no-align", "--set=ON_ERROR_STOP=1")
_ANSWER_SECONDS = 10.0
"""A writer connects again if it gets no response for this time."""
_PAGES_PER_MB = 128


@contextmanager
def postgres_cluster(managers: int, workers: int, *settings: str, on_disk: bool = False) -> Iterator[Cluster]:
    """Create a cluster whose hosts have the image. `settings` are further flags of `pyswarm init`."""
    with new_hosts(managers, workers, on_disk) as cluster:
        load_postgres(cluster)
        cluster.form(*settings)
        yield cluster


def load_postgres(cluster: Cluster) -> None:
    """Import the image on all hosts. Build it first, unless an earlier run did."""
    build_images(IMAGE)
    load_images(cluster, {host.name: (IMAGE,) for host in cluster.hosts})


def postgres_flags(
    name: str, port: int, volume: str, labels: Mapping[str, str] | None = None, for_docker: bool = False
) -> list[str]:
    """Return the flags of `service create` for a database on `volume` that other hosts reach."""
    published = f"{port}:5432" if for_docker else f"0.0.0.0:{port}:5432"  # Docker's command refuses an address
    mount = [f"source={volume}", f"target={DATA}"]
    mount += [f'"volume-label={key}={value}"' for key, value in (labels or {}).items()]
    flags = ["--name", name, "--mount", ",".join(mount), "--publish", published, "--restart-delay", "1s"]
    flags += ["--stop-signal", "SIGINT"]  # after SIGTERM, the server waits until all clients have disconnected
    flags += ["--env", f"PGDATA={DATA}"]
    return [*flags, "--env", f"POSTGRES_PASSWORD={PASSWORD}", "--no-resolve-image", "--detach"]


def create_postgres(
    cluster: Cluster, name: str, port: int, volume: str, *flags: str, labels: Mapping[str, str] | None = None
) -> Database:
    """Create the service `name`, wait until it answers, and create the table for `Database.writing`.

    `labels` are the volume's labels, and `flags` are further flags of `service create`.
    """
    cluster.pyswarm("m1", "service", "create", *postgres_flags(name, port, volume, labels), *flags, IMAGE)
    database = Database(cluster, port)
    database.create_table()
    return database


class Database:
    """A client of the database behind a published port. It tries the hosts that are on, managers first."""

    def __init__(self, cluster: Cluster, port: int) -> None:
        self._cluster = cluster
        self._port = port

    def __str__(self) -> str:
        return f"the database on port {self._port}"

    def query(self, sql: str) -> list[str]:
        """Run `sql` as soon as the database answers, and return the rows. Fails if the statement fails."""
        wait_for(f"{self} answers", self.answers, TIMEOUT)
        done = subprocess.run(self.psql("--command", sql), capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()

    def answers(self) -> bool:
        try:
            command = self.psql("--command", "SELECT 1")
            return subprocess.run(command, capture_output=True, timeout=_ANSWER_SECONDS).returncode == 0
        except subprocess.TimeoutExpired:
            return False

    def create_table(self) -> None:
        self.query("CREATE TABLE numbers (number bigint PRIMARY KEY)")

    def is_empty(self) -> bool:
        """Return whether the table is missing, as on a new volume."""
        return self.query("SELECT to_regclass('numbers') IS NULL") == ["t"]

    def rows(self) -> set[int]:
        return {int(row) for row in self.query("SELECT number FROM numbers")}

    def fill(self, megabytes: int) -> None:
        """Add the table `filling` with this much data."""
        self.query(
            "CREATE TABLE filling (id int PRIMARY KEY, data text); ALTER TABLE filling ALTER data SET STORAGE PLAIN; "
            "INSERT INTO filling SELECT id, repeat(md5(id::text), 250) "  # one row fills a page of 8 kB
            f"FROM generate_series(1, {megabytes * _PAGES_PER_MB}) AS id"
        )
        self.query("CHECKPOINT")

    def check_integrity(self) -> None:
        """Fail if a table or index is damaged. These are the checks of `pg_amcheck --heapallindexed`."""
        self.query("CREATE EXTENSION IF NOT EXISTS amcheck")
        own = "FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind"
        assert self.query(f"SELECT verify_heapam(oid) {own} = 'r'") == []
        self.query(f"SELECT bt_index_check(oid, true) {own} = 'i'")

    @contextmanager
    def writing(self, pause: float = 0.05) -> Iterator[Writer]:
        """Insert rows until the block ends, with `pause` seconds between them. The block begins after the first row."""
        writer = Writer(self, first=max(self.rows(), default=0) + 1, pause=pause)
        thread = threading.Thread(target=writer.run)
        thread.start()
        try:
            writer.wait_for_more(1)
            yield writer
        finally:
            writer.stopped.set()
            thread.join()

    def psql(self, *arguments: str) -> list[str]:
        """Return a command line of psql that prints only the rows, and ends at the first error."""
        addresses = ",".join(host.address for host in self._cluster.hosts if host.pid is not None)
        server = f"host={addresses} port={self._port} user=postgres password={PASSWORD} connect_timeout=3"
        return [*PSQL, *arguments, f"{server} sslmode=disable gssencmode=disable"]


class Writer:
    """Inserts numbered rows, one in each transaction, and connects again after each error.

    It never creates the table, so it gets no acknowledgement from a database on an empty volume.
    """

    def __init__(self, database: Database, first: int, pause: float) -> None:
        self.stopped = threading.Event()
        self._database = database
        self._numbers = count(first)
        self._pause = pause
        self._acknowledged: dict[int, float] = {}
        self._error = ""

    @property
    def acknowledged(self) -> dict[int, float]:
        """Maps the numbers of the acknowledged rows to the times (`time.time`) of their acknowledgements."""
        return self._acknowledged.copy()

    def wait_for_more(self, rows: int = 5) -> None:
        """Wait until `rows` more rows have been acknowledged."""
        wanted = len(self._acknowledged) + rows
        try:
            wait_for("more rows are acknowledged", lambda: len(self._acknowledged) >= wanted, TIMEOUT)
        except AssertionError as error:
            raise AssertionError(f"{error}; last error: {self._error}") from None

    def lost(self) -> dict[int, float]:
        """Return the part of `acknowledged` that the database does not have."""
        acknowledged = self.acknowledged
        rows = self._database.rows()
        return {number: at for number, at in acknowledged.items() if number not in rows}

    def check(self) -> None:
        """Fail unless the database accepts rows and has all acknowledged rows."""
        self.wait_for_more()
        lost = self.lost()
        assert not lost, f"{len(lost)} acknowledged rows are lost, from {min(lost)} to {max(lost)}"

    def longest_outage(self) -> float:
        """Return the longest time between two acknowledgements, in seconds."""
        return max(after - before for before, after in pairwise(self.acknowledged.values()))

    def run(self) -> None:
        """Insert rows until `stopped` is set."""
        while not self.stopped.is_set():
            self._insert_through(self._database.psql())
            self.stopped.wait(0.2)

    def _insert_through(self, command: Sequence[str]) -> None:
        """Insert rows over one connection, until it fails."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with subprocess.Popen(command, bufsize=0, **pipes) as psql:
            with suppress(BrokenPipeError):
                while self._insert(psql, next(self._numbers)) and not self.stopped.wait(self._pause):
                    pass
            psql.kill()
            self._error = psql.stderr.read().decode().strip() or "no answer"

    def _insert(self, psql: subprocess.Popen[bytes], number: int) -> bool:
        # psql prints the number only after the commit has succeeded.
        psql.stdin.write(f"INSERT INTO numbers VALUES ({number});\n\\echo {number}\n".encode())
        answered, _, _ = select.select([psql.stdout], [], [], _ANSWER_SECONDS)
        if not answered or os.read(psql.stdout.fileno(), 100).strip() != str(number).encode():
            return False
        self._acknowledged[number] = time.time()
        return True
