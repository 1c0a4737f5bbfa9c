from hypothesis import given
from hypothesis import strategies as st

from core.docker.log_frames import FrameParser
from pyswarm.client.log_lines import Details, LogLine, split

IDS = "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t"


@given(st.lists(st.tuples(st.integers(1, 3), st.binary(max_size=40))), st.data())
def test_frames_are_parsed_from_chunks_of_any_size(frames, data):
    stream = b"".join(bytes([kind, 0, 0, 0]) + len(text).to_bytes(4, "big") + text for kind, text in frames)
    reader, position, found = FrameParser(), 0, []
    while position < len(stream):
        size = data.draw(st.integers(1, len(stream) - position))
        found += reader.feed(stream[position : position + size])
        position += size
    assert found == frames


def test_log_line_is_split_into_its_parts():
    assert split(b"2026-01-01T00:00:00Z a=b hi you\n") == LogLine("2026-01-01T00:00:00Z", "a=b", b"hi you\n")
    assert split(b"2026-01-01T00:00:00Z a=b ") == LogLine("2026-01-01T00:00:00Z", "a=b", b"")
    assert split(b"") == LogLine("", "", b"")


def test_details_other_than_ids_are_sorted():
    assert Details.of(f"z=1,{IDS},a=2") == Details("n", "s", "t", "a=2,z=1")
    assert Details.of("") == Details("", "", "", "=")
