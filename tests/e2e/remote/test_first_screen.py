"""The README's first commands, and the life of that cluster, on Debian 13 machines that have only an SSH server.

The machines get Debian 13's engine, with the containerd image store. If PYSWARM_TEST_ENGINE names a folder with
another engine's files, they get those over it.
"""

import fcntl
import json
import os
import re
import shlex
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.lab.cluster import fetch
from tests.support.system.debian_machine import build_package
from tests.support.system.new_machines import laptop, machines
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

__all__ = ["laptop", "machines"]
PROJECT = Path(__file__).parents[3]
HELLO = PROJECT / "examples/hello"
ENGINE = ("docker.io", "docker-cli", "docker-buildx")
OTHER_ENGINE = os.environ.get("PYSWARM_TEST_ENGINE")
SHOP = """
services:
  web:
    build: .
    init: true
    volumes: [data:/data]
    command: [sh, -c, "test -e /data/index.html || hostname >/data/index.html; exec httpd -f -h /data"]
    x-routes: [{host: shop.test, port: 80}]
volumes: {data: }
"""
BACKUPS = "/srv/backups"


def first_screen():
    """Return the README's commands that set up the machines. tests/e2e/examples/test_guides.py runs the others."""
    lines = re.search(r"(?s)```sh\n(.*?)pyswarm router", (PROJECT / "README.md").read_text())[1]
    lines = lines.replace("root@192.0.2.1", "root@m1").replace("root@192.0.2.2", "root@w1")
    return [shlex.split(line, comments=True) for line in lines.splitlines()]


def new_host(machines, name):
    host = machines.new(name, offers=ENGINE, debian_13=True, only_sshd=True)
    assert not [program for program in ("python3", "docker", "rsync") if (host.disk / "usr/bin" / program).exists()]
    (host.disk / "etc/docker").mkdir()
    (host.disk / "etc/docker/daemon.json").write_text(json.dumps({"features": {"containerd-snapshotter": True}}))
    if OTHER_ENGINE:
        host.run("sh", "-c", f"apt-get update && apt-get install -y --no-install-recommends {' '.join(ENGINE)}")
        subprocess.run(["cp", "-r", "--remove-destination", f"{OTHER_ENGINE}/usr", host.disk], check=True)
        host.run("systemctl", "restart", "containerd", "docker")
    return host


@contextmanager
def missing_files(*files):
    """Collect those of the files that are missing at any moment of the block."""
    missing, done = set(), threading.Event()

    def watch():
        while not done.wait(0.02):
            missing.update(file for file in files if not os.path.lexists(file))

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield missing
    finally:
        done.set()
        thread.join()


def test_cluster_of_the_readme_lives_from_init_to_purge_on_debian_13(machines, laptop, tmp_path):
    def pyswarm(*arguments, **more):
        done = laptop.pyswarm(*arguments, **more)
        print("$ pyswarm", *arguments, f"\n{done.stdout}{done.stderr}")
        return done.stdout

    def shop(name):
        resolve = f"shop.test:443:{machines.addresses[name]}"
        curl = ["curl", "-sf", "-m", "5", "--noproxy", "*", "--cacert", root, "--resolve", resolve, "https://shop.test"]
        return subprocess.run(curl, capture_output=True, text=True).stdout

    def wait_until_all_serves():
        nodes = ("node", "ls", "--format", "{{.Status}}")
        wait_for("both nodes are ready", lambda: laptop.run(*nodes).stdout == "Ready\nReady\n", 180)
        for name, address in machines.addresses.items():
            wait_for(f"the port responds on {name}", lambda address=address: fetch(address, 8080) == page, 180)
            wait_for(f"the route responds on {name}", lambda name=name: shop(name) == data, 180)

    def home():
        return laptop.pyswarm("volume", "ls", "--format", "{{.Node}}").stdout.strip()

    def remove_worker(first_words):
        """Uninstall pyswarm with the manual's commands that begin with these words. Return the warnings of `leave`."""
        pyswarm("node", "update", "--availability", "drain", "w1")
        warnings = laptop.pyswarm("-H", "ssh://root@w1", "leave").stderr
        wait_for("the node is removed", lambda: laptop.run("node", "rm", "w1").exit == 0, 180)
        manual = (PROJECT / "docs/reference/installation.md").read_text()
        w1.run("sh", "-ec", re.search(rf"(?s)\n\n(    {first_words}.*?)\n\n", manual)[1], input=b"y\n")
        remains = w1.run("find", "/", "/run", "-xdev", "-name", "*pyswarm*", "-prune").stdout.split()
        assert not [path for path in remains if not path.startswith(("/var/lib/docker/", "/run/lock/", "/root/"))]
        return warnings

    package = build_package()
    m1, w1 = (new_host(machines, name) for name in ("m1", "w1"))
    install, init, add = first_screen()

    tools = {"UV_TOOL_DIR": str(tmp_path / "uv"), "UV_TOOL_BIN_DIR": str(laptop.folder / "bin"), "UV_SYSTEM_CERTS": "1"}
    subprocess.run(
        [Path(laptop.program).with_name("uv"), *install[1:]], cwd=PROJECT, env=os.environ | tools, check=True
    )
    laptop.program = str(laptop.folder / "bin/pyswarm")
    pyswarm(*init[1:])
    with ThreadPoolExecutor() as pool, (w1.disk / "var/lib/apt/lists/lock").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)  # as cloud-init does after the first boot
        adding = pool.submit(pyswarm, *add[1:])
        waits = ("sh", "-c", "grep -q 'Could not get lock' /tmp/tmp.*/log")
        wait_for("apt meets the lock", lambda: adding.done() or w1.run(*waits, check=False).returncode == 0, 180)
        assert not adding.done(), adding.result()
    adding.result()
    print(m1.run("sh", "-c", "docker version; docker buildx version; haproxy -v").stdout)
    assert "the Docker Engine starts containers" in w1.run("pyswarm", "check").stdout
    assert "io.containerd.snapshotter" in w1.run("docker", "info").stdout
    m1.run("docker", "import", "-", "busybox", input=built_from_busybox())  # the machines reach no registry
    assert "Release 1 succeeded" in pyswarm("stack", "deploy", cwd=HELLO)
    page = (HELLO / "www/index.html").read_text().strip()
    assert fetch(machines.addresses["w1"], 8080) == page

    project, root = tmp_path / "shop", tmp_path / "root.pem"
    shutil.copytree(HELLO, project)
    (project / "compose.yml").write_text(SHOP)
    assert "Available at https://shop.test" in pyswarm("stack", "deploy", "shop", cwd=project)
    root.write_text(laptop.pyswarm("cert", "root").stdout)
    data = wait_for("the route responds", lambda: shop("w1"))
    wait_until_all_serves()

    for target in ("w1", "m1") if home() == "m1" else ("m1",):
        pyswarm("volume", "move", "shop_data", "--to", target)
        assert home() == target
        wait_until_all_serves()

    pyswarm("secret", "create", "keys", "-", stdin="RESTIC_PASSWORD=secret\n")
    (m1.disk / BACKUPS.lstrip("/")).mkdir()
    pyswarm("volume", "target", "create", "offsite", BACKUPS, "--secret", "keys")
    pyswarm("volume", "update", "shop_data", "--backup", "offsite")
    unshared = laptop.run("volume", "backup", "shop_data")
    assert (unshared.exit, "does not count as a backup" in unshared.stdout) == (1, True), unshared.stderr
    restic = ("env", "RESTIC_PASSWORD=secret", "restic", "-r", f"{BACKUPS}/shop_data")
    (saved,) = (line for line in m1.run(*restic, "ls", "latest").stdout.split() if line.endswith("index.html"))
    assert m1.run(*restic, "dump", "latest", saved).stdout == data

    for name in ("w1", "m1"):
        machines.reboot(name)
        log = machines.all[name].run("journalctl", "-u", "pyswarm").stdout
        print(log)
        assert "relay has ended" not in log
    wait_until_all_serves()

    for command in (init[1:], add[1:]):
        unused = laptop.run(*command, "--package", str(package))
        assert (unused.exit, "--package would not be used" in unused.stderr) == (1, True), unused.stderr
    for host in (m1, w1):
        own = host.disk / "opt/pyswarm"
        shutil.copy(package, host.disk / "root/pyswarm.deb")
        with missing_files(own / "bin/pyswarm", (own / "current").resolve() / "bin/python3") as missing:
            host.run("apt-get", "install", "-y", "--no-install-recommends", "/root/pyswarm.deb")
        assert not missing
        assert not os.path.lexists(host.disk / "usr/local/bin/pyswarm")
        wait_until_all_serves()
    assert "nothing was changed" in laptop.pyswarm(*add[1:], "--package", str(package)).stderr

    assert "of a volume's copies stay in /var/lib/docker/pyswarm-copies/shop_data:" in remove_worker("apt purge")
    pyswarm(*add[1:])
    wait_until_all_serves()
    remove_worker("systemctl disable")
