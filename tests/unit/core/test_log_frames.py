"""Docker's multiplexed stream."""

import pytest

from core.docker.log_frames import STDERR, STDOUT, FrameParser, framed

STREAM = b"\x01\0\0\0\0\0\0\x04out\n" + b"\x01\0\0\0\0\0\0\0" + b"\x02\0\0\0\0\0\x01\x00" + b"e" * 256
FRAMES = [(STDOUT, b"out\n"), (STDOUT, b""), (STDERR, b"e" * 256)]


def test_frames_have_dockers_header() -> None:
    assert b"".join(framed(*frame) for frame in FRAMES) == STREAM


@pytest.mark.parametrize("size", [1, 7, 8, 13, len(STREAM)])
def test_frames_do_not_depend_on_the_chunks(size: int) -> None:
    parser = FrameParser()
    assert [frame for at in range(0, len(STREAM), size) for frame in parser.feed(STREAM[at : at + size])] == FRAMES
