"""Debian machines that have neither Python nor the internet become nodes, and run the README's application."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.checkout import ROOT, copy_checkout
from tests.support.lab.cluster import fetch
from tests.support.system.debian_machine import build_package
from tests.support.system.new_machines import Machines, laptop, machines
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

__all__ = ["laptop", "machines"]
COMPOSE = """
services:
  web:
    build: .
    ports: ["8080:80"]
    x-routes: [{host: shop.test, port: 80}]
    deploy: {replicas: 2}
"""
PAGE = "<h1>Hello from pyswarm</h1>"


def install_client_from_wheel(laptop: Laptop, folder: Path) -> None:
    tools = {"UV_TOOL_DIR": str(folder / "uv"), "UV_TOOL_BIN_DIR": str(laptop.folder / "bin"), "UV_SYSTEM_CERTS": "1"}
    uv, source = (sys.executable, "-m", "uv"), copy_checkout(folder / "source")
    subprocess.run([*uv, "build", "-q", "--wheel", "--out-dir", folder, source], env=os.environ | tools, check=True)
    shutil.rmtree(source)
    install = [*uv, "tool", "install", "-q", "--python", sys.executable, *folder.glob("*.whl")]
    subprocess.run(install, cwd=folder, env=os.environ | tools, check=True)
    laptop.program = str(laptop.folder / "bin/pyswarm")


def shop_page(address: str, root: Path) -> str:
    curl = ["curl", "-sf", "-m5", "--noproxy", "*", "--cacert", root, "--resolve", f"shop.test:443:{address}"]
    return subprocess.run([*curl, "https://shop.test"], capture_output=True, text=True).stdout


@pytest.mark.parametrize("debian_13", [False, True], ids=["debian_12", "debian_13"])
def test_wheel_and_package_set_up_hosts(machines: Machines, laptop: Laptop, tmp_path: Path, debian_13: bool) -> None:
    engine = ("docker.io", "docker-cli", "docker-buildx") if debian_13 else ("docker.io",)
    m1, w1 = (machines.new(name, offers=engine, debian_13=debian_13, only_sshd=True) for name in ("m1", "w1"))
    install_client_from_wheel(laptop, tmp_path)
    project = shutil.copytree(ROOT / "examples/hello", tmp_path / "shop")
    (project / "compose.yml").write_text(COMPOSE)

    print(laptop.pyswarm("init", "--ssh", "root@m1", cwd=project).stderr)
    print(laptop.pyswarm("node", "add", "--package", str(build_package()), "root@w1").stderr)
    for host in (m1, w1):
        assert not list(host.disk.glob("usr/bin/python*"))
        roots = "import ssl; print(len(ssl.create_default_context().get_ca_certs()))"
        assert int(host.run("/opt/pyswarm/current/bin/python3", "-c", roots).stdout) > 100

    m1.run("docker", "import", "-", "busybox", input=built_from_busybox())  # the machines reach no registry
    deployed = laptop.pyswarm("deploy", cwd=project).stdout
    assert "Available at https://shop.test" in deployed
    root = tmp_path / "root.pem"
    root.write_text(laptop.pyswarm("cert", "root").stdout)
    for address in machines.addresses.values():
        assert fetch(address, 8080, timeout=30) == PAGE
        wait_for("the route responds", lambda address=address: PAGE in shop_page(address, root))


def test_host_without_apt_gets_pyswarm_and_is_told_what_it_lacks(machines: Machines, laptop: Laptop) -> None:
    m1 = machines.new("m1", offers=(), only_sshd=True)
    (m1.disk / "usr/bin/apt-get").unlink()
    failed = laptop.run("init", "--ssh", "root@m1")
    print(failed.stderr)
    assert failed.exit == 1
    assert m1.run("pyswarm", "--version").stdout.startswith("pyswarm version")
    for missing in ("Docker", "libnftables", "rsync", "restic", "haproxy"):
        assert missing.lower() in failed.stderr.lower()
