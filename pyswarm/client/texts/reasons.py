"""Explains why a service does not run as specified, and how to repair it. The module does no I/O."""

from collections.abc import Collection, Sequence

from pyswarm.client.texts.findings import indented, lines_of
from pyswarm.common import api

_MAX_HINTS = 5
_MAX_HOSTS = 3


def reasons(findings: Sequence[api.Finding], explanation: api.Explanation | None) -> list[str]:
    """Return the first finding's message, and then indented lines with all else about the findings.

    `explanation` is the API's response to `explain`. Return an empty list if there are no findings.
    """
    lines: list[str] = []
    for finding in findings:
        own = lines_of(finding)
        if finding["Kind"] == "placement":
            own += indented(objections(explanation))
        lines += indented(own) if lines else own
    return lines


def objections(explanation: api.Explanation | None) -> list[str]:
    """Return why nodes cannot run a task, each reason with its nodes. Nodes with the fewest objections come first."""
    if explanation is None:
        return []
    found: dict[str, list[str]] = {}
    for node in sorted(explanation.get("Nodes", ()), key=lambda node: len(node["Objections"])):
        for reason in (reason for item in node["Objections"] for reason in item["Reasons"]):
            found.setdefault(reason, []).append(node["Hostname"])
    lines = [f"{_hosts(hosts)}: {text}" for text, hosts in found.items()]
    if len(lines) > _MAX_HINTS:
        lines[_MAX_HINTS:] = [f"{len(lines) - _MAX_HINTS} more: pyswarm service explain {explanation['ServiceName']}"]
    return lines


def _hosts(names: Collection[str]) -> str:
    more = len(names) - _MAX_HOSTS
    return ", ".join(list(names)[:_MAX_HOSTS]) + (f" and {more} more" if more > 0 else "")
