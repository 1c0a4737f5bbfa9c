"""`explain` names each reason why a route does not answer, and `stats` and the metrics count real requests."""

import json
import os
import re
import signal
from collections.abc import Iterator

import pytest

from core.settings.labels import STACK
from pyswarm.tools.dev import LabError
from tests.support.data.own_certificates import OwnAuthority
from tests.support.lab.cluster import CONFIG, Cluster, ignoring_errors, new_hosts
from tests.support.lab.routes import create_backend, curl
from tests.support.servers.pebble import PROGRAMS, Pebble, run_pebble
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800), pytest.mark.programs(*PROGRAMS)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Three managers, and the service `web` with a route that answers."""
    with new_hosts(3, 0) as cluster:
        cluster.form()
        create_backend(cluster, "web", "--route", "web.test:80")
        yield cluster


@pytest.fixture(scope="module")
def pebble(cluster: Cluster) -> Iterator[Pebble]:
    with run_pebble(str(CONFIG.subnet[1])) as pebble:
        cluster.pyswarm("m1", "router", "update", *pebble.flags, "--acme-accept-terms")
        yield pebble


def create(cluster: Cluster, name: str, route: str, *flags: str) -> None:
    """Create a service in a stack of the same name, without waiting."""
    create_backend(cluster, name, "--detach", "--label", f"{STACK}={name}", "--route", route, *flags)


def explains(cluster: Cluster, name: str, *texts: str) -> None:
    """Wait until a follower names the cause for the service and for its stack. Both commands exit with 0."""
    for noun in ("service", "stack"):
        shown: list[str] = []

        def has_texts(noun: str = noun, shown: list[str] = shown) -> bool:
            shown[:] = [cluster.pyswarm(cluster.follower(), noun, "explain", name)]
            return all(text in shown[0] for text in texts)

        try:
            wait_for(f"{noun} explain shows {texts}", has_texts)
        finally:
            print(*shown)


def test_wrong_port_is_named_with_the_open_ones(cluster: Cluster) -> None:
    create(cluster, "port", "port.test:81")
    explains(
        cluster, "port", "https://port.test/ leads to port 81, on which nothing in the task listens", "listens on 80"
    )
    assert curl(cluster.host("m2"), "https://port.test/").status == 503
    cluster.pyswarm("m1", "service", "update", "--route-add", "port.test:80", "port")
    explains(cluster, "port", "https://port.test/ leads to port 80 of 1 task")
    assert curl(cluster.host("m2"), "https://port.test/").status == 200


def test_update_to_a_wrong_port_fails_and_a_rollback_undoes_it(cluster: Cluster) -> None:
    create_backend(cluster, "typo", "--route", "typo.test:80")
    with pytest.raises(LabError, match=r"(?s)failed \(1\).*leads to port 81.*listens on 80"):
        cluster.pyswarm("m1", "service", "update", "--route-add", "typo.test:81", "typo")
    cluster.pyswarm("m1", "service", "rollback", "typo")
    assert curl(cluster.host("m2"), "https://typo.test/").status == 200


def test_port_on_loopback_is_named(cluster: Cluster) -> None:
    flags = ("--detach", "--label", f"{STACK}=local", "--route", "local.test:80", "--no-resolve-image")
    cluster.pyswarm(
        "m1", "service", "create", "--name", "local", *flags, "busybox", "httpd", "-f", "-p", "127.0.0.1:80"
    )
    explains(cluster, "local", "https://local.test/ leads to port 80, on which the task listens only at 127.0.0.1")


def test_server_that_listens_on_its_hostname_is_named_and_the_remedy_works(cluster: Cluster) -> None:
    def deploy(**environment: str) -> str:
        # The name has an address in each network, and the engine lists them in any order. Take the stack's network.
        script = "mkdir /www; echo ok >/www/index.html; at=$$(grep -F $$HOSTNAME /etc/hosts | cut -f1 | grep ^10.0); "
        script += "exec httpd -f -h /www -p $${at:-$$HOSTNAME}:3000"
        server = {"image": "busybox", "command": ["sh", "-c", script], "environment": environment}
        server |= {"stop_grace_period": "0s"}
        routed = server | {"x-routes": [{"host": "next.test", "port": 3000}]}
        file = json.dumps({"services": {"routed": routed, "published": server | {"ports": ["8301:3000"]}}})
        command = ("stack", "deploy", "--resolve-image=never", "--timeout=60s", "-c", "-", "next")
        return " ".join(cluster.pyswarm("m1", *command, input=file.encode(), check=False).split())

    cause = "leads to port 3000, on which the task listens only at 10."
    output = deploy()
    for text in ("did not come up", "it listens on port 3000 only at 10.", cause, "HOSTNAME=0.0.0.0"):
        assert text in output, output
    explained = " ".join(cluster.pyswarm("m1", "service", "explain", "next_published").split())
    assert f"the published port 8301/tcp {cause}" in explained
    assert "Available at https://next.test/" in deploy(HOSTNAME="0.0.0.0")
    assert curl(cluster.host("m2"), "https://next.test/").status == 200
    assert cluster.answers(cluster.host("m2"), 8301, 1) == {"ok"}


def test_missing_healthy_task_is_named_with_the_health_check(cluster: Cluster) -> None:
    flags = ("--detach", "--label", f"{STACK}=sick", "--route", "sick.test:80", "--no-resolve-image")
    check = ("--health-cmd", "echo no database; exit 1", "--health-interval", "1s", "--health-retries", "1")
    cluster.pyswarm("m1", "service", "create", "--name", "sick", *flags, *check, "busybox", "httpd", "-f")
    explains(cluster, "sick", "sick has no healthy task, so its routes respond with the status 503", "| no database")
    assert curl(cluster.host("m2"), "https://sick.test/").status == 503
    cluster.pyswarm("m1", "service", "rm", "sick")


def test_wrong_dns_is_named_until_it_is_corrected(cluster: Cluster, pebble: Pebble) -> None:
    create(cluster, "dns", "shop.example.com:80")
    explains(cluster, "dns", "no certificate for shop.example.com", "DNS")
    assert pebble.orders == 0
    pebble.point("shop.example.com", cluster.host("m3").address)
    explains(cluster, "dns", "https://shop.example.com/ leads to port 80 of 1 task")
    assert curl(cluster.host("m2"), "https://shop.example.com/", ca=pebble.root).status == 200


def test_own_certificate_is_named_when_it_has_expired(cluster: Cluster) -> None:
    files = OwnAuthority().issue("own.example.com", days=(-90, 15 / 86400))
    cluster.pyswarm("m1", "secret", "create", "own", "-", input=files.key + files.chain)
    create(cluster, "own", "host=own.example.com,port=80,tls=secret:own")
    explains(cluster, "own", "the certificate for own.example.com expired", "pyswarm secret update")


def counted(cluster: Cluster, metric: str) -> float:
    """Return the sum of a counter of web.test over all managers."""
    total = 0.0
    for host in cluster.hosts:
        text = host.run("busybox", "wget", "-qO-", "http://127.0.0.1:9377/metrics").stdout.decode()
        (value,) = re.findall(rf'^swarm_route_{metric}_total{{route="web.test/".*}} (.*)$', text, re.MULTILINE)
        total += float(value)
    return total


def test_requests_are_counted_once_also_after_a_change_of_the_leader(cluster: Cluster) -> None:
    def send() -> None:
        for host in cluster.hosts:
            for status in (200, 200, 200, 404, 500):
                assert curl(host, f"https://web.test/?status={status}&delay=0.1").status == status

    def stats() -> dict[str, str]:
        arguments = ("stats", "--routes", "--no-stream", "--format", "json", "web")
        row: dict[str, str] = json.loads(cluster.pyswarm(cluster.follower(), *arguments))
        return row

    send()
    wait_for("all requests are counted", lambda: stats()["Requests"] == 15)
    row = stats()
    assert (row["ClientErrors"], row["ServerErrors"]) == ("3 (20.0%)", "3 (20.0%)")
    assert float(row["Latency"].removesuffix(" ms")) >= 90  # the backend's delay
    former, follower = cluster.leader(), cluster.follower()
    daemon = cluster.daemon(former)
    os.kill(daemon, signal.SIGSTOP)  # the daemon keeps its counters
    try:
        has_lost = ignoring_errors(lambda: not cluster.nodes(follower)[former]["ManagerStatus"].get("Leader"))
        wait_for("another manager leads", has_lost)
    finally:
        os.kill(daemon, signal.SIGCONT)
    explains_web = ignoring_errors(lambda: "leads to port 80" in cluster.pyswarm("m1", "service", "explain", "web"))
    wait_for("the routers have reached the new leader", explains_web)
    send()
    wait_for("the counters add up", lambda: counted(cluster, "requests") == 30)
    assert (counted(cluster, "client_errors"), counted(cluster, "server_errors")) == (6, 6)
