"""`pyswarm dev stall` suspends a host's daemon, and always resumes it."""

import signal
from collections.abc import Iterator

import psutil
import pytest

from tests.support.lab.cluster import Cluster, fetch, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(600)]
PORT = 8080


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    """Return the node m1, which runs a web server, and the host w1, which has no daemon."""
    with new_hosts(managers=1, workers=1) as cluster:
        cluster.form(hosts=[cluster.host("m1")])
        cluster.serve("web", 1, PORT, "m1", "--no-resolve-image")
        cluster.answers(cluster.host("m1"), PORT, 1)
        yield cluster


def is_suspended(hosts: Cluster) -> bool:
    return psutil.Process(hosts.daemon("m1")).status() == psutil.STATUS_STOPPED


def test_daemon_is_resumed_after_the_seconds(hosts: Cluster) -> None:
    with hosts.start_dev("stall", "m1", "2.5") as command:
        wait_for("the daemon is suspended", lambda: is_suspended(hosts))
        output = command.communicate()[0]
    assert (command.returncode, output) == (0, "m1\n")
    assert not is_suspended(hosts)


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP], ids=lambda ending: ending.name)
def test_container_keeps_serving_and_a_signal_resumes_the_daemon(hosts: Cluster, ending: signal.Signals) -> None:
    with hosts.start_dev("stall", "m1", "300") as command:
        wait_for("the daemon is suspended", lambda: is_suspended(hosts))
        response = fetch(hosts.host("m1").address, PORT, timeout=30)
        command.send_signal(ending)
        output = command.communicate()[0]
    assert response
    assert (command.returncode, output) == (128 + ending, "Interrupted: the daemon of m1 runs again.\n")
    assert not is_suspended(hosts)


@pytest.mark.parametrize(
    ("host", "seconds", "error"),
    [
        ("m9", "1", "there is no host 'm9'; existing hosts: m1, w1"),
        ("w1", "1", "no pyswarm daemon runs on w1"),
        *(("m1", text, f"invalid seconds '{text}': write a number") for text in ("0", "-1", "4s", "nan", "inf")),
    ],
)
def test_bad_input_is_refused(hosts: Cluster, host: str, seconds: str, error: str) -> None:
    with hosts.start_dev("stall", host, seconds) as command:
        output = command.communicate()[0]
    assert command.returncode == 1
    assert error in output
