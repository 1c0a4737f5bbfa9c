"""Docker's format for logs and for the output of commands, which multiplexes stdout and stderr.

A frame has the stream's number (1 byte), three zero bytes, the data's length (4 bytes, big endian) and the data.
"""

import struct

STDIN = 0
STDOUT = 1
STDERR = 2
SYSTEM = 3
"""Reports an error of the engine or the daemon. The client then exits with an error."""

END_MARKS_HEADER = "Pyswarm-End-Marks"
"""If the request that starts a command and its response both have this header, input and output have frames, also with
a terminal. An empty frame ends the input, and END_OF_OUTPUT ends the output. Any other end is a cut."""
END_OF_OUTPUT = (SYSTEM, b"")

_HEADER = struct.Struct(">BxxxL")


def framed(stream: int, data: bytes) -> bytes:
    return _HEADER.pack(stream, len(data)) + data


def error_text(message: str) -> bytes:
    """Return the text that reports an error after a log has begun."""
    return f"Error grabbing logs: {message}\n".encode()


class FrameParser:
    """Splits a stream into frames. The stream may arrive in chunks of any size."""

    def __init__(self) -> None:
        self._buffer = b""

    @property
    def pending(self) -> int:
        """The number of bytes that have arrived of an incomplete frame."""
        return len(self._buffer)

    def feed(self, chunk: bytes) -> list[tuple[int, bytes]]:
        """Return the stream's number and the data of each frame that `chunk` completes."""
        data, position, frames = self._buffer + chunk, 0, []
        while (start := position + _HEADER.size) <= len(data):
            stream, length = _HEADER.unpack_from(data, position)
            if start + length > len(data):
                break
            position = start + length
            frames.append((stream, data[start:position]))
        self._buffer = data[position:]
        return frames
