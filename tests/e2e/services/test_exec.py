"""`exec` in a container on another node, while clients, daemons, nodes and the leader fail."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import HOST_NETWORK, PYSWARM, Cluster, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

LONG = "sleep 4321"
LOST = 255


@pytest.fixture(scope="module")
def cluster(cluster: Cluster) -> Cluster:
    """Run the task web.1 on w1."""
    placed = (*HOST_NETWORK, "--constraint", "node.hostname==w1")
    cluster.pyswarm("m1", "service", "create", "--name", "web", *placed, "busybox", "sleep", "100000")
    return cluster


class Session:
    """`pyswarm exec -i web` on the host `name`."""

    def __init__(self, cluster: Cluster, name: str, *command: str) -> None:
        self._host = cluster.host(name)
        self.process = subprocess.Popen(
            self._host.command(PYSWARM, "exec", "-i", "web", *command),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )

    def echo(self, text: bytes) -> bytes:
        self.process.stdin.write(text)
        self.process.stdin.flush()
        return self.process.stdout.readline()

    def kill(self) -> None:
        for process, command in self._host.processes().items():
            if "pyswarm exec" in command:
                os.kill(process, signal.SIGKILL)
        self.process.wait()


def runs(cluster: Cluster, command: str) -> bool:
    """Return whether a program runs in a container on w1."""
    (container,) = cluster.containers("w1")
    return command in cluster.host("w1").run("docker", "top", container).stdout.decode()


def begin(cluster: Cluster, name: str) -> Session:
    """Start a program in the task. Try again if the task's node has not yet connected to the managers."""

    def begun() -> Session | None:
        session = Session(cluster, name, "sh", "-c", f"echo begun; {LONG}")
        return session if session.process.stdout.readline() == b"begun\n" else None

    return wait_for("the program runs", begun)


def test_command_runs_in_a_container_on_another_node(cluster: Cluster) -> None:
    for name in ("m1", "m2"):
        done = cluster.host(name).run(
            "pyswarm", "exec", "-i", "web", "sh", "-c", "cat; exit 7", check=False, input=b"a"
        )
        assert (done.returncode, done.stdout, done.stderr) == (7, b"a", b"")
    docker = ("docker", "-H", "unix:///run/pyswarm/pyswarm.sock")
    assert cluster.host("m3").run(*docker, "exec", "web.1", "hostname").stdout.strip()
    refused = cluster.host("w1").run("pyswarm", "exec", "web", "true", check=False)
    assert refused.returncode == 1
    assert b"This node is not a swarm manager" in refused.stderr


def test_command_waits_for_the_end_of_a_pause(cluster: Cluster) -> None:
    w1, (container,) = cluster.host("w1"), cluster.containers("w1")
    w1.run("docker", "pause", container)
    try:
        session = Session(cluster, "m1", "echo", "done")
        with pytest.raises(subprocess.TimeoutExpired):
            session.process.wait(5)
    finally:
        w1.run("docker", "unpause", container)
    assert session.process.communicate() == (b"done\n", b"")


def test_daemon_logs_the_user_and_the_program_but_not_what_was_typed(cluster: Cluster) -> None:
    secret, file = b"correct-horse", cluster.host("m1").path("/var/log/pyswarm.log")
    before = file.stat().st_size
    assert Session(cluster, "m1", "cat").echo(secret + b"\n") == secret + b"\n"
    log = file.read_bytes()[before:]
    (line,) = [line for line in log.splitlines() if b"program=cat" in line]
    assert b"user=root" in line
    assert b"node=w1" in line
    for host in ("m1", "w1"):
        assert secret not in Path(cluster.host(host).path("/var/log/pyswarm.log")).read_bytes()


@pytest.mark.nightly
def test_session_goes_on_when_the_leader_changes(cluster: Cluster) -> None:
    leader, follower = cluster.leader(), cluster.follower()
    session = Session(cluster, follower, "cat")
    assert session.echo(b"before\n") == b"before\n"
    os.kill(cluster.daemon(leader), signal.SIGKILL)
    wait_for("another manager leads", ignoring_errors(lambda: cluster.leader() not in ("", leader)))
    assert session.echo(b"after\n") == b"after\n"
    session.process.stdin.close()
    assert session.process.wait() == 0
    cluster.host(leader).start_daemon()
    cluster.wait_ready(5, follower)


def test_program_ends_with_its_client(cluster: Cluster) -> None:
    session = begin(cluster, "m1")
    assert runs(cluster, LONG)
    session.kill()
    wait_for("the program has ended", lambda: not runs(cluster, LONG))


@pytest.mark.nightly
def test_program_ends_when_the_nodes_daemon_was_killed(cluster: Cluster) -> None:
    session = begin(cluster, "m1")
    os.kill(cluster.daemon("w1"), signal.SIGKILL)
    assert session.process.wait() == LOST
    assert b"The command may still run on node w1" in session.process.stderr.read()
    assert runs(cluster, LONG)
    cluster.host("w1").start_daemon()
    wait_for("the program has ended", lambda: not runs(cluster, LONG))
    cluster.wait_ready(5)


@pytest.mark.nightly
@spoils_fixtures
def test_program_ends_when_its_node_is_cut_off(cluster: Cluster) -> None:
    session = begin(cluster, "m1")
    cluster.host("w1").cut()
    assert session.process.wait() == LOST
    assert b"node w1 is down. The command may still run" in session.process.stderr.read()
    wait_for("the program has ended", lambda: not runs(cluster, LONG))
    cluster.host("w1").reconnect()
    cluster.wait_ready(5)
