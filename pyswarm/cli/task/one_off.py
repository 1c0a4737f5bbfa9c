"""Connects this process's standard streams, terminal and signals to a one-off job."""

import json
import signal
import sys
import threading
from collections.abc import Mapping
from contextlib import ExitStack, suppress

from core.docker.log_frames import SYSTEM, FrameParser
from core.errors import PyswarmError, Unavailable
from core.settings.one_offs import INPUT_WINDOW
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.task.standard_input import InputSender
from pyswarm.cli.task.terminal import on_terminal, receive, terminal_size, write_output
from pyswarm.client.connection import Client
from pyswarm.common import api

OWN_ERROR = 125
"""The exit code if the command has not run, or its result is unknown."""
_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)


def run_one_off(
    client: Client, spec: api.ServiceSpec, headers: Mapping[str, str], has_command: bool, has_terminal: bool
) -> int:
    """Run the container of the service spec once, and return its exit code. Raises PyswarmError."""
    body = {"Spec": spec, "HasCommand": has_command, "ConsoleSize": terminal_size() if has_terminal else None}
    connection = client.upgrade("/pyswarm/runs", body, headers)
    window = threading.Semaphore(INPUT_WINDOW)
    sender = InputSender(connection.writer, is_framed=True, window=window)
    with ExitStack() as terminal:
        for stream, data in receive(connection.reader, FrameParser()):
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
                    sender.start()
                case {"Sent": True}:
                    window.release()
                case {"Running": True}:
                    signal.raise_signal(signal.SIGWINCH)  # engines before Docker 23 start without the size
                case result:
                    terminal.close()
                    if "Error" in result:
                        print_text(result["Error"], err=True)
                    return int(result.get("ExitCode", OWN_ERROR))
    sender.check()
    with client.explaining_cuts():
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
