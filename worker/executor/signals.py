"""Reads the names of signals as Docker does, and repeats a stop signal that has come too early."""

import asyncio
import os
import re
import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from core.linux.cgroups import cgroup_of
from core.model import ContainerStatus
from worker.executor.containers import Container
from worker.task_errors import TaskError

_POLL_SECONDS = 0.1
_REPEAT_DELAY = 0.5
"""Seconds from a new handler to the repeated signal. RQ loses its first job if the signal comes during the fetch."""
_REAL_TIME = range(1, 16)
_NUMBERS = {
    **{name.removeprefix("SIG"): int(number) for name, number in signal.Signals.__members__.items()},
    **{f"RTMIN+{offset}": signal.SIGRTMIN + offset for offset in _REAL_TIME},
    **{f"RTMAX-{offset}": signal.SIGRTMAX - offset for offset in _REAL_TIME},
    **{str(number): number for number in range(1, signal.SIGRTMAX + 1)},
}


def parse_signal(text: str) -> int:
    """Return the number of a signal such as `15`, `term`, `SIGTERM` or `SIGRTMIN+3`. Raises TaskError."""
    if number := _NUMBERS.get(text.upper().removeprefix("SIG")):
        return number
    raise TaskError(f"invalid signal: {text}; use a name such as SIGTERM, or a number")


@contextmanager
def repeating_discarded_stop(container: Container, status: ContainerStatus | None) -> Iterator[None]:
    """While the block stops the container, send a discarded stop signal again once the program handles it.

    The kernel discards signals for a PID 1 without a handler. So a worker that is stopped during its start, as in a
    revert, would take jobs until it is killed. Many programs abort at a second signal, so in doubt none is sent.
    """
    with ExitStack() as stack:
        with suppress(OSError, TaskError):  # the process has ended, or only the engine knows the signal's name
            if status is not None:
                number = _stop_signal_of(status)
                if not _is_received(status.pid, number):
                    repeating = asyncio.create_task(_repeat(container, status.pid, number))
                    stack.callback(repeating.cancel)
        yield


async def handles_stop(status: ContainerStatus | None, delay: float) -> bool:
    """Return whether the container's first process has a handler for its stop signal, after `delay` seconds.

    Look some time after the signal: Node.js has a default handler that only removes itself and repeats the signal.
    """
    await asyncio.sleep(delay)
    try:
        return status is not None and _is_in_mask(status.pid, "SigCgt", _stop_signal_of(status))
    except OSError, TaskError:
        return False


def _stop_signal_of(status: ContainerStatus) -> int:
    return parse_signal(status.stop_signal or "SIGTERM")


async def _repeat(container: Container, pid: int, number: int) -> None:
    with suppress(OSError):
        await _until(lambda: container.was_signalled or _is_received(pid, number))
        if _is_received(pid, number):  # the handler may be older than the signal
            return
        await _until(lambda: _is_in_mask(pid, "SigCgt", number))
        await asyncio.sleep(_REPEAT_DELAY)
        if cgroup_of(pid, container.id) is not None:
            os.kill(pid, number)


async def _until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110 - the kernel has no event for a new handler
        await asyncio.sleep(_POLL_SECONDS)


def _is_received(pid: int, number: int) -> bool:
    """Return whether the process has a handler for the signal, or blocks it to take it later."""
    return _is_in_mask(pid, "SigBlk", number) or _is_in_mask(pid, "SigCgt", number)


def _is_in_mask(pid: int, name: str, number: int) -> bool:
    text = Path(f"/proc/{pid}/status").read_text(errors="replace")
    (mask,) = re.findall(rf"(?m)^{name}:\s*(\w+)", text)
    return bool(int(mask, 16) & (1 << (number - 1)))
