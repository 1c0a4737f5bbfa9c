"""The streams of a team's user show only the team's own usage."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from core.errors import PermissionDenied, Unavailable
from core.transport.streams import Stream
from proto.streams_pb2 import StreamFrame, StreamRequest
from pyswarm.daemon.access.team_streams import TeamStreams

USAGE = StreamRequest(usage={})


def streams_with(*frames: StreamFrame) -> TeamStreams:
    """Return the streams of a user who sees the service and the image `own`. They break after `frames`."""
    remaining = iter(frames)

    async def read() -> StreamFrame | None:
        return next(remaining, None)

    stream = Stream(SimpleNamespace(read=read))
    streams = SimpleNamespace(open=lambda node_id, request: nullcontext(stream))
    view = SimpleNamespace(service={"own": object()}.get, get=lambda kind, key: {"own": object()}.get(key))
    return TeamStreams(SimpleNamespace(streams=lambda: streams), SimpleNamespace(visible=SimpleNamespace(view=view)))


def report(*service_ids: str) -> StreamFrame:
    services = [{"id": service_id} for service_id in service_ids]
    tasks = [{"service_id": service_id} for service_id in service_ids]
    return StreamFrame(usage={"node": {}, "services": services, "tasks": tasks})


async def test_usage_lacks_other_teams_and_ends_with_the_stream() -> None:
    async with streams_with(report("own", "foreign"), StreamFrame(end={})).open("n1", USAGE) as stream:
        assert [frame async for frame in stream] == [report("own")]


async def test_filtered_stream_reports_a_lost_connection() -> None:
    async with streams_with().open("n1", USAGE) as stream:
        with pytest.raises(Unavailable):
            await stream.receive()


async def test_filtered_stream_is_read_only() -> None:
    async with streams_with().open("n1", USAGE) as stream:
        with pytest.raises(PermissionDenied):
            await stream.send_data(b"input")


@pytest.mark.parametrize("kind", [{"usage_history": {"id": "own"}}, {"image_progress": {"image_id": "own"}}])
async def test_stream_about_an_own_object_passes(kind: dict) -> None:
    frame = StreamFrame(data=b"points")
    async with streams_with(frame).open("n1", StreamRequest(**kind)) as stream:
        assert await stream.receive() == frame


@pytest.mark.parametrize(
    "kind",
    [
        {"audit": {}},
        {"usage_minute": {}},
        {"usage_history": {"id": "foreign"}},
        {"image_progress": {"image_id": "foreign"}},
    ],
)
async def test_other_streams_are_refused(kind: dict) -> None:
    with pytest.raises(PermissionDenied):
        async with streams_with().open("n1", StreamRequest(**kind)):
            pass
