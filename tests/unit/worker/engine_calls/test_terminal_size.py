"""Commands that wait for the size of their terminal."""

import json
import os
import subprocess

import pytest

from worker.engine_calls.terminal_size import has_terminal, wait_for_size


def request(*command: str, **options: object) -> bytes:
    return json.dumps({"Cmd": command, "Tty": True, "AttachStdout": True, **options}).encode()


def test_command_gets_its_arguments_and_environment_unchanged():
    options = json.loads(wait_for_size(request("sh", "-c", 'env; echo "$@"', "0", "a  b", "*", ""), ["A=1\n2"]))
    assert options["Tty"]
    done = subprocess.run(options["Cmd"], env={"A": "1\n2"}, stdin=subprocess.DEVNULL, capture_output=True, check=True)
    direct = subprocess.run(["sh", "-c", "env"], env={"A": "1\n2"}, capture_output=True, check=True)
    assert done.stdout == direct.stdout + b"a  b * \n"


def test_command_starts_after_half_a_second_without_a_size():
    controller, terminal = os.openpty()
    command = json.loads(wait_for_size(request("stty", "size"), ()))["Cmd"]
    assert subprocess.run(command, stdin=terminal, capture_output=True, check=True).stdout == b"0 0\n"
    os.close(controller)
    os.close(terminal)


@pytest.mark.parametrize(
    ("body", "environment"),
    [
        (request("top"), ["discovery.type=single-node"]),
        (request("top", Env=["a-b=1"]), []),
        (request("-top"), []),
    ],
    ids=["container's variable", "command's variable", "option"],
)
def test_request_stays_the_same_if_the_shell_would_change_the_command(body, environment):
    assert wait_for_size(body, environment) == body


@pytest.mark.parametrize("body", [b"", b"[]", b"{", request(), request("top", Tty=False), request("top", Cmd="top")])
def test_other_requests_have_no_terminal(body):
    assert not has_terminal(body)
