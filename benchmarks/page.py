"""Fills the template of the performance page with the results of benchmarks. This module does no I/O.

`{cluster.one_replica.pyswarm.running_s.median}` stands for a figure: the name of the run, and the keys that lead to the
figure in its results. `{date}`, `{kernel}`, `{python}` and `{cpus}` describe the measurement.
"""

import re
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any

_PLACEHOLDER = re.compile(r"\{([^{}]+)\}")
_HEADLINES = re.compile(r"<!-- figures: begin -->.*?<!-- figures: end -->", re.DOTALL)
_SECTION_START = re.compile(r"^(?=## )", re.MULTILINE)
_LONGEST_MEASUREMENT = timedelta(hours=6)


class FigureError(Exception):
    """The results are incomplete, or do not belong together."""


def render(template: str, reports: Mapping[str, Any]) -> str:
    """Return the page. `reports` has the JSON that each run has printed."""
    about = _describe(reports)
    return _PLACEHOLDER.sub(lambda found: str(about.get(found[1]) or _figure(reports, found[1])), template)


def runs_in_section(template: str, heading: str) -> set[str]:
    """Return the runs whose figures a section has. Raises FigureError if the section cannot be renewed alone."""
    section = _sections(template).get(heading)
    if section is None:
        raise FigureError(f"the template has no section {heading!r}")
    if "{date}" not in section:
        raise FigureError(f"the section {heading!r} would differ from the page's date: add {{date}} to its text")
    return {path.partition(".")[0] for path in _PLACEHOLDER.findall(section) if "." in path}


def with_section(page: str, template: str, heading: str, reports: Mapping[str, Any]) -> str:
    """Return the page with one section renewed or added. The other sections keep their figures."""
    templates = _sections(template)
    sections = _sections(page)
    sections[heading] = render(templates[heading], reports)
    return "".join(sections.get(name, "") for name in templates)


def _sections(text: str) -> dict[str, str]:
    """Return the introduction and the sections, by their headings."""
    return {section.partition("\n")[0].lstrip("# "): section for section in _SECTION_START.split(text)}


def with_headlines(readme: str, page: str) -> str:
    """Return the README with the tables that are marked in the page, in their order."""
    tables = _HEADLINES.findall(page)
    if not tables or len(tables) != len(_HEADLINES.findall(readme)):
        raise FigureError("the README and the template need the same `<!-- figures: begin -->` and `end` marks")
    return _HEADLINES.sub(lambda _: tables.pop(0), readme)


def _describe(reports: Mapping[str, Any]) -> dict[str, Any]:
    if not reports:
        raise FigureError("no benchmark has results")
    times = [datetime.fromisoformat(report["at"]) for report in reports.values()]
    machine, *others = (report["machine"] for report in reports.values())
    if max(times) - min(times) > _LONGEST_MEASUREMENT or any(other != machine for other in others):
        raise FigureError("the results are from different days or machines: run all benchmarks, without --resume")
    return {"date": min(times).date().isoformat(), **machine}


def _figure(reports: Mapping[str, Any], path: str) -> str:
    name, *keys = path.split(".")
    try:
        value = reports[name]["results"]
        for key in keys:
            value = value[key]
    except KeyError:
        raise FigureError(f"{path} was not measured: delete .benchmarks/{name}.json, and use --resume") from None
    return rounded(value)


def rounded(value: float) -> str:
    """Return the value with two significant digits, or three from 100 on. More digits would be noise."""
    if value == 0 or (isinstance(value, int) and value < 100):
        return f"{value:.0f}"
    if value >= 99.5:
        return f"{float(f'{value:.3g}'):,.0f}"
    return f"{value:#.2g}".removesuffix(".")
