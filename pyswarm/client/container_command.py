"""Runs a command in a container for the client's own use, without a terminal."""

import socket
import time
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from core.docker.log_frames import END_MARKS_HEADER, END_OF_OUTPUT, STDIN, STDOUT, FrameParser, framed
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import ConnectionLost, OperationFailed
from pyswarm.client.two_way import RawStream
from pyswarm.common import api

_CHUNK = 1 << 16
_LONGEST_ERROR = 2000
_PAUSE = 0.05


class CommandFailed(OperationFailed):
    """The message is the beginning of the command's standard error."""

    def __init__(self, message: str, exit_code: int | None) -> None:
        super().__init__(message or f"the command has ended with the exit code {exit_code}")
        self.exit_code = exit_code


def output_of(client: Client, container: str, options: Mapping[str, object], data: Iterable[bytes]) -> Iterator[bytes]:
    """Send `data` to a command, and yield its output. `options` are those of Docker's exec, such as `Cmd`.

    Raises CommandFailed, ConnectionLost, and the errors of `data`.
    """
    path = ApiPath[api.Identified](f"{path_to('/containers', container)}/exec")
    exec_id = client.post(path, {**options, "AttachStdin": True, "AttachStdout": True, "AttachStderr": True})["Id"]
    connection = client.upgrade(f"/exec/{exec_id}/start", {"Detach": False, "Tty": False}, {END_MARKS_HEADER: "1"})
    errors = b""
    with client.explaining_cuts(), connection.writer, connection.reader, ThreadPoolExecutor(1) as pool:
        sending = pool.submit(_send, connection, data)
        try:
            for stream, part in _receive(connection):
                if stream != STDOUT:
                    errors = (errors + part)[:_LONGEST_ERROR]
                elif part:
                    yield part
        finally:
            _cut(connection)
            sending.result()
    while (description := client.get(ApiPath[api.Exec](f"/exec/{exec_id}/json")))["Running"]:
        time.sleep(_PAUSE)
    if description["ExitCode"] != 0:
        raise CommandFailed(errors.decode(errors="replace").strip(), description["ExitCode"])


def _send(connection: RawStream, data: Iterable[bytes]) -> None:
    try:
        for part in filter(None, data):
            connection.writer.sendall(framed(STDIN, part))
        connection.writer.sendall(framed(STDIN, b""))
    except ConnectionError:
        pass  # the command has ended, and its exit code has the result
    except BaseException:
        _cut(connection)
        raise


def _receive(connection: RawStream) -> Iterator[tuple[int, bytes]]:
    frames = FrameParser()
    with suppress(ConnectionResetError):  # a Unix socket ends so if some input was left unread
        while chunk := connection.reader.read1(_CHUNK):
            for frame in frames.feed(chunk):
                if frame == END_OF_OUTPUT:
                    return
                yield frame
    raise ConnectionLost("lost the connection to the container, so the data may be incomplete")


def _cut(connection: RawStream) -> None:
    with suppress(OSError):
        connection.writer.shutdown(socket.SHUT_RDWR)
