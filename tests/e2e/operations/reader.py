"""A reader of the guides whose cluster exists already, and whose shop needs only busybox."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.guides import Reader
from tests.support.lab.cluster import CONFIG, Cluster
from tests.support.servers.pebble import run_pebble
from tests.support.system.ssh import Laptop


@contextmanager
def reader_of(cluster: Cluster, folder: Path, compose_file: str) -> Iterator[Reader]:
    """Yield a reader who reaches m1 over SSH, in a project with this compose file."""
    laptop = Laptop(folder)
    with run_pebble(str(CONFIG.subnet[1])) as pebble, laptop.sshd(cluster.host("m1")) as server:
        laptop.environment["PYSWARM_HOST"] = server.url
        reader = Reader(laptop, pebble, [host.address for host in cluster.hosts], timeout=300)
        (reader.shop / "compose.yml").write_text(compose_file)
        yield reader
