"""Tests the reported progress of a received snapshot."""

from collections.abc import AsyncIterator, Iterable

import pytest
from structlog.testing import capture_logs

from proto import raft_pb2 as pb
from raft import snapshot_progress


async def played(parts: Iterable[pb.RaftSnapshotPart]) -> AsyncIterator[pb.RaftSnapshotPart]:
    for part in parts:
        yield part


PARTS = [
    pb.RaftSnapshotPart(state=pb.RaftSnapshotState()),
    pb.RaftSnapshotPart(chunk=b"x" * 1000),
    pb.RaftSnapshotPart(chunk=b"x" * 500),
    pb.RaftSnapshotPart(end=2),
]


async def test_progress_of_a_slow_snapshot_is_logged(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_progress, "_EVERY", 0.0)
    with capture_logs() as logged:
        assert [part async for part in snapshot_progress.SnapshotProgress().receive(played(PARTS), "sender")] == PARTS
    assert [(line["event"], line["bytes"]) for line in logged] == [
        ("receiving a snapshot", 0),
        ("receiving a snapshot", 1000),
        ("receiving a snapshot", 1500),
        ("received a snapshot", 1500),
    ]


async def test_only_the_end_of_a_quick_snapshot_is_logged() -> None:
    with capture_logs() as logged:
        assert [part async for part in snapshot_progress.SnapshotProgress().receive(played(PARTS), "sender")] == PARTS
    assert [line["event"] for line in logged] == ["received a snapshot"]


async def test_progress_is_described_for_the_user() -> None:
    progress = snapshot_progress.SnapshotProgress()
    assert str(progress) == ""
    parts = [
        pb.RaftSnapshotPart(state=pb.RaftSnapshotState(), size=61_000_000),
        pb.RaftSnapshotPart(chunk=b"x" * 10**6),
    ]
    assert [part async for part in progress.receive(played(parts), "sender")] == parts
    assert str(progress) == "joining the managers: received 1.0 MB of 61.0 MB of the cluster's state"
    assert list(progress.read_all(iter([b"x" * 500_000]))) == [b"x" * 500_000]
    assert str(progress) == "joining the managers: read 0.5 MB of 1.0 MB of the cluster's state"
