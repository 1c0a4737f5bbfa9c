"""The client on macOS, as far as Linux can show it: its wheels exist, and it needs no module that macOS lacks."""

import asyncio
import os
import re
import subprocess
import sys
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest

from pyswarm.daemon.node_api import InitRequest
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.api_server import serve

ROOT = Path(__file__).resolve().parents[2]
_AS_ON_MACOS = """
import os, select, socket, sys
for name in os.environ["MISSING"].split():
    sys.modules[name] = None
for module, names in (
    (os, "memfd_create pidfd_open eventfd pipe2 splice getxattr setxattr listxattr sched_getaffinity waitid O_PATH "
     "O_TMPFILE copy_file_range posix_fallocate fdatasync"),
    (socket, "AF_NETLINK AF_PACKET SO_PEERCRED SOCK_CLOEXEC SOCK_NONBLOCK SO_MARK"),
    (select, "epoll"),
):
    for name in names.split():
        vars(module).pop(name, None)
import sysconfig, urllib.request  # they would look for the files of macOS
sysconfig.get_config_vars()
sys.platform = "darwin"
"""
_COMMAND = "from pyswarm.__main__ import main; main()"
_IMPORT_ALL = """
import importlib, pkgutil
for package in ("pyswarm.cli", "pyswarm.client", "pyswarm.common", "pyswarm.dashboard", "pyswarm.tools.monitoring"):
    for found in pkgutil.walk_packages(importlib.import_module(package).__path__, package + "."):
        if found.name not in sys.argv:
            importlib.import_module(found.name)
"""
_FOR_LINUX = ("pyswarm.cli.cluster.raft_entries", "pyswarm.cli.machine.dev")


def resolve(platform: str) -> set[str]:
    """Return the libraries that pyswarm gets on `platform`. Fail unless each has a wheel of its locked version."""
    flags = ("--python-platform", platform, "--only-binary", ":all:")
    command = [sys.executable, "-m", "uv", "--no-config", "pip", "compile", *flags, "-c", "requirements.lock"]
    environment = os.environ | {"UV_SYSTEM_CERTS": "1"}
    done = subprocess.run([*command, "pyproject.toml"], cwd=ROOT, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return set(re.findall(r"(?m)^(\S+)==", done.stdout))


@pytest.fixture(scope="module")
def on_macos(tmp_path_factory):
    """Return a function that runs Python code with only the libraries and system calls that macOS has."""
    kept = resolve("aarch64-apple-darwin") | {"pyswarm-orchestrator"}
    missing = [
        module
        for module, owners in packages_distributions().items()
        if kept.isdisjoint(owner.lower().replace("_", "-") for owner in owners)
    ]
    assert {"grpc", "uvloop", "cryptography", "google"} <= set(missing)
    environment = {"MISSING": " ".join([*missing, "core.linux"]), "HOME": str(tmp_path_factory.mktemp("home"))}

    def run(code: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-c", _AS_ON_MACOS + code, *arguments]
        return subprocess.run(command, env=environment, capture_output=True, text=True)

    return run


@pytest.mark.parametrize("platform", ["aarch64-apple-darwin", "x86_64-apple-darwin"])
def test_all_libraries_have_wheels(platform):
    assert {"aiohttp", "click", "pyyaml"} <= resolve(platform)


def test_all_modules_of_the_client_can_be_imported(on_macos):
    done = on_macos(_IMPORT_ALL, *_FOR_LINUX)
    assert done.returncode == 0, done.stderr


async def test_commands_work(on_macos, tmp_path):
    (tmp_path / "compose.yml").write_text("services: {web: {image: nginx, ports: ['8080:80']}}")
    node, path = FakeNode(), tmp_path / "pyswarm.sock"
    await node.init(InitRequest())
    async with serve(node, path):
        for arguments, expected in (
            (("stack", "deploy", "--detach", "-c", str(tmp_path / "compose.yml"), "shop"), "shop_web"),
            (("service", "inspect", "--pretty", "shop_web"), "8080"),
            (("context", "create", "shop", "ssh://root@m1"), "shop"),
        ):
            done = await asyncio.to_thread(on_macos, _COMMAND, "-H", f"unix://{path}", *arguments)
            assert (done.returncode, expected in done.stdout) == (0, True), done.stderr


@pytest.mark.parametrize("command", ["daemon", "check", "dev up", "raft check", "init", "join --token x m1"])
def test_commands_of_a_node_say_that_they_need_linux(on_macos, tmp_path, command):
    done = on_macos(_COMMAND, "-H", f"unix://{tmp_path}/none.sock", *command.split())
    assert done.returncode == 1
    assert re.fullmatch(r".* needs Linux\. .*`pyswarm init --ssh root@HOST`.*\n", done.stderr), done.stderr
