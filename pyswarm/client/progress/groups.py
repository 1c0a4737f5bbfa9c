"""The progress of a main service together with its sidecars. This module does no I/O."""

from collections.abc import Mapping
from dataclasses import replace

from pyswarm.client.progress.report import VERIFY, Line, Report


def group_report(own: Report, others: Mapping[str, Report]) -> Report:
    """Return one service's report, with a line for each other member of its group. It is done when all are."""
    done = own.done and all(report.done for report in others.values())
    errors = [own.error, *(f"{name}: {report.error}" for name, report in others.items() if report.error)]
    end = next((index for index, line in enumerate(own.lines) if line.label == VERIFY), len(own.lines))
    lines = list(own.lines[:end])
    lines += [Line(name, report.summary) for name, report in others.items() if report.summary]
    lines += own.lines[end:] if done or not own.done else []
    return replace(own, lines=lines, done=done, error=next(filter(None, errors), ""))
