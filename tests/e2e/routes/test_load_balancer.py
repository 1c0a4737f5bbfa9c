"""A front end and an API below /api, behind a load balancer that sends the PROXY protocol."""

import json
import ssl
import subprocess
from contextlib import closing
from http.client import HTTPSConnection
from ipaddress import ip_address, ip_network
from pathlib import Path
from socket import create_connection

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.routes import Response, compose_backend, curl, curl_command, curl_response, wait_for_status
from tests.support.servers.balancer import Balancer, run_balancer
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.programs("haproxy"), pytest.mark.timeout(1800)]

VISITOR, STRANGER = "127.0.0.7", "127.0.0.8"
SITE = {"host": "shop.test", "port": 80, "page": "sorry", "headers": {"Strict-Transport-Security": "max-age=60"}}
API = {"host": "shop.test", "port": 80, "path": "/api", "strip": True, "compress": True, "allow": [VISITOR]}
PAGE = "<h1>Bis später</h1>\n"


def visit(balancer: Balancer, client: str, path: str) -> Response:
    flags = ("--interface", client, "--compressed", f"-HX-Real-IP: {VISITOR}")
    command = curl_command(f"127.0.0.1:{balancer.port}", f"https://shop.test{path}", *flags)
    done = subprocess.run(command, capture_output=True, check=False)
    return curl_response(done.stdout, done.stderr)


def kept_connection(balancer: Balancer) -> HTTPSConnection:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    sock = create_connection(("127.0.0.1", balancer.port), 30, (VISITOR, 0))
    connection = HTTPSConnection("shop.test")
    connection.auto_open = 0
    connection.sock = context.wrap_socket(sock, server_hostname="shop.test")
    return connection


def address_seen(connection: HTTPSConnection) -> str:
    connection.request("GET", "/api")
    return json.load(connection.getresponse())["headers"]["x-real-ip"]


def test_allow_and_the_application_see_the_visitor(tmp_path: Path) -> None:
    file = tmp_path / "compose.yml"
    services = {"web": compose_backend(SITE), "api": compose_backend(API)}
    file.write_text(json.dumps({"services": services, "configs": {"sorry": {"file": "sorry.html"}}}))
    (tmp_path / "sorry.html").write_text(PAGE)
    with new_hosts(1, 1) as cluster:
        cluster.form()
        m1, w1 = cluster.host("m1"), cluster.host("w1")
        cluster.pyswarm("m1", "stack", "deploy", "--resolve-image=never", "-c", str(file), "shop")
        own_address = wait_for_status(m1, "https://shop.test/").json["headers"]["x-real-ip"]
        cluster.pyswarm("m1", "router", "update", f"--proxy-protocol-from={own_address}")

        with run_balancer([m1.address, w1.address], "send-proxy-v2 check-send-proxy") as balancer:
            wait_for("both nodes are healthy", lambda: len(balancer.healthy()) == 2)
            for _ in cluster.hosts:  # the nodes take turns, so each gets each of the three requests
                seen = visit(balancer, VISITOR, "/api/orders").json
                assert (seen["service"], seen["path"], seen["headers"]["x-forwarded-for"]) == (
                    "shop_api",
                    "/orders",
                    VISITOR,
                )
                assert visit(balancer, STRANGER, "/api/orders").status == 403
                site = visit(balancer, STRANGER, "/")
                assert site.json["headers"]["x-real-ip"] == STRANGER
                assert site.headers["strict-transport-security"] == "max-age=60"
            assert curl(m1, "http://shop.test/", "--haproxy-protocol", client=w1).status == 400

            # The whole network, as for a balancer whose address changes.
            network = ip_network(f"{own_address}/24", strict=False)
            assert ip_address(m1.address) in network
            cluster.pyswarm("m1", "router", "update", f"--proxy-protocol-from={network}")
            cluster.pyswarm("m1", "router", "update", "--force")  # waits until the routers have the settings
            assert visit(balancer, VISITOR, "/api").json["headers"]["x-real-ip"] == VISITOR
            for client in cluster.hosts:
                assert curl(m1, "https://shop.test/", client=client).status == 200
                assert curl(m1, "http://shop.test/", "--haproxy-protocol", client=client).status == 400

            # A node's own connections pass its relay. The change also makes the routers reload.
            with closing(kept_connection(balancer)) as connection:
                assert address_seen(connection) == VISITOR
                cluster.pyswarm("m1", "router", "update", f"--proxy-protocol-from={network},{m1.address},{w1.address}")
                for host in cluster.hosts:
                    wait_for(
                        "the header passes the relay",
                        lambda host=host: (
                            curl(host, "https://shop.test/", "--haproxy-protocol", client=host).status == 200
                        ),
                    )
                assert address_seen(connection) == VISITOR

            cluster.pyswarm("m1", "node", "update", "--availability=drain", "w1")
            wait_for("the drained node fails the check", lambda: balancer.unhealthy() == {w1.address})
            wait_for_status(w1, "http://shop.test/", "--haproxy-protocol", status=308)
            cluster.pyswarm("m1", "service", "scale", "shop_web=0")
            wait_for("the stack's page is shown", lambda: visit(balancer, STRANGER, "/").body == PAGE)
