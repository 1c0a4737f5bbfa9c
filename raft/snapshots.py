"""Writes, sends and receives snapshots.

Runs on the event loop. Worker threads do the disk access and the encryption.
"""

import asyncio
import itertools
from collections.abc import AsyncIterator, Callable, Coroutine
from pathlib import Path
from typing import Any

import grpc

from core.errors import PyswarmError, ResourceExhausted, Unavailable, UnknownOutcome
from core.logs import logger
from proto import raft_pb2 as pb
from raft.algorithm.events import Event, Freeze, SendSnapshot, SnapshotArrived, SnapshotReady, SnapshotSent
from raft.applier import Applier
from raft.storage.snapshot import FILE, SnapshotWriter
from raft.storage.state import State
from raft.transport.links import Links
from raft.transport.snapshots import receive_snapshot, send_snapshot

log = logger("raft.snapshots")
_NUMBERS = itertools.count(1)
"""Numbers in the names of temporary files.

A stopped RaftNode may still delete its unfinished file after the next RaftNode has started in the same folder. So each
file has its own number.
"""
_TIMEOUT = 600.0
"""The time without progress after which a transfer fails, in seconds."""
_RETRY_AFTER = 1.0


class Snapshots:
    def __init__(
        self,
        state: State,
        applier: Applier,
        links: Links,
        post: Callable[[Event], None],
        spawn: Callable[[Coroutine[Any, Any, None]], None],
    ) -> None:
        self._state = state
        self._applier = applier
        self._links = links
        self._post = post
        self._spawn = spawn
        self._receiving = False
        self._transfer: asyncio.Timeout | None = None
        """Set while the parts of a snapshot arrive."""

    def freeze(self, at: Freeze) -> None:
        """Write the state to disk in the background. Must be called right after `at.entry` is applied."""
        state, encode = self._applier.freeze(at)
        path = self._state.folder / f"{FILE}.{next(_NUMBERS)}"

        def write() -> None:
            writer = SnapshotWriter(path, self._state.owner, self._state.keys.current, state)
            try:
                for chunk in encode():
                    writer.write(chunk)
                writer.finish()
            except BaseException:
                writer.abandon()
                raise

        async def run() -> None:
            try:
                await asyncio.to_thread(write)
            except OSError as error:
                # The member can continue, because a later snapshot can compact the log.
                log.error("cannot write a snapshot", path=str(path), reason=error.strerror)
                self._post(SnapshotReady(at.entry.idx, None))
            else:
                self._post(SnapshotReady(at.entry.idx, path))

        self._spawn(run())

    def send(self, to: SendSnapshot) -> None:
        self._spawn(self._send(to))

    async def _send(self, to: SendSnapshot) -> None:
        connection = self._links.connection(to.node_id)
        try:
            if connection is None:
                raise ConnectionResetError("the stream ended")
            snapshot = await asyncio.to_thread(self._state.open_snapshot)
            log.info("sending a snapshot", node=to.node_id, index=snapshot.index)
            response = await send_snapshot(connection, snapshot, to.term, _TIMEOUT)
        except (grpc.aio.AioRpcError, ConnectionResetError, TimeoutError) as error:
            reason = error.details() if isinstance(error, grpc.aio.AioRpcError) else str(error)
            log.info("sending a snapshot failed", node=to.node_id, reason=reason)
        except PyswarmError as error:
            log.error("a snapshot cannot be sent", node=to.node_id, reason=error.message)
        else:
            log.info("sent a snapshot", node=to.node_id, index=snapshot.index)
            self._post(SnapshotSent(to.node_id, response.term, response.next_index))
            return
        await asyncio.sleep(_RETRY_AFTER)
        self._post(SnapshotSent(to.node_id, to.term, 0))

    async def receive(self, sender: str, parts: AsyncIterator[pb.RaftSnapshotPart]) -> pb.RaftSnapshotInstalled:
        """Receive a snapshot from the leader. Return when the snapshot is installed or found to be unnecessary.

        A second snapshot is refused, but ends the transfer of the first one, whose sender may have lost its power. So
        the second sender's next attempt succeeds.
        """
        if self._receiving:
            if self._transfer is not None and not self._transfer.expired():
                self._transfer.reschedule(asyncio.get_running_loop().time())
            raise ResourceExhausted("a snapshot is being received already")
        self._receiving = True
        path = self._state.folder / f"{FILE}.{next(_NUMBERS)}"
        try:
            term = await self._store_parts(sender, parts, path)
            loop = asyncio.get_running_loop()
            response: asyncio.Future[pb.RaftSnapshotInstalled] = loop.create_future()

            def done(own_term: int, next_index: int) -> None:
                installed = pb.RaftSnapshotInstalled(term=own_term, next_index=next_index)
                loop.call_soon_threadsafe(_resolve, response, installed)

            self._post(SnapshotArrived(sender, term, path, done))
            async with asyncio.timeout(_TIMEOUT):
                return await response
        except TimeoutError:
            raise UnknownOutcome("the snapshot was not installed in time; it may still be installed later") from None
        finally:
            self._receiving = False

    async def _store_parts(self, sender: str, parts: AsyncIterator[pb.RaftSnapshotPart], path: Path) -> int:
        """Write the snapshot to `path`, and return the sender's term."""
        arriving = self._applier.snapshot_progress.receive(parts, sender)
        try:
            async with asyncio.timeout(None) as self._transfer:
                return await receive_snapshot(arriving, path, self._state.owner, self._state.keys.current)
        except TimeoutError:
            raise Unavailable("another snapshot has replaced this one") from None
        finally:
            self._transfer = None


def _resolve(response: asyncio.Future[pb.RaftSnapshotInstalled], installed: pb.RaftSnapshotInstalled) -> None:
    if not response.done():
        response.set_result(installed)
