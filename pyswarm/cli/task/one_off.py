"""Connects this process's standard streams, terminal and signals to a one-off job."""

import json
import os
import signal
import socket
import sys
import threading
from collections.abc import Mapping
from contextlib import ExitStack, suppress

from core.docker.log_frames import SYSTEM, framed
from core.errors import PyswarmError, Unavailable
from core.settings.one_offs import INPUT_WINDOW
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.task.terminal import CHUNK, on_terminal, receive, terminal_size, write_output
from pyswarm.client.connection import Client
from pyswarm.common import api

OWN_ERROR = 125
"""The exit code if the command has not run, or its result is unknown."""
_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)
_STDIN = 0


def run_one_off(
    client: Client, spec: api.ServiceSpec, headers: Mapping[str, str], has_command: bool, has_terminal: bool
) -> int:
    """Run the container of the service spec once, and return its exit code. Raises PyswarmError."""
    body = {"Spec": spec, "HasCommand": has_command, "ConsoleSize": terminal_size() if has_terminal else None}
    writer, reader = client.upgrade("/pyswarm/runs", body, headers)
    window = threading.Semaphore(INPUT_WINDOW)
    with ExitStack() as terminal:
        for stream, data in receive(reader, is_framed=True):
            if stream != SYSTEM:
                write_output(stream, data)
                continue
            message: api.RunMessage = json.loads(data)
            match message:
                case {"Waiting": reason}:
                    print_text(f"waiting: {reason}", err=True)
                case {"TaskID": task_id}:
                    _forward_signals(client, task_id)
                    if has_terminal:
                        terminal.enter_context(on_terminal(client, f"/containers/{task_id}/resize", is_raw=True))
                    threading.Thread(target=_send_input, args=[writer, window], daemon=True).start()
                case {"Sent": True}:
                    window.release()
                case {"Running": True}:
                    signal.raise_signal(signal.SIGWINCH)  # engines before Docker 23 start without the size
                case result:
                    terminal.close()
                    if "Error" in result:
                        print_text(result["Error"], err=True)
                    return int(result.get("ExitCode", OWN_ERROR))
    raise Unavailable("lost the connection to the daemon, so the command is stopped. Its result is unknown")


def _forward_signals(client: Client, task_id: str) -> None:
    """Send signals to the command. Exit, which removes the job, if that fails and at the third Ctrl-C."""
    interrupts = 0

    def forward(number: int, _: object) -> None:
        nonlocal interrupts
        interrupts += number == signal.SIGINT
        with suppress(PyswarmError):
            if interrupts < 3:
                client.post(f"/containers/{task_id}/kill", query={"signal": signal.Signals(number).name})
                return
        sys.exit(128 + number)

    for number in _SIGNALS:
        signal.signal(number, forward)


def _send_input(writer: socket.socket, window: threading.Semaphore) -> None:
    with suppress(OSError):  # the command has ended
        while window.acquire() and (data := _read_input()):
            writer.sendall(framed(_STDIN, data))
        writer.sendall(framed(_STDIN, b""))


def _read_input() -> bytes:
    with suppress(OSError):  # such as that of `nohup`, which cannot be read
        return os.read(_STDIN, CHUNK)
    return b""
