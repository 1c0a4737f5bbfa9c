"""Reads the kills for lack of memory from the kernel's log."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

_LOG = Path("/dev/kmsg")
_LONGEST_RECORD = 8192
_OOM_KILL = re.compile(rb"\d+,(\d+),[^;]*;oom-kill:.*?,(?:global_oom|oom_memcg=([^,]*)),task_memcg=([^,]*),")


class OomKill(NamedTuple):
    number: int
    """Of the log's record."""
    limited: str
    """The cgroup that has reached its limit; empty if the whole machine ran out of memory."""
    victim: str
    """The cgroup of the killed process."""


def oom_kills() -> list[OomKill]:
    """Return the kills that the log still has, the oldest first; none if the log is not readable."""
    found = filter(None, map(_OOM_KILL.match, _records()))
    return [OomKill(int(kill[1]), os.fsdecode(kill[2] or b""), os.fsdecode(kill[3])) for kill in found]


def last_global_oom_kill() -> tuple[int, str]:
    """Return the record's number and the cgroup of the last kill that no cgroup's limit has caused; 0 without one."""
    return max(((kill.number, kill.victim) for kill in oom_kills() if not kill.limited), default=(0, ""))


def was_killed_within_limit(container_id: str) -> bool:
    """Return whether the last kill in the container was for the host's memory, and not for its own limit."""
    kills = [kill for kill in oom_kills() if container_id in kill.victim]
    return bool(kills) and container_id not in kills[-1].limited


def _records() -> Iterator[bytes]:
    with suppress(OSError), _LOG.open("rb", buffering=0) as log:
        os.set_blocking(log.fileno(), False)
        while record := log.read(_LONGEST_RECORD):
            yield record
