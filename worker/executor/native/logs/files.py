"""The files of a rotated log.

conmon writes to `log`. From the first rotation on, each file also has a hard link `log.NUMBER`, and later files have
higher numbers. At a rotation, conmon replaces `log` with a new file. So the numbers tell a reader which file follows
its own, and a daemon that is killed at any step loses no file. Call these functions on the event loop: then only conmon
can change a name at the same time.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple


class LogFile(NamedTuple):
    number: int
    file: BinaryIO

    def size(self) -> int:
        return os.fstat(self.file.fileno()).st_size


def numbered(log: Path) -> dict[int, Path]:
    """Return the links with a number, the oldest first."""
    names = ((path.suffix[1:], path) for path in log.parent.glob(f"{log.name}.*"))
    return dict(sorted((int(number), path) for number, path in names if number.isdigit()))


def new_number(links: dict[int, Path], current: os.stat_result) -> int | None:
    """Return the number that the current file will get, or None if it is among `links`."""
    if not links:
        return 0
    return None if os.path.samestat(current, links[max(links)].stat()) else max(links) + 1


def open_files(log: Path, first: int = 0) -> Iterator[LogFile]:
    """Yield the files from the number `first` on, the oldest first. The caller closes them."""
    with suppress(FileNotFoundError):  # the container has not started, or was removed
        links = numbered(log)
        yield from (LogFile(number, path.open("rb", 0)) for number, path in links.items() if number >= first)
        current = log.open("rb", 0)
        number = new_number(links, os.fstat(current.fileno()))
        if number is not None and number >= first:
            yield LogFile(number, current)
        else:
            current.close()
