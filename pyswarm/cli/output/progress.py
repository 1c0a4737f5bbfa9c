"""Prints the messages and the progress of operations: Docker's bars on a terminal, plain lines elsewhere."""

import math
import shutil
import sys
from collections.abc import Callable, Sequence

import click

from core.text import one_line
from pyswarm.cli.output.printing import print_once, print_text
from pyswarm.client.progress.report import WAITING, WARNING, Line

_BAR = 50
_UP, _CLEAR_DOWN = "\x1b[{}A", "\x1b[J"


class PlainLines:
    """Display for logs and pipes: writes each line when it changes. Of a line with a bar, it writes only `logged`."""

    def __init__(self) -> None:
        self._last: dict[str, set[str]] = {}

    def text_of(self, lines: Sequence[Line]) -> str:
        lines = [Line(line.label, line.logged) if line.logged else line for line in lines if line.is_logged]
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
        return text if line.label in (WARNING, WAITING) else text[: self._width - 1]


def _text(line: Line) -> str:
    return one_line(f"{line.label}: {line.text}" if line.label else line.text)


class Console:
    """The command line's Reporter. Warnings go to standard error. With `quiet`, it shows no progress."""

    def __init__(self, quiet: bool = False) -> None:
        self._quiet = quiet

    def info(self, text: str) -> None:
        print_text(text)

    def status(self, text: str) -> None:
        if not self._quiet:
            print_text(text)

    def warn(self, text: str) -> None:
        print_text(text, err=True)

    def warn_once(self, text: str) -> None:
        print_once(text)

    def start_progress(self) -> Callable[[Sequence[Line]], None]:
        if self._quiet:
            return lambda lines: None
        display = Bars(shutil.get_terminal_size().columns) if sys.stdout.isatty() else PlainLines()
        return lambda lines: click.echo(display.text_of(lines), nl=False)
