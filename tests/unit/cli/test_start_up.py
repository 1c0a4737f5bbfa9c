"""The `pyswarm` command must not import the daemon's libraries, because every command would then start slowly."""

import os
import subprocess
import sys
from collections.abc import Iterator

import click
import pytest

from pyswarm.cli.main import COMMANDS, cli
from pyswarm.cli.parsing.commands import Group

_HEAVY = """
    aiohttp asyncio cryptography google.protobuf grpc manager multiprocessing prometheus_client psutil
    pysyncobj raft rich structlog uvloop worker
"""
HEAVY = frozenset(_HEAVY.split())
NOT_FOR_HELP = HEAVY | {"http.client", "importlib.metadata", "ssl"}
_PROGRAM = """
import os
import sys
from pyswarm.__main__ import use_lazy_imports
use_lazy_imports()
from pyswarm.cli.main import cli, main
first_word, *others = {command.split()[0] for command in sys.argv[1:]}
if not others:
    cli.get_command(None, first_word)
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


def command_paths(command: click.Command) -> Iterator[str]:
    """Load `command`'s subcommands at any depth, and yield the words that name each of them."""
    if isinstance(command, click.Group):
        for name in command.list_commands(None):
            yield name
            yield from (f"{name} {rest}" for rest in command_paths(command.get_command(None, name)))


@pytest.mark.parametrize("name", sorted(COMMANDS))
@pytest.mark.release
def test_every_command_loads_and_has_help(name):
    paths = [name, *(f"{name} {rest}" for rest in command_paths(cli.get_command(None, name)))]
    for path, (shown, modules) in zip(paths, loaded_by(*(f"{path} --help" for path in paths)), strict=True):
        assert f"{shown.splitlines()[0]} ".startswith(f"Usage: pyswarm {path} ")
        assert shown.endswith("exit 0")
        assert modules.isdisjoint(HEAVY), path


@pytest.mark.slow
def test_group_without_a_subcommand_lists_its_subcommands():
    groups = {name: cli.get_command(None, name) for name in COMMANDS}
    groups = {name: group for name, group in groups.items() if isinstance(group, Group)}
    assert {"service", "stack", "swarm"} <= groups.keys()
    for (name, group), (shown, _) in zip(groups.items(), loaded_by(*groups), strict=True):
        assert shown.startswith(f"Usage: pyswarm {name} [OPTIONS] COMMAND [ARGS]...")
        assert shown.endswith("exit 0")
        assert all(f"  {verb} " in shown for verb in group.list_commands(None))


def test_call_to_the_daemon_loads_no_heavy_modules():
    ((shown, modules),) = loaded_by("-H unix:///nowhere/none.sock service ls")
    assert shown == "exit 1"
    assert modules.isdisjoint(HEAVY | {"core.model"})  # its dataclasses would double the time


def test_plan_and_full_names_load_only_what_they_need():
    (_, of_plan), (_, of_exec) = loaded_by("stack plan --help", "-H unix:///nowhere/none.sock exec shop_web ls")
    assert of_plan.isdisjoint({"core.model.network", "http.server"})
    assert "yaml" not in of_exec


@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_full_disk_causes_an_error_of_one_line(unbuffered):
    command = [sys.executable, "-m", "pyswarm", "--version"]
    environment = os.environ | {"PYTHONUNBUFFERED": unbuffered}
    with open("/dev/full", "w") as full:
        done = subprocess.run(command, env=environment, stdout=full, stderr=subprocess.PIPE)
    assert done.returncode == 1
    assert done.stderr == b"[Errno 28] No space left on device\n"
