"""The Debian package on one machine with systemd and a Docker Engine, and on clusters that Vagrant creates.

The machines are containers or namespaces of this machine. They cannot reach this machine's network.
"""

import os
import re
import shutil
import subprocess
import time
import tomllib
from pathlib import Path

import pytest

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.checkout import copy_checkout
from tests.support.lab.cluster import PYSWARM
from tests.support.lab.images import BUILD, build_images
from tests.support.servers.engine import PrivateEngine
from tests.support.system.cgroups import SEPARATE_CONTROLLERS
from tests.support.system.debian_machine import ADDRESS, RECIPE, SERVE, DebianMachine, build_package, with_version
from tests.support.system.downloads import provide_downloads
from tests.support.system.new_machines import provide_packages
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

PROJECT = Path(__file__).parents[2]
NEWER = "99.0"


@pytest.fixture(scope="module")
def package():
    return build_package()


@pytest.fixture
def machine(tmp_path):
    machine = DebianMachine(tmp_path / "disk")
    machine.install_system()
    try:
        machine.boot()
        yield machine
    finally:
        machine.poweroff()


def install(machine: DebianMachine, package: Path) -> None:
    (machine.disk / "root/pyswarm.deb").write_bytes(package.read_bytes())
    machine.run("apt-get", "install", "-y", "/root/pyswarm.deb")


def wait_for_task(machine: DebianMachine) -> None:
    """Wait until the daemon answers and reports the running task."""
    command = ("pyswarm", "service", "ps", "--format", "{{.CurrentState}}", "web")
    wait_for("a running task", lambda: machine.run(*command, check=False).stdout.startswith("Running"))


def test_version_of_the_package_sorts_between_the_last_and_the_next_release(package):
    field = subprocess.run(["dpkg-deb", "-f", package, "Version"], capture_output=True, text=True, check=True)
    version = field.stdout.strip()
    release, is_development, _ = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"][
        "version"
    ].partition(".dev")
    for relation, other in (("gt", "0.2.0+20261226101728.11e3d066"), ("lt" if is_development else "ge", release)):
        assert subprocess.run(["dpkg", "--compare-versions", version, relation, other]).returncode == 0, version


def test_containers_survive_upgrade_and_removal_of_the_package(machine, package, tmp_path):
    own = machine.disk / "opt/pyswarm"
    pip_files = [own / name for name in ("bin/pip", "pyvenv.cfg", ".gitignore", "lib/python3.11/pip.py")]
    for file in pip_files:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    shutil.copy(package, machine.disk / "root/first.deb")
    machine.run("dpkg", "--unpack", "/root/first.deb")
    assert all(map(Path.exists, pip_files)), "the daemon of an earlier installation with pip still needs its files"
    machine.run("dpkg", "--configure", "pyswarm")
    assert not any(map(Path.exists, pip_files))
    (machine.disk / "root/first.deb").unlink()
    assert machine.run("systemctl", "is-enabled", "pyswarm").stdout == "enabled\n"
    assert (machine.disk / "etc/needrestart/conf.d/pyswarm.conf").exists()
    complete = "source /usr/share/bash-completion/completions/pyswarm; COMP_LINE='pyswarm serv' COMP_POINT=12; "
    completed = machine.run("bash", "-c", complete + "_pyswarm_completion pyswarm; echo ${COMPREPLY[@]}")
    assert completed.stdout == "service\n"
    manual = machine.run("zcat", "/usr/share/man/man1/pyswarm-service-create.1.gz").stdout
    assert "\\-\\-replicas UINT\nNumber of tasks" in manual

    machine.run("docker", "import", "--change", 'CMD ["sleep", "1d"]', "-", "app", input=built_from_busybox())
    machine.run("pyswarm", "init", "--advertise-addr", ADDRESS)
    assert machine.run("stat", "-c", "%a %G", "/run/pyswarm/pyswarm.sock").stdout == "660 pyswarm\n"
    mount = "--mount=type=bind,src=/var/run/docker.sock,dst=/docker.sock"
    machine.run("pyswarm", "service", "create", "--name", "web", "--detach", mount, "app")
    wait_for_task(machine)
    (container,) = machine.run("docker", "ps", "-q").stdout.split()

    install(machine, with_version(package, NEWER, tmp_path / "newer"))
    wait_for_task(machine)
    assert machine.run("pyswarm", "version", "--format", "{{.Server.Version}}").stdout == f"{NEWER}\n"
    assert machine.run("docker", "ps", "-q").stdout.split() == [container]
    relay = ("pgrep", "--list-full", "--full", "ingress.relay")
    wait_for("the relay is of the new version", lambda: f"/{NEWER}-" in machine.run(*relay, check=False).stdout)
    pid = machine.run("docker", "inspect", "--format", "{{.State.Pid}}", container).stdout.strip()
    assert "web" in machine.run("docker", "--host", f"unix:///proc/{pid}/root/docker.sock", "service", "ls").stdout

    removed = machine.run("apt-get", "remove", "-y", "pyswarm").stdout
    assert "containers keep running, and its state stays in /var/lib/pyswarm" in removed
    processes = ("sh", "-c", "cat /proc/[0-9]*/cmdline | tr '\\0' ' '")
    wait_for("pyswarm's processes have ended", lambda: "/opt/pyswarm" not in machine.run(*processes).stdout)
    assert not (machine.disk / "opt/pyswarm").exists()
    assert (machine.disk / "var/lib/pyswarm/node.json").exists()
    assert machine.run("docker", "ps", "-q").stdout.split() == [container]

    machine.run("apt-get", "purge", "-y", "pyswarm")
    assert machine.run("find", "/etc", "/run", "/usr", "/var", "-name", "*pyswarm*").stdout == ""


def test_systemd_restarts_a_daemon_that_hangs_and_no_other(machine, package):
    def shown(name: str) -> str:
        return machine.run("systemctl", "show", "--value", f"--property={name}", "pyswarm").stdout.strip()

    install(machine, package)
    assert shown("WatchdogUSec") == "2min"
    shorter = machine.disk / "etc/systemd/system/pyswarm.service.d/watchdog.conf"
    shorter.parent.mkdir()
    shorter.write_text("[Service]\nWatchdogSec=20\n")
    machine.run("docker", "import", "--change", 'CMD ["sleep", "1d"]', "-", "app", input=built_from_busybox())
    machine.run("pyswarm", "init", "--advertise-addr", ADDRESS)
    machine.run("pyswarm", "service", "create", "--name", "web", "app")
    containers = machine.run("docker", "ps", "-q").stdout
    machine.run("sh", "-c", "systemctl daemon-reload && systemctl restart pyswarm")
    pid = shown("MainPID")
    time.sleep(30)
    assert shown("MainPID") == pid

    machine.run("sh", "-c", f"kill -STOP {pid}")
    wait_for("systemd has started another daemon", lambda: shown("MainPID") not in (pid, "0"))
    wait_for_task(machine)
    assert machine.run("docker", "ps", "-q").stdout == containers


needs_vagrant = pytest.mark.skipif(shutil.which("vagrant") is None, reason="install the package vagrant")


def environment(folder: Path) -> dict[str, str]:
    """Return environment variables with which Vagrant keeps its files in `folder`."""
    return os.environ | {"VAGRANT_HOME": str(folder / "home"), "VAGRANT_DOTFILE_PATH": str(folder / "state")}


@needs_vagrant
def test_vagrantfile_is_valid(tmp_path):
    def validate(**settings: str) -> subprocess.CompletedProcess[str]:
        command = ["vagrant", "validate", "--ignore-provider"]
        variables = environment(tmp_path) | settings
        return subprocess.run(command, cwd=PROJECT / "vagrant", env=variables, capture_output=True, text=True)

    valid = validate(PYSWARM_MANAGERS="1", PYSWARM_WORKERS="1")
    assert valid.returncode == 0, valid.stderr
    assert "w1" in valid.stdout
    assert "m2" not in valid.stdout
    invalid = validate(PYSWARM_PROVIDER="vmware", PYSWARM_MANAGERS="abc", PYSWARM_WORKERS="10", PYSWARM_NETWORK="10.1")
    assert invalid.returncode != 0
    for message in (
        "PYSWARM_PROVIDER must be one of: virtualbox, libvirt, docker",
        "PYSWARM_MANAGERS must be a number from 1 to 9, such as 3",
        "PYSWARM_WORKERS must be a number from 0 to 9, such as 2",
        "PYSWARM_NETWORK must be the first three numbers of an IPv4 address, such as 192.168.56",
    ):
        assert message in invalid.stderr
    assert "PYSWARM_NATIVE must list some of: m1, m2, m3, w1, w2" in validate(PYSWARM_NATIVE="m3, w3").stderr


class Machines:
    """The machines that Vagrant creates from a copy of the clone: containers in a private Docker Engine."""

    def __init__(self, engine: PrivateEngine, folder: Path) -> None:
        self.project = folder / "project"
        self._engine = engine
        self.environment = environment(folder) | {
            "DOCKER_HOST": engine.url,
            "PYSWARM_PROVIDER": "docker",
            "PYSWARM_SERVICE_IMAGE": "web",
        }
        copy_checkout(self.project)
        self.docker("import", "--change", SERVE, "-", "web", input=built_from_busybox())
        images = self.project / "vagrant/images"
        images.mkdir()
        self.docker("save", "--output", str(images / "web.tar"), "web", "busybox")

    def docker(self, *arguments: str, input: bytes | None = None) -> str:
        """Run Docker's client with the engine that runs the machines as containers. Return the client's output."""
        done = subprocess.run(
            ["docker", *arguments], input=input, env=self.environment, stdout=subprocess.PIPE, check=True
        )
        return done.stdout.decode()

    def stop(self) -> None:
        """Stop the machines, so that their engines remove the cgroups of their containers from this host."""
        if running := self.docker("ps", "--quiet").split():
            self.docker("stop", "-t", "60", *running)

    def offer_downloads(self) -> None:
        """Add folders to the machines' image that stand for Debian's mirror, conda-forge and PyPI."""
        disk = self.project.with_name("downloads")
        disk.mkdir()
        (archive,) = build_images(str(RECIPE))
        read = ("./etc/apt", "./var/lib/dpkg/status")
        subprocess.run(["tar", "-C", disk, "-xf", archive, *read], check=True)
        provide_packages(disk, ["apt-get"], ["python3-venv"])
        provide_downloads(disk)
        self.docker("create", "--name", "offering", RECIPE.name)
        self.docker("cp", f"{disk}/.", "offering:/")
        self.docker("commit", "offering", RECIPE.name)
        self.docker("rm", "offering")

    def install_in_image(self, package: Path) -> None:
        """Install the package in the machines' image. Vagrant then need not install it on each machine."""
        (self.project / "dist").mkdir()
        shutil.copy(package, self.project / "dist")
        folders = (f"--volume={self.project}/dist:/pyswarm/dist", f"--volume={self.project}/vagrant/install:/install")
        self.docker("run", "--name", "installed", *folders, RECIPE.name, "/install")
        self.docker("commit", "--change", 'CMD ["/sbin/init"]', "installed", RECIPE.name)
        self.docker("rm", "installed")

    def vagrant(self, *arguments: str, check: bool = True) -> str:
        """Run Vagrant, and return its output and errors."""
        return self.run("vagrant", *arguments, check=check)

    def on(self, name: str, *command: str, check: bool = True) -> str:
        """Run a command as root on a machine."""
        identity = (self.environment["VAGRANT_DOTFILE_PATH"], "machines", name, "docker", "id")
        return self.run("docker", "exec", Path(*identity).read_text(), *command, check=check)

    def accept(self, *arguments: str, workers: int) -> str:
        """Run `vagrant/accept`, and return its output."""
        self.environment["PYSWARM_WORKERS"] = str(workers)
        return self.run("./accept", *arguments, check=True)

    def run(self, *command: str, check: bool = True) -> str:
        """Run a command on the host, in the folder `vagrant/`, and return its output and errors."""
        pipe = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "stdin": subprocess.DEVNULL}
        process = self._engine.run(*command, cwd=self.project / "vagrant", env=self.environment, **pipe)
        output = process.communicate()[0].decode()
        print("$", *command)
        print(output)
        assert not check or process.returncode == 0, output
        return output


def mounted_controllers() -> set[str]:
    """Return the cgroup v1 controllers that are mounted on this host."""
    rows = [line.split() for line in Path("/proc/cgroups").read_text().splitlines()[1:]]
    return {name for name, hierarchy, *_ in rows if hierarchy != "0"}


@pytest.fixture
def machines(tmp_path):
    build_images(str(RECIPE))
    controllers = mounted_controllers()
    engine = PrivateEngine(setup=SEPARATE_CONTROLLERS)
    try:
        subprocess.run([BUILD, RECIPE], env=os.environ | {"DOCKER_HOST": engine.url}, check=True)
        machines = Machines(engine, tmp_path)
        machines.offer_downloads()
        yield machines
        machines.stop()
    finally:
        engine.close()
    assert mounted_controllers() == controllers, "the machines have mounted cgroup controllers on the host"


def assert_tokens_are_in_no_file(machines: Machines, output: str) -> None:
    for role in ("manager", "worker"):
        token = machines.on("m1", "pyswarm", "join-token", "-q", role).strip()
        assert token not in output
        assert not subprocess.run(["grep", "-rlF", token, machines.project.parent], capture_output=True).stdout
        assert not machines.on("m2", "grep", "-rslF", token, "/pyswarm", "/tmp", "/run", check=False)


@needs_vagrant
def test_vagrant_cluster_elects_another_leader_while_the_first_is_halted(machines, package):
    machines.install_in_image(package)
    output = machines.accept("--short", workers=0)
    assert output.endswith(" has returned\n")  # on a busy host, the halted leader may be another manager than m1
    assert_tokens_are_in_no_file(machines, output)


@needs_vagrant
def test_vagrant_cluster_is_accepted_after_a_failed_installation(machines, package):
    installed = machines.project / "dist" / package.name
    installed.parent.mkdir()
    installed.write_text("no package")
    assert machines.vagrant("up", check=False).count("Creating the container") == 1, "a machine came up after m1 failed"
    shutil.copy(package, installed)
    assert "pyswarm is not installed" in machines.vagrant("up", "m1", check=False)
    machines.vagrant("rsync", "m1")
    output = machines.vagrant("provision", "m1") + machines.accept(workers=2)
    assert output.endswith("All checks have passed\n")
    assert_tokens_are_in_no_file(machines, output)


@needs_vagrant
def test_plain_clone_gives_a_cluster_to_which_the_host_deploys(machines: Machines, tmp_path: Path) -> None:
    machines.environment |= {"PYSWARM_MANAGERS": "1", "PYSWARM_WORKERS": "1"}
    machines.vagrant("up")
    machines.on("w1", "restic", "version")

    laptop = Laptop(tmp_path)
    (laptop.folder / "bin/pyswarm").symlink_to(PYSWARM)
    settings = laptop.folder / ".ssh/config"
    settings.parent.mkdir()
    settings.symlink_to(laptop.folder / "ssh_config")
    own_settings = "Host other\nUser me\n"
    settings.write_text(own_settings)
    machines.environment |= laptop.environment
    machines.environment.pop("XDG_CONFIG_HOME", None)
    machines.run("./connect")
    machines.run("./connect")
    assert settings.read_text().partition("\n")[2] == own_settings
    assert machines.run("pyswarm", "node", "ls", "--format", "{{.Hostname}} {{.Status}}") == "m1 Ready\nw1 Ready\n"

    manual = (PROJECT / "docs/reference/vagrant.md").read_text()
    (deploy,) = re.findall(r"(?m)^    (.*pyswarm stack deploy.*)", manual)
    machines.run("env", "-u", "DOCKER_HOST", "sh", "-c", deploy)
    curl = ("curl", "-fs", "--noproxy", "*", "--retry", "10", "--retry-all-errors")
    assert "Hello from pyswarm" in machines.run(*curl, "http://192.168.56.21:8081")
    machines.run(*curl, "http://192.168.56.11:8080")
