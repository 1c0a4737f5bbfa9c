"""A port with a host address answers on this address only."""

import sys
from collections.abc import Iterator

import pytest

from pyswarm.tools.dev import Host
from tests.support.lab.cluster import LONG_HEARTBEAT, SERVE, Cluster, accepts, fetch, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]
SOCKET = "unix:///run/pyswarm/pyswarm.sock"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=1) as hosts:
        hosts.start_daemons("m1", "w1")
        hosts.form(*LONG_HEARTBEAT)
        yield hosts


def deploy(cluster: Cluster, **ports: str) -> None:
    """Deploy a stack with one service on m1 for each port."""
    common = f"image: busybox, command: [sh, -c, {SERVE.replace('$', '$$')!r}], stop_grace_period: 0s"
    common += ", deploy: {placement: {constraints: [node.hostname==m1]}, update_config: {monitor: 1ms}}"
    file = "services:\n" + "".join(f"  {name}: {{{common}, ports: [{port}]}}\n" for name, port in ports.items())
    flags = ("--detach", "--resolve-image=never", "-c", "-")
    cluster.pyswarm("m1", "stack", "deploy", *flags, "s", input=file.encode())


def answers_locally(host: Host, port: int) -> bool:
    script = f"import http.client as web; c = web.HTTPConnection('127.0.0.1', {port}, 5); c.request('GET', '/')"
    return host.run(sys.executable, "-c", f"{script}; c.getresponse()", check=False).returncode == 0


def test_port_answers_only_on_its_host_address(cluster: Cluster) -> None:
    m1, w1 = cluster.host("m1"), cluster.host("w1")
    deploy(cluster, db="'8080:80'")
    cluster.answers(w1, 8080, 1)

    floating = f"{w1.address.rpartition('.')[0]}.200"
    in_host_mode = "{host_ip: 127.0.0.1, published: 8081, target: 80, mode: host}"
    deploy(cluster, db="'127.0.0.1:8080:80'", web=f"'{floating}:8080:80'", agent=in_host_mode)
    wait_for("w1 closes the port", lambda: not accepts(w1.address, 8080))
    for port in (8080, 8081):
        wait_for(f"{port} answers on m1", lambda port=port: answers_locally(m1, port))
        assert not accepts(m1.address, port)
    cluster.wait_running("s_agent", 1)
    assert "127.0.0.1:8081->80/tcp" in cluster.pyswarm("m1", "service", "ps", "s_agent")

    wait_for("w1 serves the port", lambda: answers_locally(w1, 8080))
    w1.run("ip", "address", "add", f"{floating}/24", "dev", "eth0")
    web = wait_for("the floating address answers", lambda: fetch(floating, 8080))
    assert cluster.running("s_web")[0]["Status"]["ContainerStatus"]["ContainerID"].startswith(web.strip())

    (before,) = cluster.running("s_db")
    m1.run("docker", "-H", SOCKET, "service", "update", "--detach", "--force", "s_db")
    wait_for("a new task runs", lambda: [task for task in cluster.running("s_db") if task["ID"] != before["ID"]])
    wait_for("the new task answers", lambda: answers_locally(w1, 8080))
    assert not accepts(m1.address, 8080)
    assert not accepts(w1.address, 8080)
