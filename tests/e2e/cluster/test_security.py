"""Tests the rotation of the root certificate, and autolock, on simulated hosts under load.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from core.errors import PyswarmError
from identity.files import Locked, load
from identity.unlock import parse_unlock_key
from tests.support.lab.cluster import Cluster, fetch, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]
_PAGE_SECONDS = 20.0
"""Timeout for a page. A busy machine may pause for seconds."""


@pytest.fixture(scope="module")
def web(cluster: Cluster) -> Cluster:
    """Run one task on each manager."""
    cluster.serve("web", 3, 8080, "m1", "--constraint", "node.role==manager")
    return cluster


class Load:
    def __init__(self) -> None:
        self.calls = 0
        self.pages = 0
        self.failures: list[str] = []


@contextmanager
def users(web: Cluster) -> Iterator[Load]:
    """Call the API of every manager and load pages from every host, until the `with` statement ends."""
    requests, ended = Load(), threading.Event()

    def call(name: str) -> None:
        api = web.api(name)
        while not ended.wait(0.05):
            try:
                assert len(api.get("/nodes")) == 5
                assert len(api.get("/services")) >= 1
                requests.calls += 2
            except (PyswarmError, OSError, AssertionError) as error:
                requests.failures.append(f"{name}: {error!r}")

    def create(name: str) -> None:
        number = 0
        while not ended.wait(0.5):
            number += 1
            spec = {"Name": f"{name}-{number}", "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}}
            try:
                created = web.api(name).post("/services/create", {**spec, "Mode": {"Replicated": {"Replicas": 0}}})
                web.api(name).delete(f"/services/{created['ID']}")
                requests.calls += 2
            except (PyswarmError, OSError) as error:
                requests.failures.append(f"{name}: {error!r}")

    def visit(name: str) -> None:
        address = web.host(name).address
        while not ended.wait(0.05):
            if fetch(address, 8080, _PAGE_SECONDS):
                requests.pages += 1
            else:
                requests.failures.append(f"no page from {name}")

    managers = [host.name for host in web.hosts if host.name.startswith("m")]
    threads = [threading.Thread(target=work, args=(name,)) for name in managers for work in (call, create)]
    threads += [threading.Thread(target=visit, args=(host.name,)) for host in web.hosts]
    for thread in threads:
        thread.start()
    try:
        yield requests
    finally:
        ended.set()
        for thread in threads:
            thread.join()


def root(web: Cluster) -> str:
    return web.pyswarm("m1", "ca")


def test_CA_06_no_request_fails_while_the_root_is_rotated(web: Cluster) -> None:
    before, tasks = root(web), {task["ID"] for task in web.running("web")}
    token = web.token("worker")
    with users(web) as requests:
        wait_for("some requests are answered", lambda: requests.calls > 50 and requests.pages > 50)
        shown = web.pyswarm("m2", "swarm", "ca", "--rotate")
        wait_for("more requests are answered", ignoring_errors(lambda: requests.calls > 100))
    print(f"{requests.calls} calls, {requests.pages} pages, {len(requests.failures)} failed")
    assert requests.failures == []
    after = root(web)
    assert after != before
    assert shown.endswith(after)
    assert "rotated CA certificates:  5/5 nodes" in shown
    assert {task["ID"] for task in web.running("web")} == tasks
    assert web.pyswarm("m3", "node", "ls", "--format", "{{.TLSStatus}}").split() == ["Ready"] * 5
    assert web.token("worker") != token
    for host in web.hosts:
        assert _pem(web, host.name).read_bytes().endswith(after.encode())


def test_CA_08_manager_and_its_log_are_locked_until_the_key_is_given(web: Cluster) -> None:
    shown = web.pyswarm("m1", "swarm", "update", "--autolock=true")
    first = web.pyswarm("m1", "unlock-key", "-q").strip()
    assert first in shown
    for manager in ("m1", "m2", "m3"):
        wait_for(f"{manager} is locked", lambda manager=manager: _is_locked(web, manager))
    assert not _is_locked(web, "w1")
    name, other = web.follower(), web.leader()
    key = web.pyswarm("m1", "unlock-key", "--rotate", "-q").strip()
    wait_for("the new key unlocks the manager's files", lambda: _opens(web, name, key))
    containers = web.containers(name)
    web.stop_daemon(name)
    assert "no unlock key" in web.pyswarm(name, "raft", "check", check=False)
    assert "The log is not damaged." in web.pyswarm(name, "raft", "check", input=f"{key}\n".encode())
    assert "INDEX" in web.pyswarm(name, "raft", "dump", input=f"{key}\n".encode())

    web.host(name).start_daemon()
    wait_for("the manager is locked", lambda: "Swarm: locked" in web.pyswarm(name, "info", check=False))
    assert "needs to be unlocked" in web.pyswarm(name, "node", "ls", check=False)
    assert web.containers(name) == containers, "the containers must keep running"
    assert fetch(web.host(name).address, 8080, _PAGE_SECONDS)
    assert "invalid" in web.pyswarm(name, "unlock", input=f"{first}\n".encode(), check=False)
    locked_log = web.pyswarm(name, "raft", "check", input=f"{key}\n".encode(), check=False)
    assert "another pyswarm daemon" in locked_log
    web.pyswarm(name, "unlock", input=f"{key}\n".encode())
    web.wait_ready(5, other)
    wait_for("the manager answers", ignoring_errors(lambda: len(web.nodes(name)) == 5))
    log = web.host(name).path("/var/log/pyswarm.log").read_text()
    assert key.removeprefix("SWMKEY-1-") not in log
    web.pyswarm(name, "update", "--autolock=false")
    for manager in ("m1", "m2", "m3"):
        wait_for(f"{manager} is not locked", lambda manager=manager: not _is_locked(web, manager))


@pytest.mark.nightly
def test_CA_06_rotation_is_not_completed_while_a_manager_is_stopped(web: Cluster) -> None:
    before, down = root(web), web.follower()
    other = next(name for name in ("m1", "m2", "m3") if name != down)
    web.stop_daemon(down)
    assert "The log is not damaged." in web.pyswarm(down, "raft", "check"), "`raft check` must not need a key"
    web.pyswarm(other, "ca", "--rotate", "--detach")
    wait_for("four nodes have new certificates", ignoring_errors(lambda: _certified(web, other) == 4))
    assert web.api(other).get("/swarm")["RootRotationInProgress"]
    web.host(down).start_daemon()
    wait_for("five nodes have new certificates", ignoring_errors(lambda: _ready(web, other, "Ready") == 5))
    web.wait_ready(5, other)
    assert web.pyswarm(down, "ca") == web.pyswarm(other, "ca") != before


def _pem(web: Cluster, name: str) -> Path:
    return Path(web.host(name).path("/var/lib/pyswarm/certificates/node.pem"))


def _is_locked(web: Cluster, name: str) -> bool:
    try:
        load(_pem(web, name).parent)
    except Locked:
        return True
    return False


def _opens(web: Cluster, name: str, key: str) -> bool:
    try:
        keys = load(_pem(web, name).parent, parse_unlock_key(key))
    except Locked:
        return False
    return keys is not None and len(keys.log_keys) == 1


def _certified(web: Cluster, name: str) -> int:
    """Return the number of nodes whose certificates were issued by the newest root."""
    issuer = web.api(name).get("/swarm")["TLSInfo"]["CertIssuerPublicKey"]
    found = [node["Description"]["TLSInfo"].get("CertIssuerPublicKey") for node in web.nodes(name).values()]
    return found.count(issuer)


def _ready(web: Cluster, name: str, status: str) -> int:
    return web.pyswarm(name, "node", "ls", "--format", "{{.TLSStatus}}").splitlines().count(status)
