"""A build's unchanged layers are not read from the engine again."""

import json
import os
import re
import time
from pathlib import Path

import pytest

from core.ports import PUSH_PORTS
from tests.support.lab.cluster import new_hosts
from tests.support.lab.newer_engine import use_containerd_store
from tests.support.lab.shop import Shop

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]
LARGE = 8_000_000
"""The engine finds layers below 10 MB only at the address to which it has pushed them."""


@pytest.mark.parametrize("store", ["classic", pytest.param("containerd", marks=pytest.mark.nightly)])
@pytest.mark.release
def test_change_reads_only_its_layer_and_an_unreachable_endpoint_does_no_harm(store: str, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY large /\nCOPY page /\n")
    (tmp_path / "large").write_bytes(os.urandom(LARGE))
    with new_hosts(managers=1, workers=0) as cluster:
        host, shop = cluster.host("m1"), Shop(cluster, tmp_path)
        if store == "containerd":
            use_containerd_store(host)
            cluster.start_daemons("m1")
        cluster.form()
        rule = ("INPUT", "-p", "tcp", "--dport", f"{PUSH_PORTS[0]}:{PUSH_PORTS[-1]}")
        host.run("iptables", "-I", *rule)

        def deploy(page: str, *flags: str) -> int:
            """Return the number of bytes that the engine has pushed."""
            (tmp_path / "page").write_text(page)
            host.run("iptables", "-Z", "INPUT")
            shop.deploy({"web": {"build": ".", "deploy": {"replicas": 0}}}, "--detach", *flags)
            counters = host.run("iptables", "-L", "INPUT", "-nvx").stdout.decode()
            return int(re.search(rf"(?m)^ *\d+ +(\d+) .*dpts:{PUSH_PORTS[0]}", counters)[1])

        def saves() -> int:
            events = host.run(
                "docker", "events", "--since=0", f"--until={time.time():.6f}", "--format={{json .}}"
            ).stdout
            return [json.loads(line)["Action"] for line in events.splitlines()].count("save")

        assert deploy("1") > LARGE
        assert 0 < deploy("2", "--builder=client") < LARGE / 100
        assert 0 < deploy("3", "--builder=node") < LARGE / 100
        assert not saves()
        host.run("iptables", "-I", *rule, "-j", "REJECT", "--reject-with", "tcp-reset")
        deploy("4")
        assert saves() == 1
        assert [image["Copies"] for image in cluster.api("m1").get("/pyswarm/images")] == [1] * 4
        assert b"127.0.0.1" not in host.run("docker", "images", "--digests").stdout
