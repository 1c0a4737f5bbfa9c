"""A reader of a guide whose cluster of one server exists already."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.guides import Reader
from tests.support.lab.cluster import CONFIG, Cluster
from tests.support.lab.images import EXAMPLES
from tests.support.servers.pebble import Pebble
from tests.support.system.ssh import Laptop

MACHINE = str(CONFIG.subnet[1])
"""This machine's address in the lab."""


@contextmanager
def reader_of(cluster: Cluster, pebble: Pebble, folder: Path, *names: str) -> Iterator[Reader]:
    """Yield a reader whose commands reach m1 over SSH, and whose curl finds these host names there."""
    laptop, m1 = Laptop(folder), cluster.host("m1")
    with laptop.sshd(m1) as server:
        laptop.environment["PYSWARM_HOST"] = server.url
        reader = Reader(laptop, pebble, [m1.address])
        reader.replacements["../pyswarm/examples"] = str(EXAMPLES)
        with (laptop.folder / ".curlrc").open("a") as settings:
            settings.writelines(f"resolve {name}:443:{m1.address}\n" for name in names)
        yield reader
