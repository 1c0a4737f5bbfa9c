"""The commands that users of this manager run in containers on other nodes."""

import asyncio
import json
from collections import OrderedDict
from contextlib import suppress
from dataclasses import dataclass, field

from aiohttp import web

from core.model import Task
from core.transport.streams import Stream
from proto.streams_pb2 import StreamFrame, TerminalSize

MAX_COMMANDS = 10_000
"""The maximum number of commands that are remembered. The oldest is forgotten first."""
LOST, NOT_STARTED = 255, 126
"""Exit codes of commands whose own exit code will never be known."""
_SIZE_SECONDS = 0.3
"""How long a command with a terminal waits for the terminal's size. The `docker` client sends the size only after it
has started the command."""


@dataclass(slots=True)
class Command:
    """A command in the container of `task`. `id` is the id that the engine gave the command."""

    id: str
    task: Task
    user_id: str = ""
    """The user of the gateway who has created the command."""
    description: bytes = b""
    """The description of the ended command, in the engine's JSON format."""
    stream: Stream | None = None
    """Set while the command runs."""
    size: TerminalSize = field(default_factory=TerminalSize)
    _sized: asyncio.Event = field(default_factory=asyncio.Event)

    async def resize(self, size: TerminalSize) -> None:
        """Raises Unavailable if the connection to the node is lost."""
        self.size = size
        self._sized.set()
        if self.stream is not None:
            await self.stream.send(StreamFrame(size=size))

    async def until_sized(self) -> None:
        """Wait until a client has sent the terminal's size, but only for a moment."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_SIZE_SECONDS):
                await self._sized.wait()

    def failed(self, exit_code: int) -> None:
        """Record an exit code instead of the command's own one."""
        self.description = json.dumps({"ID": self.id, "Running": False, "ExitCode": exit_code}).encode()


class Commands:
    def __init__(self) -> None:
        self._commands: OrderedDict[str, Command] = OrderedDict()

    def add(self, command: Command) -> None:
        self._commands[command.id] = command
        while len(self._commands) > MAX_COMMANDS:
            self._commands.popitem(last=False)

    def get(self, exec_id: str) -> Command | None:
        return self._commands.get(exec_id)


COMMANDS: web.AppKey[Commands] = web.AppKey("commands")
