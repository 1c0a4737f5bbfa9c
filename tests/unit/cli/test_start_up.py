"""The `pyswarm` command must not import the daemon's libraries, because every command would then start slowly."""

import os
import subprocess
import sys

import pytest

from pyswarm.cli.cluster.raft import raft
from pyswarm.cli.cluster.swarm import swarm
from pyswarm.cli.main import COMMANDS
from pyswarm.cli.monitoring.system import system
from pyswarm.cli.network import network
from pyswarm.cli.node import node
from pyswarm.cli.service import service
from pyswarm.cli.volume import volume

_HEAVY = """
    aiodocker aiohttp asyncio cryptography google.protobuf grpc manager multiprocessing prometheus_client psutil
    pysyncobj raft rich structlog uvloop worker
"""
HEAVY = frozenset(_HEAVY.split())
NOT_FOR_HELP = HEAVY | {"http.client", "importlib.metadata", "ssl"}
_PROGRAM = """
import os
import sys
from pyswarm.cli.main import main
for command in sys.argv[1:]:
    if os.fork():
        os.wait()
        continue
    sys.argv = ["pyswarm", *command.split()]
    try:
        main()
    except SystemExit as end:
        print("exit", end.code)
    print(*sys.modules, end="\\0", flush=True)
    break
"""


def loaded_by(*commands: str) -> list[tuple[str, set[str]]]:
    """Return the output of each command, and the modules that it has loaded.

    To save time, each command runs in a fork of a process that has already loaded the modules that all commands need.
    """
    done = subprocess.run(
        [sys.executable, "-c", _PROGRAM, *commands], capture_output=True, text=True, check=True, env={"PATH": ""}
    )
    parts = [part.rpartition("\n") for part in done.stdout.removesuffix("\0").split("\0")]
    assert len(parts) == len(commands)
    return [(shown, set(modules.split())) for shown, _, modules in parts]


def test_help_loads_few_modules():
    ((shown, modules),) = loaded_by("--help")
    assert shown.endswith("exit 0")
    assert modules.isdisjoint(NOT_FOR_HELP)
    for name in COMMANDS:
        assert name in shown


@pytest.mark.parametrize("name", sorted(COMMANDS.keys() - {"swarm", "network", "node", "raft", "service", "system"}))
def test_every_command_has_help(name):
    ((shown, modules),) = loaded_by(f"{name} --help")
    assert shown.splitlines()[0].split()[:3] == ["Usage:", "pyswarm", name]
    assert modules.isdisjoint(HEAVY)


@pytest.mark.parametrize("group", [network, node, raft, service, swarm, system, volume], ids=lambda group: group.name)
def test_every_group_and_subcommand_has_help(group):
    verbs = group.list_commands(None)
    (shown, modules), *helps = loaded_by(group.name, *(f"{group.name} {verb} --help" for verb in verbs))
    assert shown.startswith(f"Usage: pyswarm {group.name} [OPTIONS] COMMAND [ARGS]...")
    assert shown.endswith("exit 0")
    assert modules.isdisjoint(HEAVY)
    for verb, (helped, modules) in zip(verbs, helps, strict=True):
        assert verb in shown
        assert helped.splitlines()[0].split()[:4] == ["Usage:", "pyswarm", group.name, verb]
        assert modules.isdisjoint(HEAVY)


def test_call_to_the_daemon_loads_no_heavy_modules():
    ((shown, modules),) = loaded_by("-H unix:///nowhere/none.sock service ls")
    assert shown == "exit 1"
    assert modules.isdisjoint(HEAVY)


@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_full_disk_causes_an_error_of_one_line(unbuffered):
    command = [sys.executable, "-m", "pyswarm", "--version"]
    environment = os.environ | {"PYTHONUNBUFFERED": unbuffered}
    with open("/dev/full", "w") as full:
        done = subprocess.run(command, env=environment, stdout=full, stderr=subprocess.PIPE)
    assert done.returncode == 1
    assert done.stderr == b"[Errno 28] No space left on device\n"
