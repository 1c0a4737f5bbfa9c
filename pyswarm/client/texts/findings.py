"""Texts for the API's findings about a service or task. This module does no I/O."""

from collections.abc import Iterable, Iterator, Sequence

from pyswarm.client.connection import Json

ERROR, WARNING, PROGRESS, NOTE = "error", "warning", "progress", "note"
VOLUME = "volume"
_INDENT = "    "


def findings_of(explanation: Json) -> list[Json]:
    """Return the findings in a response of the API, the most severe first."""
    return list(explanation.get("Findings") or ())


def problems_in(findings: Iterable[Json]) -> list[Json]:
    """Return the errors and warnings."""
    return [item for item in findings if item["Severity"] in (ERROR, WARNING)]


def attention(problems: Sequence[Json]) -> str:
    """Return the end of a sentence about a service whose tasks run although it has `problems`."""
    is_about_volumes = all(item["Kind"] == VOLUME for item in problems)
    return "but its volumes need attention" if is_about_volumes else "but it needs attention"


def lines_of(finding: Json) -> list[str]:
    """Return the finding's message, and then indented lines with its details and its remedy."""
    return [finding["Message"], *indented([*finding.get("Details", ()), *filter(None, [finding.get("Remedy")])])]


def labelled(findings: Iterable[Json]) -> Iterator[str]:
    """Yield the lines of the findings. Errors and warnings begin with `ERROR:` and `WARNING:`."""
    for finding in findings:
        message, *rest = lines_of(finding)
        yield f"{finding['Severity'].upper()}: {message}" if problems_in([finding]) else message
        yield from rest


def indented(lines: Iterable[str]) -> list[str]:
    return [_INDENT + line for line in lines]
