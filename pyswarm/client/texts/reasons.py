"""Explains why a service does not run as specified, and how to repair it. The module does no I/O."""

from collections.abc import Collection, Iterator, Sequence
from itertools import zip_longest
from typing import NamedTuple

from core.text import one_line
from pyswarm.client.texts.findings import indented, lines_of
from pyswarm.common import api

_MAX_HINTS = 5
_MAX_HOSTS = 3


class Reason(NamedTuple):
    text: str
    command: str = ""
    """The command with which the text ends, if any."""


def reasons(findings: Sequence[api.Finding], explanation: api.Explanation | None) -> list[str]:
    """Return the first finding's message, and then indented lines with all else about the findings.

    `explanation` is the API's response to `explain`. Return an empty list if there are no findings.
    """
    lines: list[str] = []
    for finding in findings:
        own = lines_of(finding)
        if finding["Kind"] == "placement":
            own += indented(one_line(reason.text) for reason in objections(explanation))
        lines += indented(own) if lines else own
    return lines


def reasons_of(node: api.NodeFit) -> Iterator[Reason]:
    """Yield why the node cannot run a task."""
    for item in node["Objections"]:
        yield from map(Reason._make, zip_longest(item["Reasons"], item.get("Commands", ()), fillvalue=""))


def objections(explanation: api.Explanation | None) -> list[Reason]:
    """Return why nodes cannot run a task, each reason with its nodes. Nodes with the fewest objections come first."""
    if explanation is None:
        return []
    found: dict[Reason, list[str]] = {}
    for node in sorted(explanation.get("Nodes", ()), key=lambda node: len(node["Objections"])):
        for reason in reasons_of(node):
            found.setdefault(reason, []).append(node["Hostname"])
    lines = [Reason(f"{_hosts(hosts)}: {text}", command) for (text, command), hosts in found.items()]
    if len(lines) > _MAX_HINTS:
        explain = f"pyswarm service explain {explanation['ServiceName']}"
        lines[_MAX_HINTS:] = [Reason(f"{len(lines) - _MAX_HINTS} more: {explain}", explain)]
    return lines


def _hosts(names: Collection[str]) -> str:
    more = len(names) - _MAX_HOSTS
    return ", ".join(list(names)[:_MAX_HOSTS]) + (f" and {more} more" if more > 0 else "")
