"""Follows docs/guides/tunnel.md. The host w2 stands in for the provider, and `ssh -R` for cloudflared."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from core.settings.routes import ROUTER_NAME
from pyswarm.tools.dev import Host
from tests.e2e.operations.reader import reader_of
from tests.support.fixtures import spoils_fixtures
from tests.support.guides import DOMAIN, Reader
from tests.support.lab.cluster import CONFIG, Cluster, accepts, end, new_hosts
from tests.support.lab.images import build_images, load_images
from tests.support.lab.routes import compose_backend
from tests.support.servers.haproxy import certificate
from tests.support.servers.pebble import PROGRAMS
from tests.support.waiting import wait_for

pytestmark = [
    pytest.mark.lab,
    pytest.mark.nightly,
    pytest.mark.programs("haproxy", "sshd", *PROGRAMS),
    pytest.mark.timeout(1200),
]

CONNECTOR = Path(__file__).with_name("ssh-connector")
NODES = ("m1", "w1")
VISITOR, CLAIMED = str(CONFIG.subnet[1]), "203.0.113.9"
SHOP = compose_backend(
    {"host": DOMAIN, "port": 80},
    {"host": DOMAIN, "port": 80, "path": "/mine", "allow": [VISITOR]},
    {"host": DOMAIN, "port": 80, "path": "/theirs", "allow": [CLAIMED]},
)
# Like Cloudflare, the edge appends the visitor's address to the header that the visitor has sent.
EDGE = """
defaults
  mode http
  timeout connect 3s
  timeout client 1m
  timeout server 1m
  retries 0
listen visitors
  bind :443 ssl crt {certificate}
  http-request replace-header X-Forwarded-For (.*) \\1,%[src]
  http-request set-header X-Forwarded-For %[src] unless {{ req.hdr(x-forwarded-for) -m found }}
  http-request set-header X-Forwarded-Proto https
"""


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    build_images(str(CONNECTOR))
    with new_hosts(managers=1, workers=2) as hosts:
        load_images(hosts, dict.fromkeys(NODES, (str(CONNECTOR),)))
        hosts.form(hosts=[hosts.host(name) for name in NODES])
        yield hosts


@contextmanager
def run_edge(edge: Host, nodes: list[Host], folder: Path) -> Iterator[None]:
    """Terminate TLS on `edge`, and send the requests to the nodes' tunnels in turn. Let curl use it, by `folder`."""
    pem, config = folder / "edge.pem", folder / "edge.cfg"
    pem.write_bytes(certificate(DOMAIN).pem)
    ports = (8000 + int(node.address.rpartition(".")[2]) for node in nodes)
    config.write_text(EDGE.format(certificate=pem) + "".join(f"  server {port} 127.0.0.1:{port}\n" for port in ports))
    (folder / ".curlrc").write_text(f"cacert {pem}\nresolve {DOMAIN}:443:{edge.address}\n")
    with subprocess.Popen(edge.command("haproxy", "-db", "-f", str(config))) as process:
        try:
            wait_for("the edge listens", lambda: accepts(edge.address, 443))
            yield
        finally:
            end(process)


@pytest.fixture(scope="module")
def reader(hosts: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Reader]:
    """Yield a reader who has followed the guide."""
    edge, nodes = hosts.host("w2"), [hosts.host(name) for name in NODES]
    with (
        reader_of(hosts, tmp_path_factory.mktemp("tunnel"), yaml.safe_dump({"services": {"web": SHOP}})) as reader,
        reader.laptop.sshd(edge),
        run_edge(edge, nodes, reader.laptop.folder),
    ):
        key = (reader.laptop.folder / "key").read_text()
        (reader.laptop.folder / "tunnel-token").write_text(f"{edge.address}\n{key}")
        reader.replacements |= {
            "cloudflare/cloudflared:latest": CONNECTOR.name,
            " deploy\n": " deploy --resolve-image never\n",
            "stack deploy -c": "stack deploy --resolve-image never -c",
            "198.51.100.7": VISITOR,
        }
        reader.follow("tunnel", {})
        yield reader


def through_each_tunnel(reader: Reader, arguments: str) -> list[str]:
    return [reader.do(f"curl -s {arguments}") for _ in NODES]


def client_of(report: str) -> tuple[str, str]:
    """Return the visitor's address and scheme, as the application has got them."""
    headers = json.loads(report)["headers"]
    return headers["x-forwarded-for"], headers["x-forwarded-proto"]


def test_application_sees_the_visitor_and_https_without_a_redirect(reader: Reader) -> None:
    for claim in ("", f"-H 'X-Forwarded-For: {CLAIMED}'"):
        reports = through_each_tunnel(reader, f"{claim} https://{DOMAIN}")
        assert set(map(client_of, reports)) == {(VISITOR, "https")}


@pytest.mark.parametrize(("path", "status"), [("/mine", "200"), ("/theirs", "403")])
def test_allow_applies_to_the_visitor(reader: Reader, path: str, status: str) -> None:
    arguments = f"-o /dev/null -w '%{{http_code}}' -H 'X-Forwarded-For: {CLAIMED}' https://{DOMAIN}{path}"
    assert through_each_tunnel(reader, arguments) == [status, status]


def test_local_network_and_containers_are_served_but_not_trusted(hosts: Cluster, reader: Reader) -> None:
    address = hosts.host("m1").address
    report = reader.do(f"curl -s -H 'Host: {DOMAIN}' -H 'X-Forwarded-For: {CLAIMED}' http://{address}")
    assert client_of(report) == (VISITOR, "http")
    wget = f"wget -qO- --header 'Host: {DOMAIN}' --header 'X-Forwarded-For: {CLAIMED}' http://{address}"
    report = hosts.host("m1").run("docker", "run", "--rm", "busybox", "sh", "-c", wget).stdout.decode()
    assert client_of(report)[0] not in (CLAIMED, "127.0.0.1")


def test_node_without_a_router_passes_the_visitor_on(hosts: Cluster, reader: Reader) -> None:
    reader.do("pyswarm router update --replicas 1")
    wait_for("one router is left", lambda: len(hosts.running(ROUTER_NAME)) == 1)
    assert set(map(client_of, through_each_tunnel(reader, f"https://{DOMAIN}"))) == {(VISITOR, "https")}


@spoils_fixtures
def test_without_trust_all_visitors_are_loopback_and_plain_http(reader: Reader) -> None:
    reader.do("pyswarm router update --trusted-proxy none")
    wait_for(
        "the routers ignore the headers",
        lambda: set(map(client_of, through_each_tunnel(reader, f"https://{DOMAIN}"))) == {("127.0.0.1", "http")},
    )
