"""The progress of a snapshot that this member receives."""

from collections.abc import AsyncIterator, Iterator
from time import monotonic

from core.logs import logger
from core.progress import describe_snapshot
from proto import raft_pb2 as pb

log = logger("raft.snapshots")
_EVERY = 5.0
"""Seconds between two log messages."""


class SnapshotProgress:
    """Counts the bytes of the last snapshot that this member has begun to receive.

    Before the first snapshot, all counts are 0.
    """

    def __init__(self) -> None:
        self.received = 0
        self.total = 0
        """The size of the whole snapshot; 0 if unknown."""
        self.read = 0
        """The number of bytes that were read back from disk to install the snapshot."""

    def __str__(self) -> str:
        """Describe the progress for the user. Empty before the first bytes."""
        return describe_snapshot(self.received, self.total, self.read) if self.received else ""

    async def receive(
        self, parts: AsyncIterator[pb.RaftSnapshotPart], sender: str
    ) -> AsyncIterator[pb.RaftSnapshotPart]:
        begun = logged = monotonic()
        self.received = self.total = self.read = 0
        async for part in parts:
            self.received += len(part.chunk)
            self.total = self.total or part.size
            now = monotonic()
            if part.WhichOneof("body") == "end":
                log.info("received a snapshot", node=sender, bytes=self.received, seconds=round(now - begun, 1))
            elif now - logged >= _EVERY:
                logged = now
                log.info("receiving a snapshot", node=sender, bytes=self.received)
            yield part

    def read_all(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        """Yield `chunks` and count the bytes read from disk. Any thread may call this."""
        self.read = 0
        for chunk in chunks:
            self.read += len(chunk)
            yield chunk
