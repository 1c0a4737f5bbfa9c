"""A command's output passes through the gateway as it does through the daemon's socket."""

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.laptops import Laptop, enable_gateway

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]
STACK = b"services: {web: {image: busybox, command: sleep 1000}}"


def test_output_is_complete_if_input_is_left_unread() -> None:
    with new_hosts(1, 1) as cluster:
        cluster.form(hosts=cluster.hosts[:1])
        enable_gateway(cluster)
        cluster.host("m1").run("pyswarm", "stack", "deploy", "--resolve-image=never", "-c", "-", "shop", input=STACK)
        cluster.wait_running("shop_web", 1)
        laptop = Laptop(cluster, "w1", "ops", "admin")
        for command in [("exec", "-i"), ("stack", "run")] * 10:
            words, data = (*command, "shop_web", "head", "-c", "3000000"), bytes(200_000_000)
            assert len(laptop(*words, input=data)) == 3_000_000
            assert len(cluster.host("m1").run("pyswarm", *words, input=data).stdout) == 3_000_000
