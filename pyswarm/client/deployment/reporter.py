"""The interface through which operations tell a front end what they do."""

from collections.abc import Callable, Sequence
from typing import Protocol

from pyswarm.client.progress.report import Line


class Reporter(Protocol):
    """Texts may contain control characters from user input."""

    def info(self, text: str) -> None:
        """Report a step, such as `Creating service web`."""

    def status(self, text: str) -> None:
        """Report how a wait has ended. A front end that shows no progress may omit the text."""

    def warn(self, text: str) -> None:
        """Report a problem that does not stop the operation."""

    def warn_once(self, text: str) -> None:
        """Report a problem that several services may share, unless it was reported before. Any thread may call this."""

    def start_progress(self) -> Callable[[Sequence[Line]], None]:
        """Return a function that shows the progress of one wait. Each call replaces the lines of the call before."""
