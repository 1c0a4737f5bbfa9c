"""The router beside a user's own proxy, which publishes port 443."""

import json
from pathlib import Path

import pytest

from core.settings.routes import ROUTER_NAME
from tests.support.lab.cluster import Cluster, new_hosts, port_in_use
from tests.support.lab.routes import backend_flags, compose_backend, create_backend, curl, wait_for_status
from tests.support.servers.haproxy import certificate
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

ROUTE = "--route=host=shop.test,port=80"
FRONT = """
defaults
  mode http
  timeout connect 5s
  timeout client 30s
  timeout server 30s
listen front
  bind :443 ssl crt /run/secrets/front.pem
  http-request set-header X-Forwarded-For %[src]
  http-request set-header X-Forwarded-Proto https
  server router {address}:8080
"""


def create_front(cluster: Cluster) -> None:
    """Run this machine's HAProxy as an ordinary service on m1, which forwards to port 8080 of w1."""
    config = FRONT.format(address=cluster.host("w1").address)
    cluster.pyswarm("m1", "secret", "create", "front.pem", "-", input=certificate("shop.test").pem)
    cluster.pyswarm("m1", "config", "create", "front.cfg", "-", input=config.encode())
    mounts = [f"--mount=type=bind,src={path},dst={path},readonly" for path in ("/usr", "/lib", "/lib64")]
    flags = ["--name=front", "--publish=443:443", "--secret=front.pem", "--config=front.cfg", "--no-resolve-image"]
    command = ("busybox", "/usr/sbin/haproxy", "-f", "/front.cfg")
    cluster.pyswarm("m1", "service", "create", "-d", *flags, "--constraint=node.role==manager", *mounts, *command)
    cluster.wait_running("front", 1)


def names(cluster: Cluster) -> list[str]:
    api = cluster.api("m1")
    return sorted(
        item.get("Name") or item["Spec"]["Name"] for kind in ("services", "networks") for item in api.get(f"/{kind}")
    )


def test_route_is_refused_beside_a_proxy_and_then_works_behind_it(tmp_path: Path) -> None:
    with new_hosts(1, 1) as cluster:
        cluster.form()
        create_front(cluster)
        before, file = names(cluster), tmp_path / "compose.yml"
        file.write_text(json.dumps({"services": {"web": compose_backend({"host": "shop.test", "port": 80})}}))
        for command in (
            ("service", "create", "--name=web", ROUTE, *backend_flags()),
            ("stack", "deploy", "-c", str(file), "shop"),
        ):
            refused = cluster.pyswarm("m1", *command, check=False)
            assert "service front publishes 443" in refused
            assert "pyswarm router update --https-port" in refused
            assert names(cluster) == before

        m1, w1 = cluster.host("m1"), cluster.host("w1")
        cluster.pyswarm("m1", "router", "update", "--http-port=8080", "--no-tls")
        create_backend(cluster, "web", ROUTE)
        headers = wait_for_status(m1, "https://shop.test/").json["headers"]
        assert (headers["x-forwarded-for"], headers["x-forwarded-proto"]) == (m1.address, "http")

        cluster.pyswarm("m1", "router", "update", f"--trusted-proxy={m1.address}")
        client = curl(w1, "http://shop.test:8080/", "-H", "X-Forwarded-For: 192.0.2.9").json["headers"]
        assert client["x-forwarded-for"] not in ("192.0.2.9", m1.address)
        wanted = {"x-forwarded-for": client["x-forwarded-for"], "x-forwarded-proto": "https"}
        for node in (m1, w1):
            wait_for(
                "the task gets the proxy's client",
                lambda node=node: wanted.items() <= curl(node, "https://shop.test/").json["headers"].items(),
            )

        taken = cluster.pyswarm("m1", "service", "update", "--publish-add=8080:80", "front", check=False)
        assert "the router uses it for routes, such as those of service web" in taken
        assert "service front publishes 443" in cluster.pyswarm("m1", "router", "update", "--tls", check=False)


def test_program_on_a_host_with_the_routers_port_is_named() -> None:
    with new_hosts(1, 0) as cluster:
        cluster.form()
        with port_in_use(cluster.host("m1"), 443):
            output = cluster.pyswarm("m1", "service", "create", "--name=web", ROUTE, *backend_flags(), check=False)
            assert "m1: port 443 cannot be served: it is kept for python" in output
            for service in (ROUTER_NAME, "web"):
                assert "port 443 cannot be served" in cluster.pyswarm("m1", "service", "explain", service, check=False)
        assert "`pyswarm node update --take-port 443 m1`" in output
        cluster.pyswarm("m1", "node", "update", "--take-port", "443", "m1")
        wait_for_status(cluster.host("m1"), "https://shop.test/")
