"""The README's first example, on Debian machines with systemd that never get a Docker Engine."""

import shutil

from tests.support.debian_machine import build_package
from tests.support.engine import engine
from tests.support.images import EXAMPLES
from tests.support.lab import SLOW_HEARTBEAT, fetch
from tests.support.new_machines import laptop, machines
from tests.support.waiting import wait_for

__all__ = ["engine", "laptop", "machines"]
PROGRAMS = ("conmon", "crun", "runc", "podman", "skopeo", "tini")


def test_01_first_example_runs_and_outlives_a_restart_of_the_unit(machines, laptop, engine, tmp_path):
    m1, w1 = (machines.new(name, has_engine=False, offers=PROGRAMS) for name in ("m1", "w1"))
    laptop.pyswarm("init", "--ssh", "root@m1", "--executor", "native", *SLOW_HEARTBEAT)
    # The package starts the daemon at once, with the default executor.
    laptop.pyswarm("node", "add", "--package", str(build_package()), "--executor", "native", "root@w1")
    nodes = laptop.pyswarm("node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.EngineVersion}}").stdout
    assert nodes == "m1 Ready native\nw1 Ready native\n"
    assert not any(machine.run("sh", "-c", "command -v dockerd", check=False).stdout for machine in (m1, w1))

    project = shutil.copytree(EXAMPLES / "hello", tmp_path / "hello")
    laptop.pyswarm("stack", "deploy", "--detach=false", "hello", cwd=project, environment={"DOCKER_HOST": engine.url})
    page = (project / "www/index.html").read_text().strip()
    wait_for("the page is served", lambda: fetch(machines.addresses["w1"], 8080) == page)

    server = w1.run("pgrep", "--oldest", "httpd").stdout
    w1.run("systemctl", "restart", "pyswarm")
    wait_for("the daemon is back", lambda: "Swarm: active" in w1.run("pyswarm", "info", check=False).stdout)
    assert w1.run("pgrep", "--oldest", "httpd").stdout == server
    assert "native, with conmon" in w1.run("pyswarm", "check").stdout

    w1.run("apt-get", "purge", "-y", "podman", "conmon")
    checked = w1.run("pyswarm", "check", check=False)
    assert checked.returncode == 1
    assert all(f"run `apt install {name}`" in checked.stdout for name in ("podman", "conmon"))

    w1.run("pyswarm", "leave")
    w1.run("apt-get", "purge", "-y", "pyswarm")
    assert w1.run("ls", "/var/lib/pyswarm").stdout == "native\n"
