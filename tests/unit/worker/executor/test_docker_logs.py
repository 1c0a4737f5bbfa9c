import pytest

from core.model import LogLine, LogOptions
from worker.executor.docker.logs import PART, blocks, parameters
from worker.executor.log_parts import LONGEST
from worker.task_errors import TaskError

NO_IDS = ("", "", "")
NOON = 1_709_208_000 * 10**9


def frame(kind: int, payload: bytes) -> bytes:
    return bytes([kind, 0, 0, 0]) + len(payload).to_bytes(4, "big") + payload


async def read(raw, size=1 << 20, has_terminal=False, details=False):
    """Parse `raw` in chunks of `size` bytes."""

    async def chunks():
        for start in range(0, len(raw), size):
            yield raw[start : start + size]

    return [entry async for batch in blocks(chunks(), has_terminal=has_terminal, details=details) for entry in batch]


RAW = (
    frame(1, b"2024-02-29T12:00:00.000000001Z one\n")
    + frame(2, b"2024-02-29T12:00:00.5Z two words \n")
    + frame(1, b"2024-02-29T12:00:01Z \n")
)


@pytest.mark.parametrize("size", [1, 7, len(RAW)])
async def test_frames_are_parsed_in_chunks_of_any_size(size):
    assert await read(RAW, size) == [
        LogLine(*NO_IDS, NOON + 1, False, b"one\n"),
        LogLine(*NO_IDS, NOON + 500_000_000, True, b"two words \n"),
        LogLine(*NO_IDS, NOON + 10**9, False, b"\n"),
    ]


TERMINAL = b"2024-02-29T12:00:00.000000001Z one\r\n2024-02-29T12:00:00.5Z \r\n2024-02-29T12:00:01Z no end"


@pytest.mark.parametrize("size", [1, 7, len(TERMINAL)])
async def test_terminal_lines_are_parsed_in_chunks_of_any_size(size):
    assert await read(TERMINAL, size, has_terminal=True) == [
        LogLine(*NO_IDS, NOON + 1, False, b"one\r\n"),
        LogLine(*NO_IDS, NOON + 500_000_000, False, b"\r\n"),
        LogLine(*NO_IDS, NOON + 10**9, False, b"no end"),
    ]


@pytest.mark.parametrize("has_terminal", [False, True])
@pytest.mark.parametrize(
    ("time", "nanoseconds"),
    [
        (b"2024-02-29T14:00:00+02:00", 0),
        (b"2024-02-29T06:30:00.25-05:30", 250_000_000),
        (b"2024-02-29T12:00:00.1234567891Z", 123_456_789),
    ],
)
async def test_times_with_any_offset_and_number_of_decimals_are_parsed(time, nanoseconds, has_terminal):
    raw = time + b" text\n"
    entry = LogLine(*NO_IDS, NOON + nanoseconds, False, b"text\n")
    assert await read(raw if has_terminal else frame(1, raw), has_terminal=has_terminal) == [entry]


@pytest.mark.parametrize("has_terminal", [False, True])
@pytest.mark.parametrize("size", [1, 1 << 20])
async def test_engine_error_is_raised_with_its_message(has_terminal, size):
    line, error = b"2024-02-29T12:00:00Z text\n", b"Error grabbing logs: invalid character in the log\n"
    raw = line + error if has_terminal else frame(1, line) + frame(3, error)
    with pytest.raises(TaskError, match=r"^Error grabbing logs: invalid character in the log$"):
        await read(raw, size, has_terminal)


@pytest.mark.parametrize("has_terminal", [False, True])
@pytest.mark.parametrize("details", [b"", b"a=b,c=d%20e ", b" "])
@pytest.mark.parametrize("size", [1000, 1 << 20])
@pytest.mark.parametrize("rest", [b"y\n", b"\n", b"y"])
async def test_parts_of_a_long_line_are_joined(has_terminal, details, size, rest):
    headings = [b"2024-02-29T12:00:00.5Z " + details, b"2024-02-29T12:00:00.700Z " + details]
    messages = [headings[0] + b"x" * PART, headings[1] + b"x" * PART, headings[1] + rest]
    raw = b"".join(messages if has_terminal else [frame(2, message) for message in messages])
    text = b"x" * 2 * PART + rest
    line = LogLine(*NO_IDS, NOON + 500_000_000, not has_terminal, text, details.decode().strip())
    assert await read(raw, size, has_terminal, details=bool(details)) == [line]


async def test_parts_of_different_streams_are_joined_separately():
    time = b"2024-02-29T12:00:00Z "
    messages = [(1, b"out "), (2, b"err "), (1, b"put\n"), (2, b"or\n")]
    raw = b"".join(frame(stream, time + text) for stream, text in messages)
    assert await read(raw) == [LogLine(*NO_IDS, NOON, False, b"out put\n"), LogLine(*NO_IDS, NOON, True, b"err or\n")]


@pytest.mark.parametrize("has_terminal", [False, True])
async def test_line_without_an_end_is_yielded_in_pieces(has_terminal):
    message = b"2024-02-29T12:00:00Z " + b"x" * PART
    found = await read((message if has_terminal else frame(1, message)) * 10, has_terminal=has_terminal)
    assert [len(entry.data) for entry in found] == [LONGEST, LONGEST, 2 * PART]
    assert {entry.timestamp for entry in found} == {NOON}


async def test_long_line_in_a_single_part_is_complete():
    text = b"x" * (PART + 100) + b"\n"
    assert await read(b"2024-02-29T12:00:00Z " + text, has_terminal=True) == [LogLine(*NO_IDS, NOON, False, text)]


def test_log_options_become_query_parameters():
    assert parameters(LogOptions(stderr=False, since=NOON + 7, tail=5)) == {
        "stdout": True,
        "stderr": False,
        "follow": False,
        "timestamps": True,
        "details": False,
        "since": "1709208000.000000007",
        "tail": "5",
    }
    assert parameters(LogOptions())["tail"] == "all"
