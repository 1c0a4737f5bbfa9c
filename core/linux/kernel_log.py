"""Reads the kills for lack of memory from the kernel's log."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

_LOG = Path("/dev/kmsg")
_LONGEST_RECORD = 8192
_OOM_KILL = re.compile(rb"[^;]*;oom-kill:.*?,task_memcg=([^,]*),")
_GLOBAL_OOM_KILL = re.compile(rb"\d+,(\d+),[^;]*;oom-kill:.*?,global_oom,task_memcg=([^,]*),")


def cgroups_with_oom_kills() -> list[str]:
    """Return the cgroup of each killed process that the log still has; none if the log is not readable."""
    kills = filter(None, map(_OOM_KILL.match, _records()))
    return [os.fsdecode(kill[1]) for kill in kills]


def last_global_oom_kill() -> tuple[int, str]:
    """Return the record's number and the cgroup of the last kill that no cgroup's limit has caused; 0 without one."""
    kills = filter(None, map(_GLOBAL_OOM_KILL.match, _records()))
    return max(((int(kill[1]), os.fsdecode(kill[2])) for kill in kills), default=(0, ""))


def _records() -> Iterator[bytes]:
    with suppress(OSError), _LOG.open("rb", buffering=0) as log:
        os.set_blocking(log.fileno(), False)
        while record := log.read(_LONGEST_RECORD):
            yield record
