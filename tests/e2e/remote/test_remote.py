"""Commands from a laptop, through real SSH servers on the hosts."""

import os
import signal

import pytest

from core.model.tunnels import PORT
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import fetch
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release]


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


@spoils_fixtures
def test_node_add_makes_a_host_ready_and_a_second_call_changes_nothing(cluster, laptop):
    cluster.pyswarm("w2", "leave")
    cluster.pyswarm("m1", "node", "rm", "--force", "w2")
    with laptop.sshd(cluster.host("m1")) as m1, laptop.sshd(cluster.host("w2")) as w2:
        add = ("-H", m1.url, "node", "add", "--advertise-addr", "eth0", "root@w2")
        first = laptop.pyswarm(*add)
        node = cluster.nodes()["w2"]
        assert (first.stdout, node["Status"]["State"], node["Spec"]["Role"]) == ("w2\n", "ready", "worker")
        assert first.stderr.endswith(f"w2: joining as a worker\nw2: ready as worker w2 ({node['ID']})\n")
        assert (m1.logins, w2.logins) == (1, 1)

        assert "nothing was changed" in laptop.pyswarm(*add).stderr
        assert cluster.nodes()["w2"]["ID"] == node["ID"]
        other_role = laptop.run(*add, "--role", "manager")
        assert (other_role.exit, f"`pyswarm -H {m1.url} node promote {node['ID']}`" in other_role.stderr) == (1, True)

        repeated = laptop.pyswarm("init", "--ssh", "root@m1", "--encrypt-networks").stderr
        assert "nothing was changed" in repeated
        assert "`pyswarm update --encrypt-networks` converts a running one" in repeated
        assert "w2" in laptop.pyswarm("node", "ls").stdout
        worker = laptop.run("init", "--ssh", "root@w2")
        assert (worker.exit, "it is a worker of a cluster" in worker.stderr) == (1, True)
        assert laptop.pyswarm("context", "ls", "-q").stdout == "default\nm1\n"
    assert laptop.processes() == []


@pytest.mark.nightly
@spoils_fixtures
def test_node_add_and_explain_name_a_udp_port_that_a_firewall_outside_the_hosts_closes(cluster, laptop):
    def said(name, *command):
        return " ".join(cluster.pyswarm(name, *command, check=False).split())

    cluster.pyswarm("w2", "leave")
    cluster.pyswarm("m1", "node", "rm", "--force", "w2")
    m1, w2 = cluster.host("m1"), cluster.host("w2")
    # pyswarm does not read the rules of this hook, just as it cannot read those of a provider.
    chain = f"type filter hook prerouting priority -400; udp dport {PORT} drop;"
    w2.run("nft", f"table ip provider {{ chain closed {{ {chain} }}; }}")
    try:
        with laptop.sshd(m1) as manager, laptop.sshd(w2):
            added = laptop.run("-H", manager.url, "node", "add", "--advertise-addr", "eth0", "root@w2")
        closed = f"do not reach UDP port {PORT} of"
        assert (added.exit, closed in added.stderr, "(security group)" in added.stderr) == (1, True, True), added
        assert closed in said("w2", "check")
        wait_for("explain names the port", lambda: closed in said("m1", "explain", "--filter", "code=data-path"))
    finally:
        w2.run("nft", "delete table ip provider")
    wait_for("the warning ends", lambda: "do not reach" not in said("m1", "explain"), 120)
