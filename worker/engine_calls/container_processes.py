"""Tells which processes and programs a running container has."""

import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from core.linux.inside_root import opened_inside


def is_in_container(process: int, container_id: str) -> bool:
    """Return whether the process runs in the container.

    Return False if the process has ended, or if its id is from another PID namespace, such as the engine's.
    """
    with suppress(OSError):
        return container_id in Path(f"/proc/{process}/cgroup").read_text()
    return False


def has_programs(process: int, paths: Iterable[str]) -> bool:
    """Return whether the container of `process` has programs at all `paths`. Links are followed only inside it.

    Return False if this is unknown, as on Linux before 5.6.
    """
    try:
        return all(_is_program(Path(f"/proc/{process}/root"), path) for path in paths)
    except OSError:
        return False


def _is_program(root: Path, path: str) -> bool:
    with opened_inside(root, path) as file:
        mode = os.fstat(file).st_mode
    return stat.S_ISREG(mode) and bool(mode & 0o111)
