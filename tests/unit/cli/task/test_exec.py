"""The exit code and the output of `pyswarm exec`."""

import errno
import os
import pty
import select
import socket
import sys
import threading
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from core.docker.log_frames import END_OF_OUTPUT, STDIN, STDOUT, framed
from core.errors import Unavailable
from pyswarm.cli.task import exec as execs
from pyswarm.cli.task import standard_input
from pyswarm.cli.task.terminal import exchange, on_terminal
from pyswarm.client.connection import Client
from pyswarm.client.errors import ApiError, OperationFailed
from pyswarm.client.two_way import RawStream


class Daemon(Client):
    """Answers each request for the state of the command with the next item of `answers`."""

    def __init__(self, *responses: dict[str, Any] | ApiError) -> None:
        super().__init__("unused")
        self._responses = iter(responses)

    def get(self, path: str) -> Any:
        response = next(self._responses)
        if isinstance(response, ApiError):
            raise response
        return response

    def upgrade(self, path: str, body: object, headers: object) -> None: ...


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


def test_interrupt_says_that_the_command_may_still_run(monkeypatch, capsys) -> None:
    monkeypatch.setattr(execs, "exchange", Mock(side_effect=KeyboardInterrupt))
    with pytest.raises(KeyboardInterrupt):
        execs._run(Daemon(), "e", has_terminal=False, is_interactive=False)
    assert "may still run" in capsys.readouterr().err


def test_cut_by_the_gateway_has_its_reason(monkeypatch, capsys) -> None:
    monkeypatch.setattr(execs, "exchange", Mock(side_effect=Unavailable("cut")))
    monkeypatch.setattr(Daemon, "why_closed", lambda _: "a lost role")
    assert execs._run(Daemon(), "e", has_terminal=False, is_interactive=False) == 255
    assert "cut\na lost role\n" in capsys.readouterr().err


def test_closed_output_is_not_reported_as_a_lost_daemon(monkeypatch) -> None:
    """A BrokenPipeError must reach `main`, which then exits without a message."""
    client, daemon = socket.socketpair()
    reading, writing = os.pipe()
    os.close(reading)
    with client, daemon, client.makefile("rb") as reader, open(writing, "wb", buffering=0) as output:
        monkeypatch.setattr(sys, "stdout", SimpleNamespace(buffer=output))
        daemon.sendall(b"text")
        with pytest.raises(BrokenPipeError):
            exchange(RawStream(client, reader), is_interactive=False, is_framed=False)


def exit_code_after(output, has_terminal):
    """Return the exit code of `pyswarm exec` if the command has succeeded, and this output has arrived."""
    daemon = Daemon({"Running": False, "ExitCode": 0})
    ours, theirs = socket.socketpair()
    with theirs:
        theirs.sendall(output)
    with ours, ours.makefile("rb") as reader:
        daemon.upgrade = lambda *_: RawStream(ours, reader)
        return execs._run(daemon, "e", has_terminal, is_interactive=False)


@pytest.mark.parametrize("has_terminal", [False, True])
def test_output_that_is_cut_at_any_byte_is_an_error(capfd, has_terminal) -> None:
    output = framed(STDOUT, b"one") + framed(STDOUT, b"two") + framed(*END_OF_OUTPUT)
    assert exit_code_after(output, has_terminal) == 0
    assert capfd.readouterr() == ("onetwo", "")
    for size in range(len(output)):
        assert exit_code_after(output[:size], has_terminal) == 255
        assert "may be incomplete" in capfd.readouterr().err


def test_input_that_cannot_be_read_gets_no_end_mark(monkeypatch) -> None:
    read = Mock(side_effect=[BlockingIOError(), b"half", OSError(errno.EIO, "Input/output error")])
    monkeypatch.setattr(standard_input, "os", SimpleNamespace(read=read))
    monkeypatch.setattr(standard_input, "select", Mock())
    client, daemon = socket.socketpair()
    with client, daemon, client.makefile("rb") as reader:
        with pytest.raises(OperationFailed, match="cannot read standard input: Input/output error"):
            exchange(RawStream(client, reader), is_interactive=True, is_framed=True)
        assert daemon.recv(100) == framed(STDIN, b"half")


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
