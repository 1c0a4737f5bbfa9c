"""The daemon's connection to its relay, the process that serves published ports."""

import asyncio
import socket
import struct
from collections import deque
from collections.abc import Callable
from pathlib import Path

from core.errors import DeadlineExceeded, FailedPrecondition, InvalidArgument, Unavailable
from core.logs import logger
from ingress.control import LENGTH_SIZE, Message, body_length, pack, unpack

CALL_LIMIT = 10.0
"""The timeout of a call to the relay, in seconds."""

_CREDENTIALS = struct.Struct("iII")

log = logger("ingress")


class Channel:
    """A connection made with `connect`. The task `closed` ends when the connection is closed or has failed."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        on_event: Callable[[Message], None],
        timeout_factor: int,
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._on_event = on_event
        self._timeout_factor = timeout_factor
        self._calls: deque[asyncio.Future[Message]] = deque()
        self.relay_pid = _peer_pid(writer.get_extra_info("socket"))
        """The relay's process ID, from the kernel."""
        self.closed = asyncio.ensure_future(self._receive())

    @classmethod
    async def connect(cls, path: Path, on_event: Callable[[Message], None], timeout_factor: int = 1) -> Channel:
        """Connect to the relay that listens on `path`. Raises OSError if there is none.

        `timeout_factor` multiplies CALL_LIMIT.
        """
        return cls(*await asyncio.open_unix_connection(path), on_event, timeout_factor)

    async def call(self, name: str, **arguments: object) -> Message:
        """Call the relay and return its response.

        Raises FailedPrecondition if the relay refuses, and Unavailable or DeadlineExceeded if it does not answer.
        """
        if self.closed.done():
            raise Unavailable("the relay has ended")
        response: asyncio.Future[Message] = asyncio.get_running_loop().create_future()
        self._calls.append(response)
        self._writer.write(pack({"call": name, **arguments}))
        limit = self._timeout_factor * CALL_LIMIT
        try:
            async with asyncio.timeout(limit):
                message = await response
        except TimeoutError:
            self.close()
            raise DeadlineExceeded(f"the relay has not answered for {limit:.0f} s") from None
        if "error" in message:
            raise FailedPrecondition(str(message["error"]))
        content: Message = message["answer"]
        return content

    def close(self) -> None:
        self._writer.close()

    async def _receive(self) -> None:
        try:
            while True:
                head = await self._reader.readexactly(LENGTH_SIZE)
                self._dispatch(unpack(await self._reader.readexactly(body_length(head))))
        except asyncio.IncompleteReadError, OSError, InvalidArgument:
            return
        except Exception:
            log.exception("the connection to the relay failed")
        finally:
            self._writer.close()
            for call in self._calls:
                if not call.done():
                    call.set_exception(Unavailable("the relay has ended"))

    def _dispatch(self, message: Message) -> None:
        if "event" in message:
            self._on_event(message)
        elif self._calls:
            call = self._calls.popleft()
            if not call.done():
                call.set_result(message)
        else:
            raise InvalidArgument("the relay sent an answer without a call")


def _peer_pid(sock: socket.socket) -> int:
    data = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid: int = _CREDENTIALS.unpack(data)[0]
    return pid
