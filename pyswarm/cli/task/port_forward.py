"""`port-forward`: connects local ports to ports of a task on any node, until interrupted."""

import http.client
import os
import selectors
import socket
import struct
import threading
import time
from contextlib import suppress
from typing import NamedTuple

import click

from core.errors import InvalidArgument, PyswarmError
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.completion import complete_services
from pyswarm.cli.parsing.options import Parsed
from pyswarm.cli.parsing.short_names import full_name
from pyswarm.client.connection import Client, running_tasks_path
from pyswarm.client.errors import UNAUTHORIZED, ApiError
from pyswarm.client.two_way import Duplex

_CHUNK = 65536
_BACKLOG = 128
_ACCEPT_PAUSE = 0.1
"""Seconds to wait after a connection could not be accepted."""
_CHECK_SECONDS = 0.5
_RESET = struct.pack("ii", 1, 0)
"""The value of SO_LINGER with which `close` resets the connection."""


class Ports(NamedTuple):
    local: int
    """0 stands for any free port."""
    remote: int


def parse_ports(text: str) -> Ports:
    """Parse `LOCAL:REMOTE`, `:REMOTE`, or `PORT` if both ports are equal. Raises InvalidArgument."""
    local, colon, remote = text.rpartition(":")
    numbers = [_parse_port(part) for part in (local if colon else remote, remote)]
    if None in numbers or not numbers[1] or (local and not numbers[0]):
        raise InvalidArgument(
            f"invalid ports {text!r}: write LOCAL:REMOTE, such as 15432:5432, or one number if both ports are equal. "
            "To use any free local port, write :REMOTE"
        )
    return Ports(numbers[0] or 0, numbers[1])


def _parse_port(text: str) -> int | None:
    """Return 0 for an empty text, and None for an invalid port."""
    if not text:
        return 0
    return int(text) if text.isascii() and text.isdigit() and len(text) <= 5 and int(text) < 65536 else None


@command("port-forward", "Forward local ports to a task on any node, until interrupted.")
@click.argument("target", metavar="SERVICE|SERVICE.SLOT|TASK", shell_complete=complete_services)
@click.argument("ports", metavar="[LOCAL:]PORT...", nargs=-1, required=True, type=Parsed("ports", parse_ports))
@click.option("--address", default="127.0.0.1", show_default=True, help="Accept connections at this local address.")
@click.pass_obj
def port_forward(client: Client, target: str, ports: tuple[Ports, ...], address: str) -> None:
    path = running_tasks_path(full_name(client, target))
    first = client.get(path)[0]
    listening = _listen(address, ports)
    with selectors.DefaultSelector() as selector:
        for sock, pair in listening:
            selector.register(sock, selectors.EVENT_READ, pair.remote)
            host, port, *_ = sock.getsockname()
            print_text(f"{_shown(host)}:{port} -> port {pair.remote} of {first['Name']}")
        print_text("Press Ctrl+C to stop.")
        login_ended = threading.Event()
        while not login_ended.is_set():
            for key, _ in selector.select(_CHECK_SECONDS):
                try:
                    connection, _ = key.fileobj.accept()  # type: ignore[union-attr]
                except OSError:  # the client has disconnected, or too many files are open
                    time.sleep(_ACCEPT_PAUSE)
                    continue
                arguments = (client, path, key.data, connection, login_ended)
                threading.Thread(target=_forward, args=arguments, daemon=True).start()
    raise click.ClickException("the ports are closed, because your login has ended")


def _listen(address: str, ports: tuple[Ports, ...]) -> list[tuple[socket.socket, Ports]]:
    """Open all local ports. Raises click.ClickException if one is not available."""
    found = []
    for pair in ports:
        try:
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            found.append((socket.create_server((address, pair.local), family=family, backlog=_BACKLOG), pair))
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)
            raise click.ClickException(
                f"cannot listen on {_shown(address)}:{pair.local}: {reason}. "
                f"To use any free local port, write :{pair.remote}"
            ) from None
    return found


def _forward(client: Client, path: str, port: int, connection: socket.socket, login_ended: threading.Event) -> None:
    """Forward one connection. If this fails, reset only this connection."""
    try:
        task = client.open_duplex(path, {"port": port})
    except PyswarmError as error:
        print_text(error.message, err=True)
        _reset(connection)
        if isinstance(error, ApiError) and error.status == UNAUTHORIZED:
            login_ended.set()
        return
    upload = threading.Thread(target=_upload, args=(connection, task), daemon=True)
    upload.start()
    try:
        while data := task.receive(_CHUNK):
            connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        upload.join()
        connection.close()
    except OSError, http.client.HTTPException:
        task.abort()
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RD)  # otherwise, `join` could wait for `recv` in the other thread
        upload.join()
        _reset(connection)
        if reason := client.why_closed():
            print_text(reason, err=True)
    finally:
        task.close()


def _upload(connection: socket.socket, task: Duplex) -> None:
    try:
        while data := connection.recv(_CHUNK):
            task.send(data)
        task.end()
    except OSError:
        task.abort()


def _reset(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
    connection.close()


def _shown(address: str) -> str:
    return f"[{address}]" if ":" in address else address
