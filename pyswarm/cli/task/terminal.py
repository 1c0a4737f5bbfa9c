"""Connects this process's standard streams and terminal to a command in a container."""

import os
import signal
import socket
import sys
import termios
import threading
import tty
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import BufferedReader

from core.docker.log_frames import STDERR, STDOUT, FrameParser
from core.errors import PyswarmError
from pyswarm.client.connection import Client

CHUNK = 32 << 10

Connection = tuple[socket.socket, BufferedReader]
"""A socket to write to, and a file that reads from this socket."""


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


def exchange(connection: Connection, is_interactive: bool, is_framed: bool) -> None:
    """Copy standard input to the command, and its output to this process's output, until the command ends."""
    writer, reader = connection
    if is_interactive:
        threading.Thread(target=_send_input, args=[writer], daemon=True).start()
    else:
        writer.shutdown(socket.SHUT_WR)
    for stream, data in receive(reader, is_framed):
        write_output(stream, data)


def write_output(stream: int, data: bytes) -> None:
    output = sys.stderr.buffer if stream == STDERR else sys.stdout.buffer
    output.write(data)
    output.flush()


def _send_input(writer: socket.socket) -> None:
    with suppress(OSError):  # the command has ended
        while data := os.read(0, CHUNK):
            writer.sendall(data)
        writer.shutdown(socket.SHUT_WR)


def receive(reader: BufferedReader, is_framed: bool) -> Iterator[tuple[int, bytes]]:
    """Yield the command's output in parts, each with the number of its stream."""
    frames = FrameParser()
    with suppress(ConnectionResetError):  # a Unix socket ends so, after all output, if some input was left unread
        while chunk := reader.read1(CHUNK):
            yield from frames.feed(chunk) if is_framed else [(STDOUT, chunk)]
