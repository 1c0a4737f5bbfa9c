"""Each process imports only the packages that it needs, because imports take most of its start-up time."""

import subprocess
import sys

import pytest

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
LIBRARIES = {"aiohttp", "asyncio", "cryptography", "google", "grpc", "structlog", "yaml"}


def modules_loaded_by(*arguments: str) -> set[str]:
    """Run Python with `arguments`, and return the modules that it has imported."""
    done = subprocess.run([sys.executable, "-X", "importtime", *arguments], capture_output=True, text=True, check=True)
    lines = (line for line in done.stderr.splitlines() if line.startswith("import time:"))
    return {line.rpartition("|")[2].strip() for line in lines}


def packages_loaded_by(*arguments: str) -> set[str]:
    return {module.partition(".")[0] for module in modules_loaded_by(*arguments)}


@pytest.mark.parametrize("command", ["version", "node ls --help", "service create --help"])
def test_command_loads_no_library_of_the_daemon(command: str) -> None:
    loaded = packages_loaded_by("-m", "pyswarm", "--host", "unix:///none", *command.split())
    assert "click" in loaded
    assert not loaded & {*LIBRARIES, "manager", "raft", "worker"}


def test_relay_loads_no_library_of_the_daemon() -> None:
    loaded = packages_loaded_by("-m", "ingress.relay", "--help")
    assert "ingress" in loaded
    assert not loaded & {*LIBRARIES, "manager", "raft", "worker"}


@pytest.mark.parametrize("program", ["ingress.relay", "pyswarm.gateway"])
def test_relay_and_gateway_load_only_a_part_of_the_model(program: str) -> None:
    loaded = modules_loaded_by("-c", f"import {program}.__main__")
    assert "core.model.states" in loaded
    assert "core.model.objects" not in loaded


def test_manager_does_not_load_the_libraries_of_acme() -> None:
    loaded = packages_loaded_by("-c", "import manager.server.manager, pyswarm.daemon.api.endpoints")
    assert "pysyncobj" in loaded
    assert not loaded & {"acme", "dns", "requests"}


def test_daemon_of_a_worker_does_not_load_the_manager() -> None:
    loaded = packages_loaded_by("-c", f"{DAEMON}\nimport pyswarm.daemon.native.app")
    assert "worker" in loaded
    assert not loaded & {"manager", "raft", "pysyncobj", "yaml"}
