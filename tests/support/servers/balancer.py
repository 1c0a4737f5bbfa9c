"""The real HAProxy as a provider's load balancer, which asks the routers' health address."""

import csv
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from core.settings.routes import HEALTH_PATH
from tests.support.lab.cluster import accepts
from tests.support.ports import free_port
from tests.support.servers.haproxy import PATH
from tests.support.waiting import wait_for

# Without retries, each connection to a node that is gone shows as a failed request.
_CONFIG = """
defaults
  timeout connect 3s
  timeout check 3s
  timeout client 1m
  timeout server 1m
  retries 0
listen statistics
  mode http
  bind 127.0.0.1:{statistics}
  stats uri /
listen nodes
  bind 127.0.0.1:{port}
  balance roundrobin
  option httpchk GET {path}
  default-server check port 80 inter 1s fall 2 rise 2 {options}
"""


@dataclass(frozen=True)
class Balancer:
    port: int
    """On 127.0.0.1. It leads to port 443 of the healthy nodes."""

    def healthy(self) -> set[str]:
        """Return the addresses that get connections, and have passed their last check."""
        return self._addresses(lambda row: row["status"] == "UP" and row["check_code"] == "200")

    def unhealthy(self) -> set[str]:
        """Return the addresses that get no connections."""
        return self._addresses(lambda row: row["status"].startswith("DOWN"))

    def _addresses(self, matches) -> set[str]:
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{self.port + 1}/;csv") as response:
            rows = csv.DictReader(response.read().decode().splitlines())
        return {row["svname"] for row in rows if row["check_status"] and matches(row)}


@contextmanager
def run_balancer(addresses: Sequence[str], options: str = "") -> Iterator[Balancer]:
    """Run a balancer for the nodes with these addresses. `options` are those of HAProxy's servers."""
    port = free_port(2)
    servers = "".join(f"  server {address} {address}:443\n" for address in addresses)
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder, "haproxy.cfg")
        config.write_text(_CONFIG.format(port=port, statistics=port + 1, path=HEALTH_PATH, options=options) + servers)
        process = subprocess.Popen(["haproxy", "-db", "-f", config], env={"PATH": PATH})
        try:
            wait_for("the balancer listens", lambda: accepts("127.0.0.1", port + 1))
            yield Balancer(port)
        finally:
            process.terminate()
            process.wait()
