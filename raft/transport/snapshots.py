"""Transfers a snapshot from one member's disk to another member's disk.

Each member encrypts its file with its own data key.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import grpc

from core.errors import InvalidArgument, PyswarmError, Unavailable
from proto import raft_pb2 as pb
from proto.raft_pb2_grpc import RaftStub
from raft.storage.header import Owner
from raft.storage.seal import DataKey
from raft.storage.snapshot import Snapshot, SnapshotWriter, check_state
from raft.transport.link import Connection


async def send_snapshot(
    connection: Connection, snapshot: Snapshot, term: int, timeout: float
) -> pb.RaftSnapshotInstalled:
    """Send a snapshot. Reading and decryption run in a worker thread.

    Raises TimeoutError after `timeout` seconds without progress, and AioRpcError if the connection fails or the other
    member refuses the snapshot. Raises DamagedState or UnreadableState if the local file cannot be read.
    """
    parts = _parts(snapshot, term)
    failure: PyswarmError | None = None
    loop = asyncio.get_running_loop()

    async def stream() -> AsyncIterator[pb.RaftSnapshotPart]:
        nonlocal failure
        yield pb.RaftSnapshotPart(hello=connection.hello)
        try:
            while (part := await asyncio.to_thread(next, parts, None)) is not None:
                limit.reschedule(loop.time() + timeout)
                yield part
        except PyswarmError as error:
            failure = error  # raised below, because gRPC would replace it by another error

    try:
        async with asyncio.timeout(timeout) as limit:
            return await RaftStub(connection.channel).Install(stream())
    except grpc.aio.AioRpcError:
        if failure is not None:
            raise failure from None
        raise


def _parts(snapshot: Snapshot, term: int) -> Iterator[pb.RaftSnapshotPart]:
    yield pb.RaftSnapshotPart(term=term, state=snapshot.state, size=snapshot.size)
    count = 0
    for chunk in snapshot.chunks():
        yield pb.RaftSnapshotPart(term=term, chunk=chunk)
        count += 1
    yield pb.RaftSnapshotPart(term=term, end=count)


async def receive_snapshot(parts: AsyncIterator[pb.RaftSnapshotPart], path: Path, owner: Owner, key: DataKey) -> int:
    """Write a snapshot to `path` and sync the file, in worker threads. Return the sender's term.

    Before this call, read the Hello from `parts`. The Hello is the first message of the stream.

    Raises InvalidArgument for malformed parts, and Unavailable if the disk fails. After an error, `path` is deleted.
    """
    first = await anext(parts, None)
    if first is None or first.WhichOneof("body") != "state":
        raise InvalidArgument("a snapshot must begin with its state")
    check_state(first.state)
    try:
        opening = asyncio.ensure_future(asyncio.to_thread(SnapshotWriter, path, owner, key, first.state))
        try:
            await _receive_chunks(parts, await asyncio.shield(opening))
        except BaseException:
            opening.add_done_callback(_abandon)
            raise
    except OSError as error:
        raise Unavailable(f"the snapshot cannot be written to {path}: {error.strerror}") from error
    return first.term


def _abandon(opening: asyncio.Future[SnapshotWriter]) -> None:
    """Delete the file in a worker thread, because `abandon` may have to wait for a write."""
    if opening.exception() is None:
        asyncio.get_running_loop().run_in_executor(None, opening.result().abandon)


async def _receive_chunks(parts: AsyncIterator[pb.RaftSnapshotPart], writer: SnapshotWriter) -> None:
    count = 0
    async for part in parts:
        match part.WhichOneof("body"):
            case "chunk":
                await asyncio.to_thread(writer.write, part.chunk)
                count += 1
            case "end" if part.end == count:
                await asyncio.to_thread(writer.finish)
                return
            case _:
                break
    raise InvalidArgument("the parts of a snapshot are out of order or incomplete")
