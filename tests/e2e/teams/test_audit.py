"""The audit trail of two real managers."""

import json

import pytest

from tests.support.lab.cluster import end, fetch, new_hosts
from tests.support.lab.laptops import Laptop, enable_gateway
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

COMPOSE = """
services:
  web:
    image: busybox
    command: sh -c 'echo here > /index.html; exec httpd -f'
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.hostname == m1]}}
"""


def test_each_stream_has_one_line_and_a_lost_manager_is_named() -> None:
    with new_hosts(2, 0) as cluster:
        cluster.form()
        m1 = cluster.host("m1")
        m1.path("/srv/host/compose.yaml").write_text(COMPOSE)
        m1.run("pyswarm", "stack", "deploy", "-c", "/srv/host/compose.yaml", "shop", timeout=300)
        assert not m1.path("/var/lib/pyswarm/audit").exists()
        enable_gateway(cluster)
        ana = Laptop(cluster, "m1", "ana", "admin", manager="m2")
        ana("exec", "shop_web", "true")
        ana("cp", "shop_web:/index.html", "/srv/host/index.html")
        ana("stack", "run", "shop_web", "true")
        m1.run("pyswarm", "exec", "shop_web", "true", timeout=300)
        forward = ana.start("port-forward", "--address", "0.0.0.0", "shop_web", "8080:80")
        try:
            assert forward.stdout.readline()
            assert wait_for("the port is forwarded", lambda: fetch(m1.address, 8080, 60)).strip() == "here"
        finally:
            end(forward)

        output = cluster.pyswarm("m1", "audit", "--stack", "shop", "--format", "json")
        assert [(line["Manager"], line["User"], line["Action"]) for line in map(json.loads, output.splitlines())] == [
            *(("m2", "ana", action) for action in ("exec", "copy", "run")),
            ("m1", "root", "exec"),
            ("m2", "ana", "port-forward"),
        ]

        cluster.stop_daemon("m2")
        alone = m1.run("pyswarm", "audit", check=False, timeout=120)
        assert (alone.returncode, b"user invite" in alone.stdout) == (1, True)
        assert b"the lines of the manager m2 are missing" in alone.stderr
        cluster.pyswarm("m1", "leave", "--force")
        assert not m1.path("/var/lib/pyswarm/audit").exists()
