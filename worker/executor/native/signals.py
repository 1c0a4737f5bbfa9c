"""Parses the names of signals, as Docker does."""

import re
import signal

from worker.task_errors import TaskError

_ALIASES = {"CLD": "CHLD", "IOT": "ABRT", "POLL": "IO"}


def parse_signal(text: str) -> int:
    """Return the number of a signal such as `15`, `term`, `SIGTERM` or `SIGRTMIN+3`. Raises TaskError."""
    number = 0
    if re.fullmatch(r"[0-9]{1,2}", text):
        number = int(text)
    elif found := re.fullmatch(r"(?:SIG)?(?:(RTMIN)(\+[0-9]{1,2})|(RTMAX)(-[0-9]{1,2})|([A-Z0-9]+))", text.upper()):
        name = found[1] or found[3] or _ALIASES.get(found[5], found[5])
        number = signal.Signals.__members__.get(f"SIG{name}", 0) + int(found[2] or found[4] or 0)
    if not 0 < number <= signal.SIGRTMAX:
        raise TaskError(f"invalid signal: {text}; use a name such as SIGTERM, or a number")
    return number
