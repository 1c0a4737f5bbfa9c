"""Runs a Raft member in a process of its own (`main`).

The member's state machine is a `Tally`. The process answers requests on a unix socket, one line of JSON for each.
"""

import asyncio
import base64
import json
import os
import sys
import time
from array import array
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from multiprocessing import parent_process
from pathlib import Path
from threading import Thread
from typing import Any, NoReturn

from core.errors import PyswarmError
from tests.support.raft.disks import Disk, Platter
from tests.support.system.namespaces import enter
lazy from raft import RaftNode

LINE_LIMIT = 64 << 20
_CHUNK = 1 << 20
_WRITER_BITS = 40


@dataclass(frozen=True)
class Settings:
    folder: str
    socket: str
    addr: str
    key: str
    certificate: str
    root: str
    join: str
    """The address of an existing member; empty if this is the first member."""
    timing: dict[str, int]
    platter: str = ""
    """The folder in which synced data is recorded; if empty, nothing is recorded."""
    dies: str = ""
    """The point in `tests.support.raft.disks` at which the process kills itself, or empty."""


class Tally:
    """A state machine that records all commands, and the number of each writer's latest command."""

    def __init__(self) -> None:
        self.applied = array("Q")
        self.latest: dict[int, int] = {}

    def apply(self, index: int, request_id: bytes, command: bytes) -> None:
        self._take(int.from_bytes(command[:8], "little"))

    def freeze(self) -> Callable[[], Iterator[bytes]]:
        held = self.applied.tobytes()
        return lambda: (held[at : at + _CHUNK] for at in range(0, len(held), _CHUNK))

    def thaw(self, index: int, chunks: Iterator[bytes]) -> Callable[[], None]:
        numbers = array("Q", b"".join(chunks))

        def use() -> None:
            self.applied, self.latest = array("Q"), {}
            for number in numbers:
                self._take(number)

        return use

    def _take(self, number: int) -> None:
        self.applied.append(number)
        writer, latest = unpacked(number)
        self.latest[writer] = latest


def packed(writer: int, number: int) -> int:
    """Return a writer and the number of its command as one integer."""
    return writer << _WRITER_BITS | number


def unpacked(number: int) -> tuple[int, int]:
    return number >> _WRITER_BITS, number & (1 << _WRITER_BITS) - 1


class Responses:
    """Answers the requests on the member's socket. The field `ask` of a request names the method to call."""

    def __init__(self, raft: RaftNode, tally: Tally, disk: Disk) -> None:
        self._raft = raft
        self._tally = tally
        self._disk = disk

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            request = json.loads(line)
            try:
                response = await getattr(self, request.pop("ask"))(**request)
            except PyswarmError as error:
                response = {"refusal": type(error).__name__, "message": error.message}
            writer.write(json.dumps(response).encode() + b"\n")
            await writer.drain()
        writer.close()

    async def write(self, writer: int, number: int, size: int) -> dict[str, Any]:
        command = packed(writer, number).to_bytes(8, "little").ljust(size, b"\xf7")
        return {"index": await self._raft.propose(command, f"{writer}-{number}".encode())}

    async def read(self) -> dict[str, Any]:
        await self._raft.read_barrier()
        return {"latest": self._tally.latest}

    async def status(self) -> dict[str, Any]:
        leadership = self._raft.leadership
        return {
            "leads": leadership.is_leader,
            "term": leadership.term,
            "leader": leadership.leader_id,
            "applied": self._raft.applied,
            "members": [member.node_id for member in self._raft.members() if not member.learner],
        }

    async def log(self) -> dict[str, Any]:
        return {"applied": base64.b64encode(self._tally.applied.tobytes()).decode()}

    async def remove(self, node: str) -> dict[str, Any]:
        await self._raft.remove_member(node)
        return {}

    async def die(self, where: str) -> dict[str, Any]:
        self._disk.die(where)
        return {}

    async def block(self, seconds: float) -> dict[str, Any]:
        """Block the event loop, while the Raft thread continues."""
        time.sleep(seconds)  # noqa: ASYNC251 - it must block the loop
        return {}

    async def stop_syncing(self) -> dict[str, Any]:
        self._disk.stop_syncing()
        return {}


async def run(settings: Settings, disk: Disk) -> str:
    """Run the member until an error stops it, and return the reason."""
    import grpc

    from identity.channels import SERVER_OPTIONS, listen
    from identity.credentials import Credentials
    from proto.raft_pb2_grpc import add_RaftServicer_to_server
    from raft import Timing, open_member

    tally = Tally()
    credentials = Credentials(settings.key.encode(), settings.certificate.encode(), settings.root.encode())
    timing = Timing(**settings.timing)
    bootstrap = not settings.join
    raft = open_member(Path(settings.folder), settings.addr, credentials, tally, bootstrap=bootstrap, timing=timing)
    server = grpc.aio.server(options=SERVER_OPTIONS)
    listen(server, settings.addr, credentials.server_credentials())
    add_RaftServicer_to_server(raft.servicer, server)
    await server.start()
    await raft.start()
    if not raft.joined:
        await raft.join(settings.join)
    await asyncio.start_unix_server(Responses(raft, tally, disk).serve, settings.socket, limit=LINE_LIMIT)
    reason = await raft.ended()
    assert reason is not None, "tests end a member only by killing it"
    return reason.message


def main(settings: Settings, namespace: str, log: Path) -> NoReturn:
    """Run the member in the network namespace `namespace` until an error stops it. Append its output to `log`."""
    from tests.e2e.raft.member_modules import DISK

    enter(namespace)
    output = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
    os.dup2(output, 1)
    os.dup2(output, 2)
    Thread(target=_end_with_parent, daemon=True).start()
    if settings.platter:
        DISK.record(Platter(Path(settings.platter)))
    DISK.die(settings.dies)
    try:
        reason = asyncio.run(run(settings, DISK))
    except PyswarmError as error:
        reason = error.message
    print(reason, file=sys.stderr, flush=True)
    os._exit(1)  # a normal exit could print more lines, and tests read the reason from the last line


def _end_with_parent() -> None:
    parent = parent_process()
    assert parent is not None
    parent.join()
    os._exit(1)
