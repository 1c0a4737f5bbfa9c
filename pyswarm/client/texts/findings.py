"""Texts for the API's findings about a service or task. This module does no I/O."""

from collections.abc import Iterable, Iterator, Sequence

from core.text import one_line
from core.words import pluralize, shortened
from pyswarm.common import api

ERROR, WARNING, PROGRESS, NOTE = "error", "warning", "progress", "note"
VOLUME = "volume"
ADVISORIES = ("killed", "out-of-memory", "hidden-files", "open-port")
"""The kinds of findings that a command prints at its end, and that never explain a failure."""
RISKS = "/pyswarm/risks"
_INDENT = "    "
_LONGEST_NAMES = 40
"""In bytes."""


def findings_of(response: api.Findings | api.Explanation | api.ReleasedService | None) -> list[api.Finding]:
    """Return the findings in a response of the API, the most severe first."""
    return list(response.get("Findings") or ()) if response else []


def problems_in(findings: Iterable[api.Finding]) -> list[api.Finding]:
    """Return the errors and warnings."""
    return [item for item in findings if item["Severity"] in (ERROR, WARNING)]


def causes_in(findings: Iterable[api.Finding]) -> list[api.Finding]:
    """Return the errors and warnings that can explain a failure."""
    return [item for item in problems_in(findings) if item["Kind"] not in ADVISORIES]


def gaps_in(findings: Iterable[api.Finding]) -> list[api.Finding]:
    """Return the note that names the services that were not inspected, if there is one."""
    return [item for item in findings if item["Code"] == "not-inspected" and item["Subject"]["Type"] == "cluster"]


def attention(problems: Sequence[api.Finding]) -> str:
    """Return the end of a sentence about a service whose tasks run although it has `problems`."""
    is_about_volumes = all(item["Kind"] == VOLUME for item in problems)
    return "but its volumes need attention" if is_about_volumes else "but it needs attention"


def lines_of(finding: api.Finding) -> list[str]:
    """Return the finding's message, and then indented lines with its details and its remedy."""
    rest = indented([*finding.get("Details", ()), *filter(None, [finding.get("Remedy")])])
    return [one_line(line) for line in (finding["Message"], *rest)]


def labelled(findings: Iterable[api.Finding]) -> Iterator[str]:
    """Yield the lines of the findings. Errors and warnings begin with `ERROR:` and `WARNING:`."""
    for finding in findings:
        message, *rest = lines_of(finding)
        yield f"{finding['Severity'].upper()}: {message}" if problems_in([finding]) else message
        yield from rest


def with_images_summarized(findings: Sequence[api.Finding]) -> list[api.Finding]:
    """Return the findings with only one image for each remedy, because a lost node has copies of all kept builds."""
    groups: dict[str | int, list[api.Finding]] = {}
    for position, finding in enumerate(findings):
        is_image = finding["Subject"]["Type"] == "image"
        groups.setdefault(finding.get("Remedy", "") if is_image else position, []).append(finding)
    return [_summary_of_images(group) for group in groups.values()]


def _summary_of_images(findings: Sequence[api.Finding]) -> api.Finding:
    first, *others = findings
    if not others:
        return first
    more = f"copies of {len(others)} more {pluralize(len(others), 'image')} are missing too: see `pyswarm explain`"
    return {**first, "Details": [more]}


def by_nodes(risks: Iterable[api.Finding]) -> list[tuple[str, api.Finding]]:
    """Return the risks of nodes and zones, each once, with the names of those that have it. Warnings come first."""
    groups: dict[tuple[str, str], list[api.Finding]] = {}
    for risk in risks:
        if risk["Subject"]["Type"] in ("node", "zone"):
            groups.setdefault((risk["Message"], risk.get("Remedy", "")), []).append(risk)
    problems_first = sorted(groups.values(), key=lambda same: (not problems_in(same), len(same)))
    return [(shortened(", ".join(map(_place_of, same)), _LONGEST_NAMES), same[0]) for same in problems_first]


def _place_of(risk: api.Finding) -> str:
    subject = risk["Subject"]
    return f"zone {subject['Name']}" if subject["Type"] == "zone" else subject["Name"]


def indented(lines: Iterable[str]) -> list[str]:
    return [_INDENT + line for line in lines]
