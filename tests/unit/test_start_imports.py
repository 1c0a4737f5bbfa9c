"""Each process imports only the packages that it needs, because imports take most of its start-up time."""

import gc
import subprocess
import sys

import grimp
import pytest
from structlog.testing import capture_logs

from manager.routing.certificates.acme.libraries import MODULES as ACME_MODULES
from pyswarm.daemon import main as daemon
from tests.packaging.wheel_contents import PACKAGES

DAEMON = """
import asyncio
from aiohttp.test_utils import make_mocked_request
from types import SimpleNamespace
from pyswarm.daemon.main import make_app

async def ping():
    app = make_app(SimpleNamespace(engine_url="unix:///none"))
    request = make_mocked_request("GET", "/v1.41/_ping", app=app)
    response = await (await app.router.resolve(request)).handler(request)
    assert response.text == "OK"

asyncio.run(ping())
"""
LOAD_REMAINING = """
import asyncio, sys
from pyswarm.daemon.main import load_remaining_modules
asyncio.run(load_remaining_modules(0))
print(*sys.modules)
"""
LIBRARIES = {"aiohttp", "asyncio", "cryptography", "google", "grpc", "structlog", "yaml"}


def packages_loaded_by(*arguments: str) -> set[str]:
    """Run Python with `arguments`, and return the top-level packages that it has imported."""
    done = subprocess.run([sys.executable, "-X", "importtime", *arguments], capture_output=True, text=True, check=True)
    lines = (line for line in done.stderr.splitlines() if line.startswith("import time:"))
    return {line.rpartition("|")[2].strip().partition(".")[0] for line in lines}


@pytest.mark.parametrize("command", ["version", "node ls --help", "service create --help"])
def test_command_loads_no_library_of_the_daemon(command: str) -> None:
    loaded = packages_loaded_by("-m", "pyswarm", "--host", "unix:///none", *command.split())
    assert "click" in loaded
    assert not loaded & {*LIBRARIES, "manager", "raft", "worker"}


def test_relay_loads_no_library_of_the_daemon() -> None:
    loaded = packages_loaded_by("-m", "ingress.relay", "--help")
    assert "ingress" in loaded
    assert not loaded & {*LIBRARIES, "manager", "raft", "worker"}


def test_daemon_loads_all_remaining_modules_later_except_those_of_acme() -> None:
    loaded = subprocess.run([sys.executable, "-c", LOAD_REMAINING], capture_output=True, text=True, check=True)
    imports = grimp.build_graph(*PACKAGES, exclude_type_checking_imports=True, cache_dir=None)
    for package in ("worker.executor.native", "pyswarm.daemon.native"):  # a node with an engine needs none of them
        for module in (*imports.find_descendants(package), package):
            imports.remove_module(module)
        assert package not in loaded.stdout.split()
    used = {"pyswarm.daemon.main"}
    used |= {module for user in used for module in imports.find_upstream_modules(user)}
    assert {"manager.server.recovery", "pyswarm.daemon.api.handlers.volumes"} <= used
    assert used - set(loaded.stdout.split()) == set(ACME_MODULES)
    assert not {"acme", "dns", "requests"} & set(loaded.stdout.split())


async def test_daemon_logs_a_module_that_cannot_be_loaded_and_loads_the_next(monkeypatch) -> None:
    monkeypatch.setattr(daemon, "_LATE_MODULES", ("missing_module", "colorsys"))
    monkeypatch.delitem(sys.modules, "colorsys", raising=False)
    try:
        with capture_logs() as logs:
            await daemon.load_remaining_modules(0)
    finally:
        gc.unfreeze()
    assert ["missing_module" in event["reason"] for event in logs] == [True]
    assert "colorsys" in sys.modules


def test_daemon_of_a_worker_does_not_load_the_manager() -> None:
    loaded = packages_loaded_by("-c", f"{DAEMON}\nimport pyswarm.daemon.native.app")
    assert "worker" in loaded
    assert not loaded & {"manager", "raft", "pysyncobj", "yaml"}
