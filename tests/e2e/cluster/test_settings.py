"""Tests the availability with which nodes join, and the logs of their daemons."""

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.saved_credentials import load_credentials
from tests.support.waiting import TIMEOUT, wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(300)]
JOINS_AS = {
    "m2": ("manager", "pause"),
    "m3": ("manager", "active"),
    "w1": ("worker", "drain"),
}
_STATE = "/var/lib/pyswarm"
_LOG = "/var/log/pyswarm.log"


class Daemons:
    """Runs the hosts' daemons with debug logs in JSON."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str) -> None:
        host = self.cluster.host(name)
        command = host.command(
            sys.executable, "-m", "pyswarm", "daemon", "--log-format", "json", "--log-level", "debug"
        )
        with host.path(_LOG).open("ab") as log:
            self._running[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_for(f"the daemon of {name} answers", self.cluster.api(name).is_up)

    def stop(self, name: str) -> int:
        """Stop the daemon with SIGTERM, and return its exit status."""
        os.kill(self.cluster.daemon(name), signal.SIGTERM)
        return self._running.pop(name).wait(TIMEOUT)

    def stop_all(self) -> None:
        for name in list(self._running):
            self.stop(name)

    def log(self, name: str) -> list[dict[str, Any]]:
        """Return the events of the daemon's log. Each line must be a JSON object."""
        return [json.loads(line) for line in self.cluster.host(name).path(_LOG).read_bytes().splitlines()]


@pytest.fixture(scope="module")
def daemons() -> Iterator[Daemons]:
    with new_hosts(managers=3, workers=1) as hosts:
        started = Daemons(hosts)
        try:
            for host in hosts.hosts:
                started.start(host.name)
            yield started
        finally:
            started.stop_all()


@pytest.fixture(scope="module")
def configured(daemons: Daemons) -> Cluster:
    """Form a cluster whose nodes join as active, paused or drained."""
    cluster = daemons.cluster
    cluster.init("m1", "--dispatcher-heartbeat", "2s", "--availability", "drain")
    for name, (role, availability) in JOINS_AS.items():
        cluster.join(name, role, Availability=availability)
    cluster.wait_ready(4)
    return cluster


def test_node_that_joins_paused_or_drained_gets_no_task(configured: Cluster) -> None:
    shown = {name: node["Spec"]["Availability"] for name, node in configured.nodes().items()}
    assert shown == {"m1": "drain", **{name: availability for name, (_, availability) in JOINS_AS.items()}}
    configured.pyswarm(
        "m1", "service", "create", "--name", "everywhere", "--mode", "global", "busybox", "sleep", "100000"
    )
    configured.pyswarm("m1", "service", "create", "--name", "five", "--replicas", "5", "busybox", "sleep", "100000")
    nodes = {task["NodeID"] for service in ("everywhere", "five") for task in configured.tasks(service)}
    assert nodes == {configured.nodes()["m3"]["ID"]}
    assert not any(configured.containers(name) for name in ("m1", "m2", "w1"))


def test_stopped_leader_transfers_leadership_and_exits_without_errors(configured: Cluster, daemons: Daemons) -> None:
    old = configured.leader()
    before = len(daemons.log(old))
    assert daemons.stop(old) == 0
    last = daemons.log(old)[before:]
    assert [event for event in last if "exception" in event or event["level"] in ("error", "critical")] == []
    assert not any("no other manager took over" in event["event"] for event in last)
    other = next(name for name in ("m1", "m2", "m3") if name != old)
    assert (
        wait_for(
            "another manager is the leader", ignoring_errors(lambda: configured.nodes(other) and configured.leader())
        )
        != old
    )
    daemons.start(old)
    for manager in (other, old):
        configured.wait_ready(4, manager)


def test_no_secret_is_in_logs_arguments_or_readable_files(configured: Cluster, daemons: Daemons) -> None:
    secrets = secrets_of(configured)
    for role in ("worker", "manager"):
        configured.pyswarm("m2", "join-token", "--rotate", role)
        secrets.add(configured.token(role).encode())
    refused = configured.pyswarm(
        "w1", "join", "--token", configured.token("worker"), "nowhere.invalid:2377", check=False
    )
    assert "already part of a swarm" in refused
    for host in configured.hosts:
        with socket.create_connection((host.address, 7947)) as client:
            client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert daemons.log(host.name)
        readable = [
            path for path in host.path("/var/lib/pyswarm").rglob("*") if path.is_file() and path.stat().st_mode & 0o077
        ]
        texts = {
            "an error": refused.encode(),
            "the log": host.path(_LOG).read_bytes(),
            "an argument": "\n".join(host.processes().values()).encode(),
            **{str(path): path.read_bytes() for path in readable},
        }
        assert [(place, secret[:12]) for place, text in texts.items() for secret in secrets if secret in text] == []


def secrets_of(cluster: Cluster) -> set[bytes]:
    """Return texts to search for: the join tokens, the lines of the nodes' private keys, and the header of such keys.

    A search for the header also finds the cluster's root key, whose text the test does not have.
    """
    secrets = {cluster.token(role).encode() for role in ("worker", "manager")} | {b"PRIVATE KEY-----"}
    for host in cluster.hosts:
        credentials = load_credentials(host.path(_STATE) / "certificates")
        assert credentials is not None
        secrets |= {line for line in credentials.bundle.key.splitlines() if len(line) > 20 and b"-----" not in line}
    assert len(secrets) >= 3 + len(cluster.hosts)
    return secrets
