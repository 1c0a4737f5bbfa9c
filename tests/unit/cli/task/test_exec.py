"""The exit code and the output of `pyswarm exec`."""

import os
import pty
import select
import socket
import sys
import threading
from types import SimpleNamespace
from typing import Any

import pytest

from pyswarm.cli.task import exec as execs
from pyswarm.cli.task.terminal import exchange, on_terminal
from pyswarm.client.errors import ApiError


class Daemon:
    """Answers each request for the state of the command with the next item of `answers`."""

    def __init__(self, *responses: dict[str, Any] | ApiError) -> None:
        self._responses = iter(responses)

    def get(self, path: str) -> Any:
        response = next(self._responses)
        if isinstance(response, ApiError):
            raise response
        return response

    def upgrade(self, path: str, body: object) -> None: ...


RUNNING = {"Running": True, "ExitCode": None}


@pytest.mark.parametrize(
    ("answers", "code"),
    [
        ([{"Running": False, "ExitCode": 7}], 7),
        ([RUNNING, RUNNING, {"Running": False, "ExitCode": 7}], 7),
        ([{"Running": False, "ExitCode": None}], 255),
        ([ApiError(404, "No such exec instance")], 255),
    ],
    ids=["ended", "ends after its output", "no exit code", "the daemon was restarted"],
)
def test_exit_code_is_the_commands_own_or_255(monkeypatch, answers, code) -> None:
    monkeypatch.setattr(execs, "exchange", lambda *_, **__: None)
    assert execs._run(Daemon(*answers), "e", has_terminal=False, is_interactive=False) == code


def test_closed_output_is_not_reported_as_a_lost_daemon(monkeypatch) -> None:
    """A BrokenPipeError must reach `main`, which then exits without a message."""
    client, daemon = socket.socketpair()
    reading, writing = os.pipe()
    os.close(reading)
    with client, daemon, client.makefile("rb") as reader, open(writing, "wb", buffering=0) as output:
        monkeypatch.setattr(sys, "stdout", SimpleNamespace(buffer=output))
        daemon.sendall(b"text")
        with pytest.raises(BrokenPipeError):
            exchange((client, reader), is_interactive=False, is_framed=False)


@pytest.fixture
def keyboard():
    """Use a new terminal as this process's standard input, and return the other end of the terminal."""
    before = os.dup(0)
    keyboard, terminal = pty.openpty()
    os.dup2(terminal, 0)
    yield keyboard
    os.dup2(before, 0)
    for descriptor in (before, keyboard, terminal):
        os.close(descriptor)


def test_keys_pressed_before_the_command_starts_reach_it(keyboard) -> None:
    resized = threading.Event()
    client = SimpleNamespace(post=lambda *_, **__: resized.set())
    os.write(keyboard, b"early\n")
    select.select([0], [], [])
    with on_terminal(client, "/exec/e/resize", is_raw=True):
        os.write(keyboard, b"late\n")
        keys = b""
        while not keys.endswith(b"late\n"):
            keys += os.read(0, 100)
        resized.wait()
    assert keys == b"early\nlate\n"
