"""Parses the names of signals, as Docker does."""

import signal

from worker.task_errors import TaskError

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
