"""What visitors get, and what users are told, while a disk or an engine hangs or a link loses large packets."""

import os
import signal
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPException
from typing import Any

import pytest

from core.settings.network_options import MTU
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR
from pyswarm.tools.dev import Host, disk
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.cluster_actions import GATEWAY, status
from tests.support.lab.shop import HOST, Shop, cgi, script, web
from tests.support.servers.receivers import Receiver, web_hook
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

PORT = 8080
_RESPONSE = 'printf "HTTP/1.0 200 OK\\r\\n\\r\\n"; echo "$VERSION $HOSTNAME"; seq 4000'
_CALL = 'printf "GET / HTTP/1.0\\r\\n\\r\\n" | nc api 80 | grep -q ^4000 || exit'


def services(version: str) -> dict[str, Any]:
    """Return a site whose page needs the disk, a name and large packets, also from a virtual IP."""
    keys = {"hostname": "{{.Node.Hostname}}", "deploy": {"replicas": 3}, "environment": {"VERSION": version}}
    entries = {"ports": [f"{PORT}:80"], "x-routes": [{"host": HOST, "port": 80, "tls": "off"}]}
    return {
        "web": script(cgi(f"date > /visit; {_CALL}; {_RESPONSE}"), **keys, **entries),
        "api": script(cgi(f"date > /visit; {_RESPONSE}"), **keys, expose=[80]),
    }


@pytest.fixture
def nodes() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=2, disk_size=4 << 30) as cluster:
        cluster.form()
        yield cluster


@pytest.fixture
def receiver(nodes: Cluster) -> Iterator[Receiver]:
    with web_hook(GATEWAY) as receiver:
        nodes.pyswarm("m1", "notify", "add", "team", "-", input=receiver.url.encode())
        yield receiver
        print(*receiver.messages, sep="\n")  # pytest shows this after a failure


@pytest.fixture
def shop(nodes: Cluster, tmp_path) -> Shop:
    shop = Shop(nodes, tmp_path)
    shop.deploy(services("1"))
    wait_for_pages(shop, "1 m1", "1 w1", "1 w2")
    return shop


def visit(host: Host, port: int) -> str:
    """Return the version and the node of a complete page, or else what has failed."""
    try:
        with closing(HTTPConnection(host.address, port, timeout=5)) as connection:
            connection.request("GET", "/", headers={"Host": HOST})
            lines = connection.getresponse().read().decode().splitlines()
    except (OSError, HTTPException) as error:
        return f"{host.name}:{port}: {error!r}"
    return lines[0] if lines[-1:] == ["4000"] else f"{host.name}:{port}: {lines[:1]}"


def visits(shop: Shop) -> Iterator[str]:
    return (visit(host, port) for _ in range(10) for host in shop.cluster.hosts for port in (80, PORT))


def wait_for_pages(shop: Shop, *pages: str) -> None:
    """Wait until the route and the port of each node give only these pages, 60 times in a row."""

    def are_served() -> bool:
        seen = set()
        for page in visits(shop):
            if page not in pages:
                print(page)  # pytest shows this after a failure
                return False
            seen.add(page)
        return seen == set(pages)

    wait_for(f"visitors get {pages}", are_served, 120)


def findings(shop: Shop, code: str) -> list[str]:
    found = status(shop.cluster)[1]["Findings"]
    return [item["Message"] for item in found if item["Code"] == code and item["Severity"] == "error"]


def wait_for_message(receiver: Receiver, text: str) -> None:
    wait_for(f"a message has {text!r}", lambda: any(text in message.body for message in receiver.messages), 120)


@contextmanager
def stopped_engine(host: Host) -> Iterator[None]:
    (pid,) = (pid for pid, command in host.processes().items() if command.split(" ")[0].endswith("dockerd"))
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextmanager
def losing_large_packets(cluster: Cluster, names: Sequence[str]) -> Iterator[None]:
    """Drop the tunnel's packets of over 1,400 bytes from and to these hosts."""
    addresses = ", ".join(cluster.host(name).address for name in names)
    rules = (f"ip {side} {{ {addresses} }} udp dport 7948 meta length gt 1400 drop;" for side in ("saddr", "daddr"))
    chain = f"type filter hook prerouting priority -400; {' '.join(rules)}"
    with ExitStack() as stack:
        for host in cluster.hosts:
            host.run("nft", f"table ip provider {{ chain small {{ {chain} }}; }}")
            stack.callback(host.run, "nft", "delete table ip provider")
        yield


def test_visitors_and_a_release_avoid_a_worker_whose_disk_hangs(shop: Shop, receiver: Receiver) -> None:
    host = shop.cluster.host("w2")
    place = host.path(str(DEFAULT_STATE_DIR)), host.disk / disk.IMAGE
    with disk.frozen(*place):
        wait_for_pages(shop, "1 m1", "1 w1")
        wait_for_message(receiver, "hangs, so tasks there cannot write")
        assert "has a disk that hangs" in shop.cluster.pyswarm("m1", "service", "explain", "shop_web", check=False)
    wait_for_pages(shop, "1 m1", "1 w1", "1 w2")
    assert not findings(shop, "impaired")

    with disk.frozen(*place):  # the release places its tasks before the node has noticed
        shop.deploy(services("2"))
        assert set(visits(shop)) == {"2 m1", "2 w1"}
    shop.cluster.check_runs_tasks("w2")
    wait_for("the old and the stuck tasks end", lambda: b"shop_" not in host.run("docker", "ps").stdout, 120)


def test_visitors_avoid_a_node_whose_engine_hangs(shop: Shop, receiver: Receiver) -> None:
    with stopped_engine(shop.cluster.host("w2")):
        wait_for("the engine is named before the node is down", lambda: findings(shop, "impaired"), 120)
        wait_for_pages(shop, "1 m1", "1 w1")
        wait_for_message(receiver, "systemctl status docker")
    shop.cluster.wait_ready(3)
    shop.deploy(services("2"))
    wait_for_pages(shop, "2 m1", "2 w1", "2 w2")


def test_only_replica_serves_while_its_engine_hangs_and_recovers(nodes: Cluster, tmp_path) -> None:
    shop = Shop(nodes, tmp_path)
    for version in ("1", "2"):
        shop.deploy({"web": web(version, deploy={"placement": {"constraints": ["node.role==worker"]}})})
    (first,) = nodes.running("shop_web")
    name = nodes.api("m1").get(f"/nodes/{first['NodeID']}")["Description"]["Hostname"]
    with shop.requests() as requests:
        with stopped_engine(nodes.host(name)):
            wait_for("a replacement runs", lambda: shop.running() - {first["ID"]}, 180)
            requests.wait_for("2")
        nodes.wait_ready(3)
        wait_for("one task is left", lambda: len(shop.running()) == 1, 120)
        for _ in range(20):
            requests.wait_for("2")
    assert requests.failures == []


def test_visitors_avoid_a_node_that_loses_large_packets(shop: Shop, receiver: Receiver) -> None:
    with losing_large_packets(shop.cluster, ["w2"]):
        wait_for_pages(shop, "1 m1", "1 w1")
        wait_for_message(receiver, "large packets (MTU 1390) are lost between w2 and m1")
        assert len(findings(shop, "mtu")) == 1
    wait_for_pages(shop, "1 m1", "1 w1", "1 w2")
    wait_for("the finding ends", lambda: not findings(shop, "mtu"))


def test_remedy_helps_if_all_links_lose_large_packets(nodes: Cluster, receiver: Receiver, tmp_path) -> None:
    shop = Shop(nodes, tmp_path)
    with losing_large_packets(nodes, ["m1", "w1", "w2"]):
        wait_for_message(receiver, "large packets are lost between all nodes")
        assert len(findings(shop, "mtu")) == 1
        nodes.pyswarm("m1", "network", "rm", "ingress", input=b"y\n")
        nodes.pyswarm("m1", "network", "create", "--ingress", "--opt", f"{MTU}=1250", "ingress")
        shop.deploy(services("1"), networks={"default": {"driver_opts": {MTU: "1250"}}})
        wait_for_pages(shop, "1 m1", "1 w1", "1 w2")
        wait_for("the all-clear comes", lambda: len(receiver.messages) == 2, 120)
        assert not findings(shop, "mtu")


def test_hung_disk_of_the_only_manager_is_named_by_commands_and_a_message() -> None:
    with new_hosts(managers=1, workers=0, disk_size=4 << 30) as cluster, web_hook(GATEWAY) as receiver:
        cluster.form()
        cluster.pyswarm("m1", "notify", "add", "team", "-", input=receiver.url.encode())
        host = cluster.host("m1")
        with disk.frozen(host.path(str(DEFAULT_STATE_DIR)), host.disk / disk.IMAGE):
            wait_for_message(receiver, "hangs, so tasks there cannot write")
            assert "ERROR: node m1: the disk of" in cluster.pyswarm("m1", "status", check=False)
            assert "A disk of this node hangs" in cluster.pyswarm("m1", "update", "--log-limit=20m", check=False)
        wait_for("the all-clear", lambda: any("Resolved" in message.title for message in receiver.messages), 120)
