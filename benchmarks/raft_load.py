"""Clients that write to pyswarm's Raft log or to etcd, over gRPC with mutual TLS. They run in a separate process."""

import asyncio
import multiprocessing
import os
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from multiprocessing.connection import Connection

import grpc

from core.errors import Unavailable
from core.event_loop import run_on_event_loop
from core.interpreter import tune_interpreter
from identity.channels import secure_channel
from identity.model import PemBundle

VALUE_BYTES = 1024
_KEY_BYTES = 16
REQUEST_BYTES = 2 + _KEY_BYTES + 3 + VALUE_BYTES
_KEYS = 10_000
_TIMEOUT = 10.0

Call = grpc.aio.UnaryUnaryMultiCallable[bytes, bytes]
Commit = tuple[float, float]
"""The times of request and answer, in seconds of the monotonic clock."""


@dataclass(frozen=True)
class Endpoint:
    """A server's address, and the name of its gRPC method that takes a PutRequest (a message of etcd's API)."""

    addr: str
    method: str
    bundle: PemBundle
    server: str
    """The name in the server's certificate."""

    def channel(self) -> grpc.aio.Channel:
        credentials = grpc.ssl_channel_credentials(self.bundle.root, self.bundle.key, self.bundle.certificate)
        return secure_channel(self.addr, self.server, credentials)


def put_request(number: int) -> bytes:
    """Return an encoded PutRequest{bytes key = 1; bytes value = 2} with a random value."""
    key = b"%0*d" % (_KEY_BYTES, number)
    return b"\x0a\x10" + key + b"\x12\x80\x08" + os.urandom(VALUE_BYTES)


def key_of(request: bytes) -> bytes:
    return request[2 : 2 + _KEY_BYTES]


class Load:
    """`clients` concurrent clients that write for `seconds`. They begin about 0.5 s after this object is created."""

    def __init__(self, endpoint: Endpoint, clients: int, seconds: float) -> None:
        spawn = multiprocessing.get_context("spawn")
        self._results, theirs = spawn.Pipe(duplex=False)
        self._process = spawn.Process(target=_run, args=(endpoint, clients, seconds, theirs), daemon=True)
        self._process.start()
        theirs.close()

    async def commits(self) -> Sequence[Commit]:
        """Wait for all clients and return their commits. Raise Unavailable if a request failed."""
        result: Sequence[Commit] | str = await asyncio.to_thread(self._results.recv)
        self._process.join()
        if isinstance(result, str):
            raise Unavailable(result)
        return result


def _run(endpoint: Endpoint, clients: int, seconds: float, results: Connection) -> None:
    tune_interpreter()
    try:
        results.send(run_on_event_loop(_load(endpoint, clients, seconds)))
    except grpc.aio.AioRpcError as error:
        results.send(error.details())


async def _load(endpoint: Endpoint, clients: int, seconds: float) -> Sequence[Commit]:
    async with endpoint.channel() as channel:
        put: Call = channel.unary_unary(endpoint.method)
        return await write_for(seconds, clients, lambda request: put(request, timeout=_TIMEOUT))


async def write_for(seconds: float, clients: int, put: Callable[[bytes], Awaitable[object]]) -> Sequence[Commit]:
    """Let each client call `put` again as soon as its last call has returned. Return the commits."""
    commits: list[Commit] = []
    until = time.monotonic() + seconds

    async def client(number: int) -> None:
        while (begin := time.monotonic()) < until:
            await put(put_request(number % _KEYS))
            commits.append((begin, time.monotonic()))
            number += clients

    await asyncio.gather(*map(client, range(clients)))
    return commits
