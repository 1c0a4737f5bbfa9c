"""Each reader of files and of standard input ends with a message, under a cap on memory and on CPU time."""

import asyncio
import os
import shlex
import subprocess
from pathlib import Path

import pytest

from pyswarm.client.inputs.files import MAX_PROJECT_FILE
from tests.support.commands.pyswarm_cli import COMMAND, PyswarmCli

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("cluster")]

PROJECT = "name: shop\nservices: {web: {image: web%s}}\n"
ENDLESS = "/dev/zero"
CAPS = f'ulimit -v 1000000; ulimit -t 60; exec "$@" <{ENDLESS}'


async def error_of(pyswarm: PyswarmCli, folder: Path, command: str) -> str:
    """Return the error of a command whose standard input has no end."""
    arguments = ["sh", "-c", CAPS, "sh", *COMMAND, f"--host={pyswarm.host}", *shlex.split(command)]
    variables = {"PATH": os.environ["PATH"], "HOME": str(folder)}
    done = await asyncio.to_thread(subprocess.run, arguments, cwd=folder, env=variables, capture_output=True, text=True)
    assert done.returncode > 0, done.stderr
    assert "Traceback" not in done.stderr
    return done.stderr


@pytest.mark.parametrize(
    "command",
    [
        "env import --stack shop -",
        f"env import --stack shop {ENDLESS}",
        "env set --stack shop NAME",
        "stack config -c -",
        f"stack config -c {ENDLESS}",
        f"service create --env-file {ENDLESS} web",
        f"service create --security-opt seccomp={ENDLESS} web",
        "notify add team -",
        "login",
        "join --token - 127.0.0.1:1",
        "backup --passphrase-file - state",
        f"backup --passphrase-file {ENDLESS} state",
        f"ca --rotate --ca-cert {ENDLESS} --ca-key {ENDLESS}",
    ],
)
async def test_endless_input_is_refused(pyswarm: PyswarmCli, tmp_path: Path, command: str):
    assert "it is longer than" in await error_of(pyswarm, tmp_path, command)


@pytest.mark.parametrize(
    ("file", "error"),
    [
        (PROJECT % f", env_file: {ENDLESS}", "it is longer than 32 MiB"),
        (PROJECT % f", label_file: {ENDLESS}", "it is longer than 32 MiB"),
        (PROJECT % ", secrets: [key]" + f"secrets: {{key: {{file: {ENDLESS}}}}}", "less than 512000 bytes"),
    ],
    ids=["env_file", "label_file", "secret"],
)
async def test_endless_file_of_a_project_is_refused(pyswarm: PyswarmCli, tmp_path: Path, file: str, error: str):
    (tmp_path / "compose.yaml").write_text(file)
    assert error in await error_of(pyswarm, tmp_path, "stack plan --resolve-image never -c compose.yaml shop")


@pytest.mark.release
@pytest.mark.parametrize(
    ("start", "repeated", "end", "error"),
    [
        ('A="', "x", '"', "500KiB in total"),
        ("A='", "\\'", "'", "500KiB in total"),
        ('A="', "\\n", "", "a closing quote is missing"),
        ("", "#\n", "", "has no variables"),
        ("", "A=1\n", "", "more than 20000 variables"),
    ],
)
@pytest.mark.release
async def test_env_file_at_the_limit_gets_a_message(pyswarm: PyswarmCli, tmp_path: Path, start, repeated, end, error):
    (tmp_path / "large.env").write_text(start + repeated * ((MAX_PROJECT_FILE - 10) // len(repeated)) + end)
    assert error in await error_of(pyswarm, tmp_path, "env import --stack shop large.env")
