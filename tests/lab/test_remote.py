"""Commands from a laptop, through real SSH servers on the hosts."""

import os
import signal

import pytest

from tests.support.lab import fetch
from tests.support.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab


@pytest.fixture
def laptop(tmp_path):
    return Laptop(tmp_path)


@pytest.fixture(scope="module")
def web(cluster):
    serve = "echo started; mkdir /www; echo hello >/www/index.html; exec httpd -f -h /www"
    flags = ("--name", "web", "--detach", "--constraint", "node.role==worker", "--stop-grace-period", "1s")
    cluster.pyswarm("m1", "service", "create", *flags, "busybox", "sh", "-c", serve)
    cluster.wait_running("web", 1)


@pytest.mark.parametrize("forwarding", ["DisableForwarding no", "DisableForwarding yes"])
def test_streams_work_with_one_login_each_and_leave_no_process(cluster, web, laptop, forwarding):
    with laptop.sshd(cluster.host("m1"), forwarding) as m1:
        text = "line\n" * 200_000
        done = laptop.run("-H", m1.url, "exec", "-i", "web", "sh", "-c", "cat; echo end >&2; exit 7", stdin=text)
        assert (done.exit, done.stdout == text, done.stderr) == (7, True, "end\n")
        assert laptop.processes() == []

        with laptop.start("-H", m1.url, "service", "logs", "--follow", "--raw", "web") as logs:
            assert logs.stdout.readline() == "started\n"
            assert laptop.processes()
            os.killpg(logs.pid, signal.SIGINT)
            assert logs.wait() == 130
        wait_for("ssh has ended after Ctrl-C", lambda: not laptop.processes())

        with laptop.start("-H", m1.url, "port-forward", "web", ":80") as forward:
            port = int(forward.stdout.readline().split()[0].rpartition(":")[2])
            assert [fetch("127.0.0.1", port, timeout=30) for _ in range(2)] == ["hello"] * 2
            forward.kill()
        wait_for("ssh has ended after a kill", lambda: not laptop.processes())
        assert m1.logins == 3
