"""The child process that copies a volume: on one node, or as the sender or the receiver of a connection.

The sender calls the methods of the receiver's LocalDestination through messages. Its last call is `finish`.
"""

import asyncio
import errno
import socket
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from core.errors import ResourceExhausted, Unavailable
from worker.bulk import children
from worker.bulk.children import Daemon
from worker.bulk.connection import Connection, connected
from worker.bulk.messages import Message
from worker.volumes import rsync_jail
from worker.volumes.rsync_blocks import File
from worker.volumes.rsync_destination import LocalDestination, disk_full
from worker.volumes.rsync_source import Source

SHORT_ROUND = 1.0
"""No further round follows one that took fewer seconds."""
REPORT_INTERVAL = 0.5
"""The seconds between reports of progress."""


class RemoteDestination:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def call(self, name: str, *arguments: object) -> Any:
        self._connection.send({"call": name, "arguments": arguments})
        return (await self._connection.receive())["result"]

    async def stamps(self) -> Sequence[str]:
        return list(await self.call("stamps"))

    async def store(self, stamps: Sequence[str], sync: bool) -> None:
        await self.call("store", stamps, sync)

    async def updatable(self, paths: Sequence[str]) -> Sequence[str]:
        accepted = set(await self.call("updatable", paths))
        return [path for path in paths if path in accepted]

    async def update(self, sock: socket.socket, files: Sequence[File]) -> None:
        await self._call_with_socket("update", sock, files)

    async def serve(self, sock: socket.socket) -> None:
        await self._call_with_socket("serve", sock)

    async def _call_with_socket(self, name: str, sock: socket.socket, *arguments: object) -> None:
        self._connection.send({"call": name, "arguments": arguments})
        await self._connection.forward(sock)
        await self._connection.receive()


class _Reporter:
    """Reports progress to the daemon. The number of copied bytes does not fall when another round begins."""

    def __init__(self, daemon: Daemon) -> None:
        self._daemon = daemon
        self._copied = 0
        self._next = 0.0

    async def report(self, copied: int, total: int) -> None:
        self._copied = max(self._copied, copied)
        if time.monotonic() >= self._next:
            self._next = time.monotonic() + REPORT_INTERVAL
            await self._daemon.call("progress", copied=min(self._copied, total), total=total)


async def _copy(request: Message, daemon: Daemon) -> None:
    """Run a round for each response of the daemon, until it ends this process."""
    folder = Path(request["folder"])
    with _os_errors():
        rsync_jail.prepare()
        source = Source(Path(request["source"]), request["source_id"], LocalDestination(folder), None, is_local=True)
        is_last = (await daemon.call("next"))["is_last"]
        while True:
            await source.send(await source.scan(), may_change=not is_last, is_last=is_last)
            is_last = (await daemon.call("done"))["is_last"]


async def _send(request: Message, daemon: Daemon) -> None:
    """Send up to `rounds` rounds. If the request has the time `at` of the data, the source must not change."""
    at, is_last = request["at"], request["is_last"]
    async with connected(request) as connection:
        with _os_errors():
            rsync_jail.prepare()
            if (await connection.receive())["is_complete"]:
                return
            destination = RemoteDestination(connection)
            progress = None if is_last else _Reporter(daemon).report
            source = Source(Path(request["source"]), request["source_id"], destination, progress, is_local=False)
            for number in range(request["rounds"]):
                began = time.monotonic()
                scan = await source.scan()
                if number == 0 and not is_last:
                    await destination.call("check_space", scan.size, scan.changed_size, scan.largest)
                await source.send(scan, may_change=not at, is_last=is_last)
                if time.monotonic() - began < SHORT_ROUND:
                    break
            await destination.call("finish", at)
            await daemon.call("progress", copied=scan.length, total=scan.length)


async def _receive(request: Message, daemon: Daemon) -> None:
    async with connected(request) as connection:
        try:
            with _os_errors():
                rsync_jail.prepare()
                place = await daemon.call("open")
                connection.send({"is_complete": not place})
                if place:
                    destination = LocalDestination(Path(place["folder"]))
                    if place["previous"]:
                        await destination.link_to(Path(place["previous"]))
                    await _respond(connection, destination, daemon)
        except ResourceExhausted:
            await daemon.call("discard")  # before the sender fails, because the leader then cancels this job
            raise


async def _respond(connection: Connection, destination: LocalDestination, daemon: Daemon) -> None:
    async def with_socket(method: Callable[..., Awaitable[None]], *arguments: object) -> None:
        ours, theirs = socket.socketpair()
        await asyncio.gather(connection.forward(ours), method(theirs, *arguments))

    async def finish(at: int) -> None:
        await daemon.call("finish", at=at)

    methods = (destination.stamps, destination.store, destination.updatable, destination.check_space, finish)
    calls: Message = {method.__name__: method for method in methods}
    calls |= {method.__name__: partial(with_socket, method) for method in (destination.update, destination.serve)}
    while True:
        message = await connection.receive()
        connection.send({"result": await calls[message["call"]](*message["arguments"])})
        if message["call"] == "finish":
            return


@contextmanager
def _os_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise disk_full() from None
        raise Unavailable(f"cannot copy the volume: {error}") from None


async def _work(request: Message, daemon: Daemon) -> None:
    await {"copy": _copy, "send": _send, "receive": _receive}[request["role"]](request, daemon)


if __name__ == "__main__":
    children.main(_work)
