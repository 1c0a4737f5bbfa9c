"""Decides whether a container was killed after its grace period, and words the advice."""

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


def advice(spec: ContainerSpec) -> str:
    return f"handle {spec.stop_signal or 'SIGTERM'}, or raise `stop_grace_period`"


def report(task: Task) -> str:
    """Return one line about the task's kill; empty if it was not killed."""
    if not task.status.killed_after:
        return ""
    return f"killed after {format_duration(task.status.killed_after)}: {advice(task.spec.container)}"
