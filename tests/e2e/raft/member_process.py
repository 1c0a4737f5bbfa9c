"""Starts, queries, freezes and kills the process of a Raft member (`raft_member`)."""

import asyncio
import json
import os
import signal
from dataclasses import replace
from multiprocessing import get_context
from multiprocessing.context import ForkServerProcess
from pathlib import Path
from typing import Any

from tests.e2e.raft import raft_member
from tests.e2e.raft.raft_member import LINE_LIMIT, Settings

_MEMBERS = get_context("forkserver")
_MEMBERS.set_forkserver_preload(["tests.e2e.raft.member_modules"])  # saves most of a member's start-up time


class Refused(Exception):
    """An error response of a member. `kind` is the name of the error's class."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind
        self.message = message


class Line:
    """A connection to a member's socket. Its calls raise OSError if the member has ended."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket
        self._open: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def ask(self, what: str, **arguments: object) -> Any:
        try:
            reader, writer = self._open or await asyncio.open_unix_connection(str(self._socket), limit=LINE_LIMIT)
            self._open = reader, writer
            writer.write(json.dumps({"ask": what, **arguments}).encode() + b"\n")
            await writer.drain()
            line = await reader.readline()
            if not line.endswith(b"\n"):
                raise ConnectionResetError("the member has ended")
        except BaseException:
            self.close()
            raise
        response = json.loads(line)
        if "refusal" in response:
            raise Refused(response["refusal"], response["message"])
        return response

    def close(self) -> None:
        if self._open is not None:
            self._open[1].close()
            self._open = None


class Process:
    """A member's process. It can be killed, and started again with the same files."""

    def __init__(self, folder: Path, name: str, node_id: str, namespace: str, settings: Settings) -> None:
        self.name = name
        self.node_id = node_id
        self.addr = settings.addr
        self.folder = folder
        self.settings = settings
        self._namespace = namespace
        self._process: ForkServerProcess | None = None

    @property
    def disk(self) -> Path:
        return self.folder / "disk"

    @property
    def raft(self) -> Path:
        return self.disk / "raft"

    @property
    def platter(self) -> Path:
        """The folder with the record of synced data. It exists only in tests that simulate a power loss."""
        return self.folder / "platter"

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.is_alive()

    @property
    def exit_code(self) -> int | None:
        return None if self._process is None else self._process.exitcode

    @property
    def last_line(self) -> str:
        """The last line that the member printed: the error, if an error stopped the member."""
        return self.log.read_text().rstrip("\n").rpartition("\n")[2]

    @property
    def log(self) -> Path:
        return self.folder / "log"

    def start(self, dies: str = "") -> None:
        """Start the member. `dies` is the point at which it kills itself, if any (see `tests.support.raft.disks`)."""
        assert not self.running
        (self.folder / "socket").unlink(missing_ok=True)
        arguments = (replace(self.settings, dies=dies), f"/run/netns/{self._namespace}", self.log)
        self._process = _MEMBERS.Process(target=raft_member.main, args=arguments, daemon=True)
        self._process.start()

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.join()

    def freeze(self) -> None:
        self._signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self._signal(signal.SIGCONT)

    def _signal(self, number: signal.Signals) -> None:
        assert self._process is not None
        assert self._process.pid is not None
        os.kill(self._process.pid, number)

    def line(self) -> Line:
        return Line(self.folder / "socket")

    async def ask(self, what: str, **arguments: object) -> Any:
        """Call the member on a new connection."""
        line = self.line()
        try:
            return await line.ask(what, **arguments)
        finally:
            line.close()

    async def status(self) -> dict[str, Any]:
        """Return the member's status, or an empty dictionary if it does not answer."""
        try:
            async with asyncio.timeout(2):
                response: dict[str, Any] = await self.ask("status")
                return response
        except OSError, Refused:
            return {}
