"""Connects this process's standard streams and terminal to a command in a container."""

import os
import signal
import sys
import termios
import threading
import tty
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import BufferedReader

from core.docker.log_frames import END_OF_OUTPUT, STDERR, STDOUT, FrameParser
from core.errors import PyswarmError, Unavailable
from pyswarm.cli.task.standard_input import InputSender
from pyswarm.client.connection import Client
from pyswarm.client.two_way import RawStream

_CHUNK = 32 << 10


def terminal_size() -> list[int]:
    """Return the height and width of the terminal at standard input, in characters."""
    size = os.get_terminal_size(0)
    return [size.lines, size.columns]


@contextmanager
def on_terminal(client: Client, resize_path: str, is_raw: bool) -> Iterator[None]:
    """Send each new size of the terminal to the command. With `is_raw`, keys like Ctrl-C reach it too."""

    sending = threading.Lock()  # else an older size could arrive last

    def resize() -> None:
        with sending, suppress(PyswarmError):  # the command may have ended
            height, width = terminal_size()
            client.post(resize_path, query={"h": height, "w": width})

    def start_resize(*_: object) -> None:
        threading.Thread(target=resize, daemon=True).start()

    before = termios.tcgetattr(0)
    previous = signal.signal(signal.SIGWINCH, start_resize)
    if is_raw:
        tty.setraw(0, termios.TCSADRAIN)  # the default, TCSAFLUSH, discards the keys that were pressed before
    start_resize()  # engines before Docker 23 ignore the size in the request that starts the command
    try:
        yield
    finally:
        if is_raw:
            termios.tcsetattr(0, termios.TCSADRAIN, before)
        signal.signal(signal.SIGWINCH, previous)


def exchange(connection: RawStream, is_interactive: bool, is_framed: bool) -> None:
    """Copy standard input to the command, and its output to this process's output, until the command ends.

    With `is_framed`, both directions have frames and an end mark, and a cut raises PyswarmError.
    """
    sender = InputSender(connection.writer, is_framed)
    if is_interactive:
        sender.start()
    else:
        sender.end()
    for frame in receive(connection.reader, FrameParser() if is_framed else None):
        if frame == END_OF_OUTPUT:
            return
        write_output(*frame)
    sender.check()
    if is_framed:
        raise Unavailable("lost the connection to the command, so its input and output may be incomplete")


def write_output(stream: int, data: bytes) -> None:
    output = sys.stderr.buffer if stream == STDERR else sys.stdout.buffer
    output.write(data)
    output.flush()


def receive(reader: BufferedReader, frames: FrameParser | None) -> Iterator[tuple[int, bytes]]:
    """Yield the command's output in parts, each with the number of its stream. Plain output needs no parser."""
    with suppress(ConnectionResetError):  # a Unix socket ends so, after all output, if some input was left unread
        while chunk := reader.read1(_CHUNK):
            yield from [(STDOUT, chunk)] if frames is None else frames.feed(chunk)
