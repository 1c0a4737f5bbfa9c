"""A laptop uses a cluster through SSH: as a member of the socket's group, and while managers are off."""

import os
import signal
import subprocess
from contextlib import ExitStack

import pytest

from tests.support.lab.cluster import PYSWARM, end, new_hosts
from tests.support.system.ssh import GROUP, MEMBER, OTHER_USER, Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

COMPOSE = """
services:
  web: {image: busybox, command: [sh, -c, "echo started; exec sleep 1d"], stop_grace_period: 1s}
"""


@pytest.fixture
def laptop(tmp_path):
    (tmp_path / "compose.yml").write_text(COMPOSE)
    return Laptop(tmp_path)


@pytest.mark.parametrize(("forwarding", "program"), [("no", "sshd"), ("yes", "pyswarm")])
def test_member_of_the_group_deploys_with_one_login_and_others_are_refused(laptop, tmp_path, forwarding, program):
    with new_hosts(managers=1, workers=0) as cluster:
        host = cluster.host("m1")
        daemon = host.command(PYSWARM, "daemon", "--socket-group", GROUP)
        with subprocess.Popen(daemon) as running, laptop.sshd(host, f"DisableForwarding {forwarding}") as m1:
            try:
                wait_for("the daemon responds", cluster.api("m1").is_up)
                cluster.init()
                member = ("-H", f"ssh://{MEMBER}@m1")
                laptop.pyswarm(*member, "stack", "deploy", "--detach=false", "-c", "compose.yml", "shop", cwd=tmp_path)
                assert m1.logins == 1
                assert (
                    f"by {MEMBER} on m1 with {program}"
                    in laptop.pyswarm(*member, "service", "history", "shop_web").stdout
                )
                refused = laptop.run("-H", f"ssh://{OTHER_USER}@m1", "service", "ls")
                assert (refused.exit, f"`usermod -aG {GROUP} {OTHER_USER}`" in refused.stderr) == (1, True)
            finally:
                end(running)


def test_context_uses_another_manager_and_ctrl_c_leaves_no_ssh_process(laptop, tmp_path):
    with new_hosts(managers=3, workers=0) as cluster, ExitStack() as stack:
        cluster.form()
        servers = [stack.enter_context(laptop.sshd(host)) for host in cluster.hosts]
        laptop.pyswarm("context", "create", "shop", *(server.url for server in servers))
        laptop.pyswarm("context", "use", "shop")

        def manager() -> str:
            return laptop.pyswarm("info", "--format", "{{.Name}}").stdout.strip()

        assert manager() == "m1"
        cluster.host("m1").poweroff()
        cluster.leader()
        assert manager() == "m2"
        laptop.pyswarm("stack", "deploy", "--detach=false", "-c", "compose.yml", "shop", cwd=tmp_path)
        assert laptop.pyswarm("exec", "shop_web", "echo", "inside").stdout == "inside\n"
        with laptop.start("service", "logs", "--follow", "--raw", "shop_web") as logs:
            assert logs.stdout.readline() == "started\n"
            os.killpg(logs.pid, signal.SIGINT)
        wait_for("ssh has ended", lambda: not laptop.processes())

        cluster.host("m1").poweron()
        wait_for("m1 is back", lambda: cluster.nodes("m2")["m1"]["ManagerStatus"]["Reachability"] == "reachable")
        cluster.pyswarm("m3", "node", "demote", "m2")
        wait_for("m2 is a worker", lambda: not cluster.api("m2").get("/info")["Swarm"]["ControlAvailable"])
        assert manager() == "m3"
        laptop.pyswarm("backup", "--passphrase-file", "-", "backup", stdin="a long passphrase\n", cwd=tmp_path)
        assert (tmp_path / "backup").stat().st_size > 1000
