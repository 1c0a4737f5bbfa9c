"""examples/failover-app on three managers. Its load balancer, its S3 server and its visitors are outside of them."""

import os
import secrets
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET, HOST_VARIABLE
from pyswarm.tools.dev import Host, LabError
from pyswarm.tools.dev.network import Direction
from tests.support.commands.pyswarm_here import pyswarm
from tests.support.lab.cluster import CONFIG, PYSWARM, Cluster, new_hosts
from tests.support.lab.databases import TIMEOUT
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.lab.moves import catch
from tests.support.lab.patroni import ETCD, POSTGRES, Members, Server
from tests.support.lab.route_load import unverified_tls
from tests.support.lab.shop import HOST
from tests.support.lab.writes import WRITE_TIMEOUT, Writes, steady_writes
from tests.support.servers.balancer import Balancer, run_balancer
from tests.support.servers.s3 import AWS_CREDENTIALS, Bucket, run_s3
from tests.support.waiting import wait_for

NODES = ("m1", "m2", "m3")
OUTSIDE = str(CONFIG.subnet[1])
"""The address at which the nodes reach the test's servers."""
BASES = [str(EXAMPLES.parent / "tests/e2e/failover" / name) for name in ("patroni-base", "flask-base")]
MARKS = [
    pytest.mark.lab,
    pytest.mark.nightly,
    pytest.mark.programs("psql", "openssl", "haproxy", "nft", "micromamba"),
    pytest.mark.timeout(2400),
]


class Site:
    """The stack `shop`. `project` is a copy of the example's folder."""

    def __init__(self, servers: Mapping[str, Server], project: Path, bucket: Bucket, balancer: Balancer) -> None:
        self.members = Members(servers)
        self.project = project
        self._servers = servers
        self._bucket = bucket
        self._balancer = balancer
        self._uploads: dict[str, bytes] = {}
        """All that were ever acknowledged."""

    def shell(self, script: str, exit_code: int = 0) -> str:
        """Run a user's commands in the project's folder. Check the exit code, and return the output and errors."""
        variables = {
            "PATH": f"{Path(PYSWARM).parent}:{os.environ['PATH']}",
            "HOME": str(self.project.parent),
            HOST_VARIABLE: self._manager(),
            "DB_BASE_IMAGE": "patroni-base",
            "APP_BASE_IMAGE": "flask-base",
            "S3_URL": self._bucket.url,
        }
        command = ["sh", "-ec", f"exec 2>&1 </dev/null; {script}"]
        done = subprocess.run(command, cwd=self.project, env=variables, stdout=subprocess.PIPE, text=True)
        assert done.returncode == exit_code, f"{script}: exit code {done.returncode}\n{done.stdout}"
        return done.stdout

    def deploy(self, flags: str = "", exit_code: int = 0) -> str:
        output = self.shell(f"pyswarm stack deploy --resolve-image never {flags} shop", exit_code)
        print(output)
        return output

    def restore_files(self) -> None:
        """Give the project the files of the examples."""
        for example in ("failover", "failover-app"):
            shutil.copytree(EXAMPLES / example, self.project.parent / example, dirs_exist_ok=True)

    def change_image(self, example: str, instruction: str = "") -> None:
        """Let the next deployment build another image in the folder `example`."""
        with (self.project.parent / example / "Dockerfile").open("a") as dockerfile:
            dockerfile.write(f"ENV VERSION={secrets.token_hex(4)}\n{instruction}\n")

    def wait_for_healthy(self, count: int, services: tuple[str, ...] = (POSTGRES, ETCD)) -> None:
        """Wait until the managers count this many members of each service."""

        def is_reported() -> bool:
            results = (pyswarm(f"--host {self._manager()} service explain {service}") for service in services)
            return all(f"healthy members: {count} of 3" in result.stdout for result in results)

        wait_for(f"{count} healthy members of {services}", is_reported, TIMEOUT)

    def wait_until_whole(self) -> dict[str, str]:
        """Wait until all members work and the balancer uses all nodes. Return the node of each role."""
        self.members.roles()
        self.wait_for_healthy(3)
        wait_for("the balancer uses all nodes", lambda: len(self._balancer.healthy()) == len(NODES))
        return self.members.roles()

    def upload(self, address: str = "") -> str:
        """Upload a file through the balancer, or else to the node with `address`. Return its key."""
        content = secrets.token_bytes(2000)
        key = self._request("POST", "/uploads", content, address).decode().strip()
        self._uploads[key] = content
        return key

    @contextmanager
    def visited(self, event: str) -> Iterator[Writes]:
        """Upload during the block, and then until uploads succeed steadily. Print the longest outage."""
        began = time.strftime("%X")
        with steady_writes(self.upload) as writes:
            writes.wait_until_steady()
            try:
                yield writes
                writes.wait_until_steady()
            except AssertionError:
                self._print_members()
                raise
        print(f"== {began} {event}: {writes.summary()}", flush=True)

    def check_uploads(self) -> None:
        """Fail unless each upload that was ever acknowledged has its file, and its row on all members."""
        uploads = self._uploads.copy()
        lost = uploads.keys() - self.members.query("SELECT id FROM uploads")
        assert not lost, f"{len(lost)} of {len(uploads)} acknowledged rows are lost"

        def has_rows(node: str) -> bool:
            return uploads.keys() <= set(self.members.ask(node, "SELECT id FROM uploads").split())

        wait_for("all members have the rows", lambda: all(map(has_rows, NODES)))
        for key, content in uploads.items():
            assert (self._bucket.folder / key).read_bytes() == content, key
        key, content = uploads.popitem()
        assert self._request("GET", f"/uploads/{key}") == content

    def _print_members(self) -> None:
        """Print the history and the log of the database's members, which the daemons' logs lack."""
        for command in ("history", "logs --timestamps --since 10m"):
            result = pyswarm(f"--host {self._manager()} service {command} {POSTGRES}")
            print(result.stdout, result.stderr)

    def _request(self, method: str, path: str, body: bytes = b"", address: str = "") -> bytes:
        target = (address, 443) if address else ("127.0.0.1", self._balancer.port)
        with closing(HTTPConnection(HOST)) as connection:
            connection.sock = socket.create_connection(target, WRITE_TIMEOUT)
            connection.sock = unverified_tls().wrap_socket(connection.sock, server_hostname=HOST)
            connection.request(method, path, body)
            response = connection.getresponse()
            content = response.read()
        if response.status not in (200, 201):
            raise HTTPException(f"status {response.status}: {content[:60]!r}")
        return content

    def _manager(self) -> str:
        for server in self._servers.values():
            with suppress(LabError):  # it is off
                return f"unix://{server.path(DEFAULT_SOCKET)}"
        raise AssertionError("all nodes are off")


@contextmanager
def partition(hosts: Cluster, node: str, direction: Direction) -> Iterator[None]:
    """Drop the packets between the node and its peers. Visitors, the balancer and S3 still reach all nodes."""
    own = hosts.host(node)
    peers = [host for host in hosts.hosts if host.name != node]
    incoming = [(own, peers)]
    outgoing = [(peer, [own]) for peer in peers]  # the receiver drops them, or the sender would get an error
    filters = {"in": incoming, "out": outgoing, "both": incoming + outgoing}[direction]
    for receiver, senders in filters:
        rules = "".join(f"ip saddr {sender.address} drop; " for sender in senders)
        chain = f"chain peers {{ type filter hook ingress device eth0 priority -500; {rules}}}"
        receiver.run("nft", f"table netdev partition {{ {chain}; }}")
    try:
        yield
    finally:
        for receiver, _ in filters:
            receiver.run("nft", "delete table netdev partition")


@contextmanager
def suspended(host: Host, command: str) -> Iterator[None]:
    """Wait for a process on the host with `command` in its command line, and suspend it during the block."""

    def find() -> str:
        for file in host.path("/proc").glob("[0-9]*"):
            with suppress(OSError):  # the process has ended
                if command in (file / "cmdline").read_text().replace("\0", " "):
                    return file.name
        return ""

    catch(f"{command} runs", find)
    pid = find()
    host.run("kill", "-STOP", pid)
    try:
        yield
    finally:
        host.run("kill", "-CONT", pid)


@contextmanager
def three_hosts(on_disk: bool = False, spares: int = 0) -> Iterator[Cluster]:
    """Create hosts that have the base images and can lose power. They are no cluster yet. Spares are w1, w2, ..."""
    build_images(*BASES)
    with new_hosts(managers=3, workers=spares, on_disk=on_disk, disk_size=16 << 30) as hosts:
        load_images(hosts, dict.fromkeys(NODES, BASES))
        yield hosts


@contextmanager
def deployed_site(servers: Mapping[str, Server], addresses: list[str]) -> Iterator[Site]:
    """Deploy the example as the stack of a team, in a cluster whose nodes have the base images."""
    with TemporaryDirectory() as folder, run_s3(OUTSIDE, "uploads") as bucket, run_balancer(addresses) as balancer:
        site = Site(servers, Path(folder, "failover-app"), bucket, balancer)
        site.restore_files()
        site.shell(f"pyswarm team create shop --domains {HOST}")
        site.shell("../failover/create-secrets shop")
        site.shell(f"echo '{AWS_CREDENTIALS}' | pyswarm secret create shop_s3-keys -")
        site.deploy()
        site.wait_until_whole()
        yield site


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    with three_hosts() as found:
        yield found


@pytest.fixture(scope="module")
def site(hosts: Cluster) -> Iterator[Site]:
    servers = {node: hosts.host(node) for node in NODES}
    hosts.form(hosts=list(servers.values()))
    with deployed_site(servers, [host.address for host in servers.values()]) as found:
        yield found
