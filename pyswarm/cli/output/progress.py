"""Progress display for services: Docker's bars on a terminal, plain lines elsewhere."""

import math
import shutil
import sys
import time
from collections.abc import Callable, Sequence
from typing import Protocol

import click

from core.text import printable
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.volume.notes import print_problems_of
from pyswarm.client.connection import Client, Json, path_to
from pyswarm.client.errors import unless_not_found
from pyswarm.client.progress.report import VERIFY, WARNING, Line, Report
from pyswarm.client.progress.verification import PATIENCE, Verification
from pyswarm.client.retry import INTERVAL, ask_again
from pyswarm.client.texts.findings import VOLUME, attention, findings_of, labelled

_BAR = 50
_UP, _CLEAR_DOWN = "\x1b[{}A", "\x1b[J"


class Display(Protocol):
    def text_of(self, lines: Sequence[Line]) -> str:
        """Return the output that shows `lines` in place of the lines shown before."""
        ...


class Silent:
    """Display for --quiet."""

    def text_of(self, lines: Sequence[Line]) -> str:
        return ""


class PlainLines:
    """Display for logs and pipes: writes each line when it changes. Of a line with a bar, it writes only `logged`."""

    def __init__(self) -> None:
        self._last: dict[str, set[str]] = {}

    def text_of(self, lines: Sequence[Line]) -> str:
        lines = [Line(line.label, line.logged) if line.logged else line for line in lines]
        changed = [line for line in lines if line.progress is None and line.text not in self._last.get(line.label, ())]
        self._last.update({line.label: set() for line in lines})
        for line in lines:
            self._last[line.label].add(line.text)
        return "".join(f"{_text(line)}\n" for line in changed)


class Bars:
    """Display for a terminal with `width` columns: redraws its lines in place."""

    def __init__(self, width: int) -> None:
        self._width = width
        self._drawn: list[str] = []

    def text_of(self, lines: Sequence[Line]) -> str:
        rows = sum(math.ceil(len(text) / self._width) or 1 for text in self._drawn)
        rewind = _UP.format(rows) if rows else ""
        drawn = [self._draw(line) for line in lines]
        if drawn == self._drawn:
            return ""
        self._drawn = drawn
        return rewind + _CLEAR_DOWN + "".join(f"{text}\n" for text in drawn)

    def _draw(self, line: Line) -> str:
        text = _text(line)
        if line.progress is not None:
            filled = _BAR * line.progress // line.total if line.total else _BAR
            bar = f"[{'=' * filled}>{' ' * (_BAR - filled)}]"
            text = f"{text} {bar}" if len(text) + len(bar) < self._width else text
        return text if line.label == WARNING else text[: self._width - 1]


def _text(line: Line) -> str:
    return printable(f"{line.label}: {line.text}" if line.label else line.text)


class Wait(Protocol):
    """Tracks a service until it reaches a goal."""

    @property
    def converged(self) -> bool: ...

    def report(self, service: Json, tasks: Sequence[Json], nodes: Sequence[Json], now: float) -> Report: ...


def follow_change(client: Client, service: Json, reference: str, detach: bool, quiet: bool = False) -> None:
    """Wait for a service that the user has changed. With `detach`, only print the problems of its volumes."""
    if detach:
        print_problems_of(client, [service])
    else:
        _wait_until_converged(client, service, reference, quiet)


def _wait_until_converged(client: Client, before: Json, reference: str, quiet: bool) -> None:
    """Wait until all tasks have the current spec and run stably. For a job, wait until it is done.

    `before` is the service before the change. An interrupt stops the wait, not the update. Raises click.ClickException
    if the update is paused or rolled back, the job fails, or the managers find an error.
    """
    # These imports take a while, and commands that do not wait need neither.
    from pyswarm.client.progress.convergence import Convergence
    from pyswarm.client.progress.job import JobProgress

    def begin(service: Json) -> Wait:
        return JobProgress() if "JobStatus" in service else Convergence(reference, before)

    wait_until_done(client, reference, begin, quiet, verifies=True)


def wait_until_done(
    client: Client, reference: str, begin: Callable[[Json], Wait], quiet: bool = False, verifies: bool = False
) -> None:
    """Show the progress of a service until its report is `done`. `begin` creates the object that makes the reports.

    Unless `verifies` is set, only findings about volumes count. Raises click.ClickException for a report with an error,
    or if the daemon or the leader stays unavailable.
    """
    display = display_for(quiet)
    wait: Wait | None = None
    hint = f"The change was accepted and continues in the cluster. Check it with `pyswarm service ps {reference}`."

    def read() -> list[Json]:
        found = ask_again(lambda: read_findings(client, reference), hint)
        return [item for item in found if verifies or item["Kind"] == VOLUME]

    verification = Verification(read, PATIENCE)
    try:
        while True:
            service, tasks, nodes = ask_again(lambda: _read_state(client, reference), hint)
            wait = wait or begin(service)
            now = time.monotonic()
            report = verification.checked(wait.report(service, tasks, nodes, now), now)
            has_ended = report.done or bool(report.error)
            shown = () if has_ended else verification.shown(is_up=wait.converged)
            click.echo(display.text_of([*_warnings(service), *report.lines, *shown]), nl=False)
            if has_ended:
                return _conclude(reference, report, verification, quiet)
            time.sleep(INTERVAL)
    except KeyboardInterrupt:
        if not (quiet or (wait is not None and wait.converged and not verification.problems)):
            click.echo("Operation continuing in background.")
            click.echo(f"Use `pyswarm service ps {reference}` to check progress.")


def read_findings(client: Client, service: str) -> list[Json]:
    """Return the findings about a service; none if it was removed, or if the daemon has an earlier version."""
    return findings_of(unless_not_found(client.get, path_to("/pyswarm/services", service) + "/findings") or {})


def _conclude(reference: str, report: Report, verification: Verification, quiet: bool) -> None:
    """Print the findings to standard error, and raise click.ClickException for the report's error."""
    for line in labelled(verification.causes if report.error else verification.remarks):
        print_text(line, err=True)
    if report.error:
        raise click.ClickException(report.error)
    if verification.problems and not quiet:
        print_text(f"{VERIFY}: Service {reference} is up to date, {attention(verification.problems)}")


def _warnings(service: Json) -> list[Line]:
    """Return the service's error, such as a port that a node cannot publish. The tasks may run despite the error."""
    return [Line(WARNING, service["Error"])] if service.get("Error") else []


def _read_state(client: Client, reference: str) -> tuple[Json, Sequence[Json], Sequence[Json]]:
    """Return the service, its tasks with the current spec, and the nodes."""
    service = client.get(path_to("/services", reference), {"insertDefaults": False})
    filters = {"service": {service["ID"]: True}, "_up-to-date": {"true": True}}
    return service, client.get("/tasks", {"filters": filters}), client.get("/nodes")


def display_for(quiet: bool) -> Display:
    """Return the display for standard output."""
    if quiet:
        return Silent()
    return Bars(shutil.get_terminal_size().columns) if sys.stdout.isatty() else PlainLines()
