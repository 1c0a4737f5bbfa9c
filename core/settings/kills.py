"""Decides whether a container was killed after its grace period, and words the advice."""

from collections.abc import Sequence

from core.known_software import INIT_PROGRAMS
from core.model import ContainerSpec, Task
from core.settings.defaults import grace_period
from core.units import format_duration

_SIGKILL_EXIT = 137


def killed_after(spec: ContainerSpec, exit_code: int, stop_time: int) -> int:
    """Return the grace period (ns) if the container was killed at its end, else 0. The stop has taken `stop_time` (ns).

    A grace period of 0 asks for the kill, so it gives 0 too.
    """
    period = grace_period(spec)
    if exit_code == _SIGKILL_EXIT and stop_time >= period:
        return period
    return 0


def is_init(entrypoint: Sequence[str]) -> bool:
    return bool(entrypoint) and entrypoint[0].rpartition("/")[2] in INIT_PROGRAMS


def advice(task: Task, spec: ContainerSpec) -> str:
    """Return what keeps a task with `spec` from being killed like `task`."""
    container = task.status.container
    of_image = container.stop_signal if container and not task.spec.container.stop_signal else ""
    signal = spec.stop_signal or of_image or "SIGTERM"
    if was_too_slow(task) and spec.stop_signal == task.spec.container.stop_signal:
        return f"the program handles {signal}, but did not end in time: raise `stop_grace_period`"
    return f"handle {signal}, or raise `stop_grace_period`"


def was_too_slow(task: Task) -> bool:
    """Return whether the killed task's program is known to have got the signal. An init program hides this."""
    container = task.status.container
    if container is None or container.has_own_init or task.spec.container.init:
        return False
    return container.handles_stop


def report(task: Task) -> str:
    """Return one line about the task's kill; empty if it was not killed."""
    if not task.status.killed_after:
        return ""
    return f"killed after {format_duration(task.status.killed_after)}: {advice(task, task.spec.container)}"
