"""Fills the template of the performance page with the figures of benchmarks. This module does no I/O.

`{cluster.one_replica.pyswarm.running_s.median}` stands for a figure: the name of the run, and the keys that lead to the
figure in its results. `{dates}`, `{kernel}`, `{python}`, `{docker}` and `{cpus}` describe the measurements.
"""

import re
from collections.abc import Mapping
from typing import Any, TypedDict

_PLACEHOLDER = re.compile(r"\{([^{}]+)\}")
_HEADLINES = re.compile(r"<!-- figures: begin -->.*?<!-- figures: end -->", re.DOTALL)


class FigureError(Exception):
    """A figure is missing, or has no place."""


class Record(TypedDict):
    """Holds the figures of one run that the page shows."""

    date: str
    machine: dict[str, Any]
    figures: dict[str, str]
    """The rounded figures, by their placeholders."""


def placeholders(template: str, run: str) -> list[str]:
    return [path for path in _PLACEHOLDER.findall(template) if path.startswith(f"{run}.")]


def record_of(template: str, run: str, report: Mapping[str, Any]) -> Record:
    """Return the figures that the template needs from a run's JSON. Raises FigureError if one is missing."""
    figures = {path: _figure(report["results"], path) for path in placeholders(template, run)}
    return Record(date=report["at"].partition("T")[0], machine=report["machine"], figures=figures)


def render(template: str, records: Mapping[str, Record]) -> str:
    """Return the page. A table's row is left out until all its figures are measured.

    Raises FigureError if a figure outside a table is missing.
    """
    values = _describe(records)
    for record in records.values():
        values |= record["figures"]
    lines = []
    for line in template.splitlines(keepends=True):
        missing = [path for path in _PLACEHOLDER.findall(line) if path not in values]
        if not missing:
            lines.append(_PLACEHOLDER.sub(lambda found: values[found[1]], line))
        elif not line.startswith("|"):
            raise FigureError(f"{missing[0]} was not measured: run its benchmark")
    return "".join(lines)


def with_headlines(readme: str, page: str) -> str:
    """Return the README with the tables that are marked in the page, in their order."""
    tables = _HEADLINES.findall(page)
    if not tables or len(tables) != len(_HEADLINES.findall(readme)):
        raise FigureError("the README and the template need the same `<!-- figures: begin -->` and `end` marks")
    return _HEADLINES.sub(lambda _: tables.pop(0), readme)


def _describe(records: Mapping[str, Record]) -> dict[str, str]:
    """Return the dates and the machine. If runs differ in a property of the machine, name all its values."""
    dates = sorted(record["date"] for record in records.values())
    found: dict[str, set[str]] = {"dates": {*dates[:1], *dates[-1:]}}
    for record in records.values():
        for key, value in record["machine"].items():
            found.setdefault(key, set()).add(str(value))
    return {key: (" to " if key == "dates" else " or ").join(sorted(values)) for key, values in found.items()}


def _figure(results: Any, path: str) -> str:
    try:
        for key in path.split(".")[1:]:
            results = results[key]
    except KeyError:
        raise FigureError(f"{path} was not measured") from None
    return rounded(results)


def rounded(value: float) -> str:
    """Return the value with two significant digits, or three from 100 on. More digits would be noise."""
    if value == 0 or (isinstance(value, int) and value < 100):
        return f"{value:.0f}"
    if value >= 99.5:
        return f"{float(f'{value:.3g}'):,.0f}"
    return f"{value:#.2g}".removesuffix(".")
