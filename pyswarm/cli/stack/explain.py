"""`stack explain`, and the reasons why services of a stack do not run as specified."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import click

from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.client.connection import Client, Json, path_to
from pyswarm.client.deployment.desired import services_of, stack_argument
from pyswarm.client.errors import unless_not_found
from pyswarm.client.formatting import natural_sort_key
from pyswarm.client.progress.verification import NOT_AS_SPECIFIED
from pyswarm.client.texts.findings import NOTE, VOLUME, attention, findings_of, indented, problems_in
from pyswarm.client.texts.reasons import reasons

if TYPE_CHECKING:
    from pyswarm.client.progress.stack import ServiceProgress

_UNCHECKED = "no-health-check"


@command("explain", "Show why services of the stack do not run as specified, and how to fix it.")
@stack_argument
@click.pass_obj
def explain(client: Client, stack: str) -> None:
    names = sorted((service["Spec"]["Name"] for service in services_of(client, stack)), key=natural_sort_key)
    notes, is_fine = [], True
    for name in names:
        explanation = _explanation(client, name)
        if "Findings" not in explanation:  # the daemon has an earlier version
            is_fine = False
            print_text(f"{name}: {explanation['Message']}")
        findings = findings_of(explanation)
        notes += [(name, item) for item in findings if item["Severity"] == NOTE and item["Kind"] != "running"]
        if lines := _lines(findings, explanation):
            is_fine = False
            print_text(f"{name}: " + "\n".join(lines))
    if is_fine:
        print_text(f"all services of {stack} run as specified")
    else:
        notes = [(name, item) for name, item in notes if item["Kind"] not in (_UNCHECKED, "not-inspected")]
    for line in _notes(notes):
        print_text(f"note: {line}", err=True)


def _notes(notes: Sequence[tuple[str, Json]]) -> Iterator[str]:
    """Yield lines for pairs of a service's name and a note. Services without a health check share a line."""
    unchecked = [name for name, item in notes if item["Kind"] == _UNCHECKED]
    yield from (f"{name}: {item['Message']}" for name, item in notes if item["Kind"] != _UNCHECKED)
    if unchecked:
        yield f"without a health check, pyswarm cannot tell whether these services work: {', '.join(unchecked)}"


def troubles(client: Client, watched: "Sequence[ServiceProgress]") -> Iterator[str]:
    """Yield the reasons and remedies for services that have not come up."""
    for progress in watched:
        explanation = unless_not_found(_explanation, client, progress.name) or {}
        findings = findings_of(explanation)
        lines = _lines(findings, explanation) if problems_in(findings) or not progress.error else []
        if lines and progress.error not in ("", NOT_AS_SPECIFIED):
            lines = [progress.error, *indented(lines[:1]), *lines[1:]]
        if lines or not progress.is_up:
            yield f"{progress.name}: " + "\n".join(lines or [progress.error or progress.text])


def _lines(findings: Sequence[Json], explanation: Json) -> list[str]:
    """Return the lines for all findings but the notes."""
    shown = [item for item in findings if item["Severity"] != NOTE]
    if shown and all(item["Kind"] == VOLUME for item in shown) and any(item["Kind"] == "running" for item in findings):
        return [f"its tasks run, {attention(shown)}", *indented(item["Message"] for item in shown)]
    return reasons(shown, explanation)


def _explanation(client: Client, name: str) -> Json:
    return client.get(path_to("/pyswarm/services", name) + "/explain")
