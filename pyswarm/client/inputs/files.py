"""Reads text from files and from standard input. Each has a limit, and no more than that is read."""

from pathlib import Path
from typing import BinaryIO

from core.errors import InvalidArgument
from core.text import decode_text

MAX_PROJECT_FILE = 32 << 20
"""In bytes, for compose files and env files."""
_MAX_SIZE = 1 << 20
"""In bytes, for keys, certificates, passwords and the like."""


def read_text(path: Path, what: str = "", max_size: int = _MAX_SIZE) -> str:
    """Return the text with line feeds as line ends.

    The file is UTF-8, or UTF-16 with a byte-order mark. Raises InvalidArgument if the file cannot be read, is not text
    or has more than `max_size` bytes. `what` names the content in the message.
    """
    named = f"{what} from {path}" if what else str(path)
    try:
        with path.open("rb") as file:
            data = file.read(max_size + 1)
    except OSError as error:
        raise InvalidArgument(f"cannot read {named}: {error.strerror or error}") from None
    return _decoded(data, named, max_size)


def dockerfile_of(context: str, name: str) -> Path | None:
    """Return None if the Dockerfile is inline, and so has no name, or is in a context that is no folder."""
    if not name or not context.startswith("/"):
        return None
    path = Path(context, name)
    lower = path.with_name("dockerfile")  # Docker also accepts this name
    return lower if path.name == "Dockerfile" and not path.exists() and lower.is_file() else path


def read_all(stream: BinaryIO, what: str, max_size: int = _MAX_SIZE) -> str:
    """Return the whole text. Encodings and errors are the same as in `read_text`."""
    return _decoded(stream.read(max_size + 1), f"{what} from standard input", max_size)


def read_line(stream: BinaryIO, what: str) -> str:
    """Return the first line without its line end. Do not wait for later lines.

    The line is UTF-8. Errors are the same as in `read_text`.
    """
    data = stream.readline(_MAX_SIZE + 1)
    return _decoded(data, f"{what} from standard input", _MAX_SIZE).partition("\n")[0]


def _decoded(data: bytes, named: str, max_size: int) -> str:
    if len(data) > max_size:
        raise InvalidArgument(f"cannot read {named}: it is longer than {max_size >> 20} MiB")
    return decode_text(data, named)
