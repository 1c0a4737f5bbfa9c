"""Sets the CPU priority and the OOM score of processes, so that pyswarm's own outlive a task that takes all resources.

A child inherits both values. The functions do nothing if the process has ended, or if the system forbids the change,
as in a container without the capability SYS_RESOURCE.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

OOM_SCORE = -500
"""The kernel kills such a process only if it uses half of the machine's memory more than any ordinary process."""
HIGHEST_OOM_SCORE = 1000
THIS_PROCESS = 0
"""Unlike the pid, it also works in a PID namespace without its own /proc."""
_NICENESS = -10
_PROCESSES = Path("/proc")


def protect_own_process() -> None:
    """Give this process a higher CPU priority and a lower OOM score than tasks have. Call it before any thread starts.

    With equal priorities, busy containers could delay a manager's heartbeats until the manager counts as unreachable.
    """
    with suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, _NICENESS)
    _lower_oom_score(THIS_PROCESS)


def protect_from_oom_killer(pid: int) -> None:
    """Lower the OOM score of a process and its children."""
    if pid == THIS_PROCESS:  # a container without a process has the pid 0
        return
    _lower_oom_score(pid)  # first, so that a child that starts meanwhile inherits the score
    with suppress(OSError):
        for child in (_PROCESSES / f"{pid}/task/{pid}/children").read_text().split():
            _lower_oom_score(int(child))


def replace_oom_scores(pids: Iterable[int], score: int, only: int | None = None) -> None:
    """Set the OOM score of the processes; with `only`, of those that have this score."""
    for pid in filter(None, pids):  # 0 is a process of another pid namespace
        with suppress(OSError):
            if only is None or int(_score_file(pid).read_text()) == only:
                _score_file(pid).write_text(str(score))


def remove_protection(pid: int) -> None:
    """Give a new child of the daemon the ordinary CPU priority and OOM score, unless it has less already."""
    remove_cpu_priority(pid)
    with suppress(OSError):
        if int(_score_file(pid).read_text()) < 0:
            _score_file(pid).write_text("0")


def remove_cpu_priority(thread: int) -> None:
    """Give a thread the ordinary CPU priority, unless it has less already. A process's first thread has its pid."""
    with suppress(OSError):
        if os.getpriority(os.PRIO_PROCESS, thread) < 0:
            os.setpriority(os.PRIO_PROCESS, thread, 0)


def _lower_oom_score(pid: int) -> None:
    """Set OOM_SCORE, unless an admin has chosen another score."""
    with suppress(OSError):
        if int(_score_file(pid).read_text()) == 0:
            _score_file(pid).write_text(str(OOM_SCORE))


def _score_file(pid: int) -> Path:
    if pid == THIS_PROCESS:
        return _PROCESSES / "self/oom_score_adj"
    return _PROCESSES / f"{pid}/oom_score_adj"
