"""Certificates from pebble: through each host, across a change of leader, with wrong DNS, renewed, and wildcards."""

import shlex
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import dns.message
import dns.query
import pytest

from pyswarm.tools.dev import Host
from tests.support.data.passwords import BCRYPT, TWO
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import CONFIG, Cluster, ignoring_errors, new_hosts
from tests.support.lab.routes import create_backend, curl, wait_for_status
from tests.support.servers.pebble import Pebble, run_pebble, serial_numbers, served
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

MACHINE = str(CONFIG.subnet[1])


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(3, 2) as hosts:
        hosts.form()
        create_backend(hosts, "web", "--route", "host=web.test,port=80", "--constraint", "node.role==worker")
        yield hosts


@contextmanager
def authority(cluster: Cluster, *flags: str, lifetime: int = 90 * 86400) -> Iterator[Pebble]:
    with run_pebble(MACHINE, lifetime=lifetime) as pebble:
        cluster.pyswarm("m1", "router", "update", *pebble.flags, "--acme-accept-terms", *flags)
        try:
            yield pebble
        finally:
            labels = cluster.api("m1").get("/services/web")["Spec"]["Labels"]
            added = [host for key, host in labels.items() if key.endswith(".host") and host != "web.test"]
            cluster.pyswarm("m1", "service", "update", "-d", *(f"--route-rm={host}" for host in added), "web")


def add_route(cluster: Cluster, host: str, *flags: str, check: bool = True) -> str:
    return cluster.pyswarm("m1", "service", "update", *flags, f"--route-add=host={host},port=80", "web", check=check)


def power_on(cluster: Cluster, host: Host) -> None:
    host.poweron()
    cluster.wait_ready(len(cluster.hosts))
    cluster.wait_running("pyswarm-router", len(cluster.hosts))


@contextmanager
def load_balancer(node: Host, before_validation: Callable[[], None]) -> Iterator[None]:
    """Forward port 80 of this machine's address in the lab to `node`."""

    class Forward(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            response = curl(node, f"http://{self.headers['Host']}{self.path}")
            if "pebble" in self.headers["User-Agent"].lower():
                before_validation()
            self.send_response(response.status or 502)
            self.end_headers()
            self.wfile.write(response.body.encode())

    with ThreadingHTTPServer((MACHINE, 80), Forward) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()


def test_pebble_validates_through_each_host_and_all_serve_the_one_certificate(cluster):
    with authority(cluster) as pebble:
        for count, host in enumerate(cluster.hosts, 1):
            name = f"{host.name}.example.com"
            pebble.point(name, host.address)
            assert f"https://{name}" in add_route(cluster, name)
            assert curl(host, f"https://{name}/", ca=pebble.root).status == 200
            assert (len(serial_numbers(cluster.hosts, name, pebble)), pebble.orders) == (1, count)


def test_route_with_a_password_gets_its_certificate_and_follows_its_secret(cluster):
    name, host = "staging.example.com", cluster.host("w1")
    cluster.pyswarm("m1", "secret", "create", "users", "-", input=f"ana:{BCRYPT}".encode())
    with authority(cluster) as pebble:
        pebble.point(name, host.address)
        cluster.pyswarm("m1", "service", "update", f"--route-add=host={name},port=80,password=users", "web")
        url = f"https://{name}/"
        assert [curl(host, url, *flags, ca=pebble.root).status for flags in ((), ("-uana:one",))] == [401, 200]
        cluster.pyswarm("m1", "secret", "update", "users", "-", input=f"ana:{TWO}".encode())
        wait_for_status(host, url, "-uana:two", ca=pebble.root)
        assert curl(host, url, "-uana:one", ca=pebble.root).status == 401


@pytest.mark.nightly
def test_a_new_leader_finishes_the_order_behind_a_load_balancer(cluster):
    leader, once = cluster.host(cluster.leader()), threading.Lock()
    others = [host for host in cluster.hosts if host.name != leader.name]

    def cut_power() -> None:
        if once.acquire(blocking=False):
            leader.poweroff()

    with authority(cluster) as pebble, load_balancer(cluster.host("w1"), cut_power):
        pebble.point("shop.example.com", MACHINE)
        add_route(cluster, "shop.example.com", "--detach")
        wait_for("the leader is off", lambda: leader.pid is None)
        first = serial_numbers(others, "shop.example.com", pebble)
        power_on(cluster, leader)
        assert serial_numbers(cluster.hosts, "shop.example.com", pebble) == first
        assert (len(first), pebble.orders) == (1, 1)


@pytest.mark.nightly
def test_a_short_lived_certificate_is_renewed_under_load_and_outlasts_a_failed_renewal(cluster):
    name, node, done = "short.example.com", cluster.host("w1"), threading.Event()

    def load(host: Host) -> list[tuple[int, str]]:
        outcomes = []
        while not done.is_set():
            response = curl(host, f"https://{name}/", ca=pebble.root)
            outcomes.append((response.status, response.error))
        return outcomes

    # The renewal begins at half of the lifetime. The other half must cover two failed checks and their backoff.
    with authority(cluster, lifetime=80) as pebble, ThreadPoolExecutor() as pool:
        pebble.point(name, node.address)
        add_route(cluster, name)
        seen = {served(node, name, pebble)}
        clients = [pool.submit(load, host) for host in (node, cluster.host("m2"))]
        try:
            wait_for("a renewal", lambda: seen.add(served(node, name, pebble)) or len(seen) == 2)
            pebble.point(name)
            wait_for("a failed renewal", lambda: "no A or AAAA record" in cluster.pyswarm("m1", "cert", "ls"))
            # The third order was made in spite of the failed check. The authority's refusal then starts a backoff.
            assert "Without this check" in cluster.api("m1").get(f"/pyswarm/certificates/{name}")["Error"]
            assert (served(node, name, pebble) in seen, pebble.orders) == (True, 3)
            pebble.point(name, node.address)
            wait_for("another renewal", lambda: seen.add(served(node, name, pebble)) or len(seen) == 3)
        finally:
            done.set()
        assert {outcome for client in clients for outcome in client.result()} == {(200, "")}


@pytest.mark.nightly
def test_wrong_dns_causes_no_order_and_explain_names_the_cause(cluster):
    name, cause = "wrong.example.com", f"the A record of wrong.example.com is {MACHINE}"
    with authority(cluster) as pebble:
        pebble.point(name, MACHINE)
        assert cause in " ".join(add_route(cluster, name, check=False).split())
        assert cause in " ".join(cluster.pyswarm("m1", "service", "explain", "web", check=False).split())
        assert pebble.orders == 0
        pebble.point(name, cluster.host("w2").address)
        wait_for_status(cluster.host("w2"), f"https://{name}/", ca=pebble.root)
        assert pebble.orders == 1


@pytest.mark.nightly
def test_a_new_leader_keeps_the_backoff_after_a_failed_validation(cluster):
    def attempts(manager: str) -> tuple[int, str]:
        certificate = cluster.api(manager).get(f"/pyswarm/certificates/{name}")
        return certificate["Failures"], certificate["NextAttempt"]

    name, leader, follower = "refused.example.com", cluster.host(cluster.leader()), cluster.follower()
    with authority(cluster, f"--acme-public-address={MACHINE}") as pebble:
        pebble.point(name, MACHINE)
        pebble.point("next.example.com", cluster.host("w1").address)
        assert "refused the validation" in " ".join(add_route(cluster, name, check=False).split())
        before = attempts("m1")
        leader.poweroff()
        wait_for("a new leader", lambda: cluster.leader() != leader.name)
        cluster.pyswarm(follower, "service", "update", "-d", "--route-add=next.example.com:80", "web")
        wait_for_status(cluster.host("w1"), "https://next.example.com/", ca=pebble.root)
        assert (attempts(follower), pebble.orders) == (before, 2)
        pebble.point(name, cluster.host("w1").address)
        assert "valid until" in cluster.pyswarm(follower, "cert", "renew", name)
        power_on(cluster, leader)
        cluster.pyswarm("m1", "router", "update", "--acme-public-address=none")


@pytest.mark.nightly
@spoils_fixtures
def test_a_wildcard_is_validated_by_a_job_also_if_the_leader_dies_with_the_job(cluster):
    def jobs(manager: str) -> list[str]:
        names = [service["Spec"]["Name"] for service in cluster.api(manager).get("/services")]
        return [name for name in names if name.startswith("pyswarm-acme-")]

    def records() -> list[object]:
        query = dns.message.make_query("_acme-challenge.example.org", "TXT")
        return dns.query.udp(query, MACHINE, 10, pebble.dns_port).answer

    def use_job(script: str) -> None:
        command = shlex.join(("sh", "-c", script, "job"))
        flags = ("--acme-dns-image=busybox", "--acme-dns-secret=token", "--acme-dns-env=NODE={{.Node.Hostname}}")
        cluster.pyswarm("m1", "router", "update", *flags, f"--acme-dns-command={command}")

    def set_others(availability: str) -> None:
        for host in cluster.hosts:
            if host.name != leader.name:
                cluster.pyswarm("m1", "node", "update", f"--availability={availability}", host.name)

    cluster.shorten_waits()
    with authority(cluster) as pebble:
        assert "--acme-dns-image" in add_route(cluster, "*.example.org", check=False)
        cluster.pyswarm("m1", "secret", "create", "token", "-", input=b"s3cr3t")
        use_job('[ "$1" = cleanup ] || { echo "$(cat /run/secrets/token) is refused"; exit 3; }')
        wait_for("the job's output", lambda: "*** is refused" in cluster.pyswarm("m1", "cert", "ls"))
        wait_for("the failed job is removed", lambda: not jobs("m1"))

        leader, follower = cluster.host(cluster.leader()), cluster.follower()
        set_others("pause")
        use_job(f'{pebble.dns_script}; [ "$NODE" != {leader.name} ] || sleep 600')
        wait_for("the record is set", records)
        set_others("active")
        orders = pebble.orders
        leader.poweroff()
        url = "https://any.example.org/"
        wait_for(f"{url} responds", lambda: curl(cluster.host("w1"), url, ca=pebble.root).status == 200, timeout=240)
        wait_for("the job is removed", ignoring_errors(lambda: not jobs(follower)))
        assert (records(), pebble.orders) == ([], orders)
        power_on(cluster, leader)
