"""A stack whose tasks respond with their nodes' names, and clients that use each way to it."""

import re
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any

from pyswarm.tools.dev import Host
from tests.support.lab.shop import HOST, script

PORT = 8080
_BEFORE_RETRANSMISSION = 0.9
"""A timeout (s) that fails a connection whose first packet has gone to a dead task."""
_STREAK = 25
_SERVE = "mkdir -p /www; hostname > /www/index.html; exec httpd -f -p 80 -h /www"


def services() -> dict[str, Any]:
    keys = {"hostname": "{{.Node.Hostname}}"}
    entries = {"ports": [f"{PORT}:80"], "x-routes": [{"host": HOST, "port": 80, "tls": "off"}]}
    return {
        "web": script(_SERVE, **keys, **entries, deploy={"mode": "global"}),
        "members": script(_SERVE, **keys, deploy={"mode": "global", "endpoint_mode": "dnsrr"}),
    }


def page(host: Host, port: int) -> str:
    try:
        with closing(HTTPConnection(host.address, port, timeout=_BEFORE_RETRANSMISSION)) as connection:
            connection.request("GET", "/", headers={"Host": HOST})
            return connection.getresponse().read().decode().strip()
    except (OSError, HTTPException) as error:
        return repr(error)


def container_of(host: Host, service: str) -> str:
    return host.run("docker", "ps", "-q", "--filter", f"name=shop_{service}").stdout.decode().strip()


def in_container(host: Host, commands: str) -> str:
    return host.run("docker", "exec", container_of(host, "members"), "sh", "-c", commands, check=False).stdout.decode()


def servers_by_way(host: Host) -> Iterator[tuple[str, set[str]]]:
    """Yield the nodes whose tasks respond to the clients of `host`, or the failures, for each way to a service."""
    yield "published port", {page(host, PORT) for _ in range(_STREAK)}
    yield "route", {page(host, 80) for _ in range(_STREAK)}
    # The host's own connections go through the relay.
    curl = f"for i in $(seq {_STREAK}); do curl -sm {_BEFORE_RETRANSMISSION} 127.0.0.1:{PORT} || echo failed; done"
    yield "relay", set(host.run("sh", "-c", curl).stdout.decode().split())
    get = "printf 'GET / HTTP/1.0\\r\\n\\r\\n' | timeout 1 nc {} 80 | tail -1 | grep . || echo failed"
    yield "virtual IP", set(in_container(host, f"for i in $(seq {_STREAK}); do {get.format('web')}; done").split())
    addresses = re.findall(r"^Address: ([\d.]+)$", in_container(host, "nslookup -type=a tasks.web."), re.M)
    yield "names", {in_container(host, get.format(address)).strip() for address in addresses}
