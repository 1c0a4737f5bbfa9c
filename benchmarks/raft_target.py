"""The interface of a measured Raft cluster: three processes that run pyswarm's Raft log or etcd."""

import asyncio
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable

import grpc

from benchmarks.raft_load import Call, Endpoint

HOST = "127.0.0.1"
MEMBERS = range(3)
TIMEOUT = 600.0
"""The timeout of waits, in seconds. It is long, because a busy machine is slow."""
_PAUSE = 0.05
_ASK_TIMEOUT = 10.0


class Target(ABC):
    name = ""

    @abstractmethod
    async def form(self) -> None:
        """Start three members and wait until they have a leader."""

    @abstractmethod
    def endpoint(self, member: int) -> Endpoint: ...

    @abstractmethod
    async def status(self, member: int) -> tuple[bool, int]:
        """Return whether a member is the leader, and its applied index. Raise AioRpcError if the member is down."""

    @abstractmethod
    def start(self, member: int) -> None: ...

    @abstractmethod
    def pid(self, member: int) -> int: ...

    @abstractmethod
    def kill(self, member: int) -> None:
        """End a member with SIGKILL."""

    @abstractmethod
    def stop(self) -> None:
        """Kill all running members."""

    async def leader(self) -> int:
        found: list[int] = []

        async def look() -> bool:
            found[:] = [member for member in MEMBERS if await self._leads(member)]
            return len(found) == 1

        await wait_for(look)
        return found[0]

    async def settle(self) -> None:
        """Wait until all members answer, have one leader and have applied the same index."""

        async def settled() -> bool:
            try:
                states = [await self.status(member) for member in MEMBERS]
            except grpc.aio.AioRpcError:
                return False
            return sum(leads for leads, _ in states) == 1 and len({applied for _, applied in states}) == 1

        await wait_for(settled)

    async def ask(self, member: int, method: str) -> bytes:
        async with self.endpoint(member).channel() as channel:
            call: Call = channel.unary_unary(method)
            return await call(b"", timeout=_ASK_TIMEOUT)

    async def _leads(self, member: int) -> bool:
        try:
            return (await self.status(member))[0]
        except grpc.aio.AioRpcError:
            return False


async def wait_for(condition: Callable[[], Awaitable[bool]], pause: float = _PAUSE) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not await condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"the members did not reach the expected state within {TIMEOUT:g} s")
        await asyncio.sleep(pause)


def free_port() -> int:
    with socket.create_server((HOST, 0)) as server:
        port: int = server.getsockname()[1]
        return port
