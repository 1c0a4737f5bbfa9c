"""The README's first example, on Debian machines with systemd that never get a Docker Engine."""

import base64
import json
import re
import shutil

import pytest

from tests.e2e.native.registry_files import RegistryFiles, layer, member
from tests.support.lab.cluster import fetch
from tests.support.lab.images import EXAMPLES
from tests.support.lab.stored_images import BUSYBOX
from tests.support.servers.engine import engine
from tests.support.servers.registry import ADDRESS, PASSWORD, USER, registry_command
from tests.support.system.debian_machine import build_package
from tests.support.system.new_machines import laptop, machines
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

__all__ = ["engine", "laptop", "machines"]
PROGRAMS = ("conmon", "crun", "runc", "podman", "skopeo", "tini")


def deploy_first_example(laptop, engine, folder, address):
    project = shutil.copytree(EXAMPLES / "hello", folder / "hello")
    laptop.pyswarm("stack", "deploy", "--detach=false", "hello", cwd=project, environment={"DOCKER_HOST": engine.url})
    page = (project / "www/index.html").read_text().strip()
    wait_for("the page is served", lambda: fetch(address, 8080) == page)


def test_first_example_runs_and_outlives_a_restart_of_the_unit(machines, laptop, engine, tmp_path):
    m1, w1 = (machines.new(name, has_engine=False, offers=PROGRAMS) for name in ("m1", "w1"))
    laptop.pyswarm("init", "--ssh", "root@m1", "--executor", "native")
    # The package starts the daemon at once, with the default executor.
    laptop.pyswarm("node", "add", "--package", str(build_package()), "--executor", "native", "root@w1")
    nodes = laptop.pyswarm("node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.EngineVersion}}").stdout
    assert nodes == "m1 Ready native\nw1 Ready native\n"
    assert not any(machine.run("sh", "-c", "command -v dockerd", check=False).stdout for machine in (m1, w1))

    deploy_first_example(laptop, engine, tmp_path, machines.addresses["w1"])

    server = w1.run("pgrep", "--oldest", "httpd").stdout
    restart_daemon(w1)
    assert w1.run("pgrep", "--oldest", "httpd").stdout == server
    assert "native, with conmon" in w1.run("pyswarm", "check").stdout

    w1.run("apt-get", "purge", "-y", "podman", "conmon")
    checked = w1.run("pyswarm", "check", check=False)
    assert checked.returncode == 1
    assert all(f"run `apt install {name}`" in checked.stdout for name in ("podman", "conmon"))

    w1.run("pyswarm", "leave")
    w1.run("apt-get", "purge", "-y", "pyswarm")
    assert w1.run("ls", "/var/lib/pyswarm").stdout == "native\n"


def test_services_run_on_debian_13_with_its_own_podman_conmon_and_runtimes(machines, laptop, engine, tmp_path):
    m1 = machines.new("m1", has_engine=False, offers=PROGRAMS, debian_13=True)
    laptop.pyswarm("init", "--ssh", "root@m1", "--executor", "native")
    assert m1.run("podman", "--version").stdout.startswith("podman version 5.")
    assert not m1.run("sh", "-c", "command -v dockerd", check=False).stdout
    deploy_first_example(laptop, engine, tmp_path, machines.addresses["m1"])
    laptop.pyswarm("stack", "rm", "hello")

    image = serve_image(m1, layer(member("data"), ("data/log", b"image\n")))
    use_service(m1, image, "crun")
    m1.run("apt-get", "purge", "-y", "crun")
    restart_daemon(m1)
    use_service(m1, image, "runc")


def restart_daemon(machine):
    machine.run("systemctl", "restart", "pyswarm")
    wait_for("the daemon is back", lambda: "Swarm: active" in machine.run("pyswarm", "info", check=False).stdout)


def serve_image(machine, top_layer):
    """Run a registry with a password on the machine, log in, and return the name of the registry's image."""
    folder = machine.disk / "srv/registry"
    folder.mkdir()
    program, *_ = registry_command(folder, ADDRESS)
    config = folder / "config.yml"
    config.write_text(config.read_text().replace(str(machine.disk), ""))
    RegistryFiles(folder, ADDRESS).add("app:1", BUSYBOX, top_layer)
    shutil.copy(shutil.which(program), folder)
    machine.run("systemd-run", f"/srv/registry/{program}", "serve", "/srv/registry/config.yml")
    wait_for("the registry listens", lambda: machine.run("ss", "-Hltn", "sport = 5000").stdout)
    login = {"auths": {ADDRESS: {"auth": base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()}}}
    (machine.disk / "root/.docker").mkdir()
    (machine.disk / "root/.docker/config.json").write_text(json.dumps(login))
    return f"{ADDRESS}/app:1"


def use_service(machine, image, runtime):
    """Check a pull, logs, exec, a health check, a volume and a restart of the daemon, with a new service."""

    def pyswarm(*arguments, check=True):
        return machine.run("pyswarm", *arguments, check=check)

    def tasks():
        return pyswarm("service", "ps", "--no-trunc", "--format={{.CurrentState}} {{.Error}}", runtime).stdout

    assert f"native, with conmon, {runtime}" in pyswarm("check").stdout
    health = ("--health-cmd=test ! -e /sick", "--health-interval=1s", "--health-retries=2")
    flags = (f"--name={runtime}", f"--mount=source={runtime},target=/data", "--init", "--restart-delay=0s", *health)
    script = "echo start >> /data/log; echo out; echo error >&2; exec sleep 1000"
    pyswarm("service", "create", "--quiet", "--with-registry-auth", *flags, image, "sh", "-c", script)
    assert "@sha256:" in pyswarm("service", "inspect", runtime).stdout
    assert f"bin/{runtime} " in machine.run("pgrep", "--list-full", "conmon").stdout

    restart_daemon(machine)
    wait_for("the agent is connected again", lambda: pyswarm("service", "logs", runtime, check=False).stdout)
    logs = pyswarm("service", "logs", "--raw", runtime)
    assert (logs.stdout, logs.stderr) == ("out\n", "error\n")
    done = pyswarm("exec", runtime, "sh", "-c", "cat /data/log; exit 3", check=False)
    assert (done.returncode, done.stdout) == (3, "image\nstart\n")

    pyswarm("exec", runtime, "touch", "/sick")
    wait_for("the unhealthy task is replaced", lambda: re.match(r"Running.*\nFailed.*unhealthy", tasks()))
    assert pyswarm("exec", runtime, "cat", "/data/log").stdout == "image\nstart\nstart\n"

    pyswarm("service", "rm", runtime)
    wait_for("the containers have ended", lambda: machine.run("pgrep", "conmon", check=False).returncode == 1)
