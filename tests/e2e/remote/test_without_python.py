"""Debian machines that have neither Python nor the internet become nodes, and run the README's application."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.checkout import ROOT, copy_checkout
from tests.support.lab.images import build_images, import_flags
from tests.support.servers.versions import THIS_VERSION
from tests.support.system.debian_machine import DebianMachine, build_package
from tests.support.system.new_machines import Machines, laptop, machines, provide_wheels
from tests.support.system.released_machines import RELEASED_LOCK, released_client, using
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

__all__ = ["laptop", "machines"]
PAGE = "<h1>Hello from pyswarm</h1>"
DEPLOY = ("deploy", "--resolve-image=never")
systems = pytest.mark.parametrize("debian_13", [False, True], ids=["debian_12", "debian_13"])


def install_client_from_wheel(laptop: Laptop, folder: Path) -> None:
    tools = {"UV_TOOL_DIR": str(folder / "uv"), "UV_TOOL_BIN_DIR": str(laptop.folder / "bin"), "UV_SYSTEM_CERTS": "1"}
    uv, source = (sys.executable, "-m", "uv"), copy_checkout(folder / "source")
    subprocess.run([*uv, "build", "-q", "--wheel", "--out-dir", folder, source], env=os.environ | tools, check=True)
    shutil.rmtree(source)
    install = [*uv, "tool", "install", "-q", "--python", sys.executable, *folder.glob("*.whl")]
    subprocess.run(install, cwd=folder, env=os.environ | tools, check=True)
    laptop.program = str(laptop.folder / "bin/pyswarm")


def new_hosts(machines: Machines, debian_13: bool, *offers: str) -> list[DebianMachine]:
    engine = ("docker.io", "docker-cli", "docker-buildx") if debian_13 else ("docker.io",)
    packages = (*engine, *offers)
    return [machines.new(name, offers=packages, debian_13=debian_13, only_sshd=True) for name in ("m1", "w1")]


def readme_project(folder: Path) -> Path:
    project = shutil.copytree(ROOT / "examples/hello", folder / "shop")
    compose = re.search(r"(?s)```yaml\n(.*?)```", (ROOT / "README.md").read_text())[1]
    (project / "compose.yml").write_text(compose.replace("shop.example.com", "shop.test"))
    (project / ".env").write_text("POSTGRES_PASSWORD=secret\n")
    return project


def import_images(hosts: list[DebianMachine]) -> None:
    """Give the engines the images of the README's application. The machines reach no registry."""
    (postgres,) = build_images("postgres")
    flags = [flag for flag in import_flags("postgres") if "STOPSIGNAL" not in flag]  # Engine 20.10 refuses it
    for host in hosts:
        host.run("docker", "import", "-", "busybox", input=built_from_busybox())
        host.run("docker", "import", *flags, "-", "postgres:17", input=Path(postgres).read_bytes())


def sql(laptop: Laptop, query: str) -> str:
    return laptop.pyswarm("exec", "shop_db", "psql", "-U", "postgres", "-tAc", query).stdout.strip()


def check_shop_responds(machines: Machines, laptop: Laptop) -> None:
    root = laptop.folder / "root.pem"
    root.write_text(laptop.pyswarm("cert", "root").stdout)
    for address in machines.addresses.values():
        wait_for("the route responds", lambda address=address: PAGE in shop_page(address, root))


def shop_page(address: str, root: Path) -> str:
    curl = ["curl", "-sf", "-m5", "--noproxy", "*", "--cacert", root, "--resolve", f"shop.test:443:{address}"]
    return subprocess.run([*curl, "https://shop.test"], capture_output=True, text=True).stdout


def containers(hosts: list[DebianMachine]) -> list[str]:
    script = "docker ps -q | xargs -r docker inspect -f '{{.Name}} {{.State.StartedAt}}' | sort"
    return [host.run("sh", "-c", script).stdout for host in hosts]


@systems
def test_wheel_and_package_set_up_hosts(machines: Machines, laptop: Laptop, tmp_path: Path, debian_13: bool) -> None:
    hosts, project = new_hosts(machines, debian_13), readme_project(tmp_path)
    install_client_from_wheel(laptop, tmp_path)

    print(laptop.pyswarm("init", "--ssh", "root@m1", cwd=project).stderr)
    print(laptop.pyswarm("node", "add", "--package", str(build_package()), "root@w1").stderr)
    for host in hosts:
        assert not list(host.disk.glob("usr/bin/python*"))
        roots = "import ssl; print(len(ssl.create_default_context().get_ca_certs()))"
        assert int(host.run("/opt/pyswarm/current/bin/python3", "-c", roots).stdout) > 100

    import_images(hosts)
    assert "Available at https://shop.test" in laptop.pyswarm(*DEPLOY, cwd=project).stdout
    check_shop_responds(machines, laptop)
    assert sql(laptop, "select 6 * 7") == "42"


@systems
def test_wheel_and_package_upgrade_the_last_release(
    machines: Machines, laptop: Laptop, tmp_path: Path, debian_13: bool
) -> None:
    hosts, project = new_hosts(machines, debian_13, "python3-venv"), readme_project(tmp_path)
    file = project / "compose.yml"
    file.write_text(re.sub(r"(?s)  smoke:.*?true\n", "", file.read_text()))  # the last release has no smoke tests
    for host in hosts:
        provide_wheels(host.disk, "3.13" if debian_13 else "3.11", tmp_path, RELEASED_LOCK)
    with using(laptop, released_client(tmp_path / "released")):
        laptop.pyswarm("init", "--ssh", "root@m1", cwd=project)
        laptop.pyswarm("node", "add", "root@w1")
        import_images(hosts)
        laptop.pyswarm(*DEPLOY, cwd=project)
        sql(laptop, "create table orders as select 42 as id")
    before = containers(hosts)

    install_client_from_wheel(laptop, tmp_path)
    print(laptop.pyswarm("node", "upgrade", "root@m1").stderr)
    print(laptop.pyswarm("node", "upgrade", "--package", str(build_package()), "root@w1").stderr)

    assert laptop.pyswarm("node", "ls", "--format", "{{.PyswarmVersion}}").lines == [THIS_VERSION] * 2
    check_shop_responds(machines, laptop)
    assert sql(laptop, "select id from orders") == "42"
    assert "No changes" in laptop.pyswarm(*DEPLOY, cwd=project).stdout
    logs = "".join(host.run("journalctl", "-u", "pyswarm").stdout for host in hosts)
    assert containers(hosts) == before, logs
    assert not re.search(r"nodes are down|\[error", logs), logs


def test_host_without_apt_gets_pyswarm_and_is_told_what_it_lacks(machines: Machines, laptop: Laptop) -> None:
    m1 = machines.new("m1", offers=(), only_sshd=True)
    (m1.disk / "usr/bin/apt-get").unlink()
    failed = laptop.run("init", "--ssh", "root@m1")
    print(failed.stderr)
    assert failed.exit == 1
    assert m1.run("pyswarm", "--version").stdout.startswith("pyswarm version")
    for missing in ("Docker", "libnftables", "rsync", "restic", "haproxy"):
        assert missing.lower() in failed.stderr.lower()
