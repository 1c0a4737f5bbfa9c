"""Shows the output of `docker build`: all of it, or only its steps."""

import re
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol

from core.errors import PyswarmError
from pyswarm.client.images.upload import Progress
from pyswarm.client.progress.report import Line
from pyswarm.common.builds.docker import Output

_STEP = re.compile(r"#\d+ (\[[^]]*\d+/\d+\] .*)|(Step \d+/\d+ .*)")
"""The first line of a step, with and without BuildKit."""
_KEPT_LINES = 100


class BuildReporter(Protocol):
    """The part of `deployment.reporter.Reporter` that builds use."""

    def info(self, text: str) -> None: ...

    def status(self, text: str) -> None: ...

    def warn_once(self, text: str) -> None: ...

    def start_progress(self) -> Progress: ...


@contextmanager
def brief_output(reporter: BuildReporter) -> Iterator[Output]:
    """Yield a function that shows a build's current step. If the block fails, show the last lines in full."""
    kept = deque[str](maxlen=_KEPT_LINES)
    show, has_steps = reporter.start_progress(), False

    def output(line: str) -> None:
        nonlocal has_steps
        if step := _STEP.fullmatch(line):
            has_steps = True
            show([Line("build", step[1] or step[2])])
        if has_steps or not line or line.startswith("#"):
            kept.append(line)
        else:  # a warning, or a note that the build waits
            reporter.status(line)

    try:
        yield output
    except PyswarmError:
        for line in kept:
            reporter.status(line)
        raise
