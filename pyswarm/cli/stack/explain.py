"""`stack explain`."""

from collections.abc import Iterator, Sequence

import click

from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.stack.flags import stack_argument
from pyswarm.client.connection import Client
from pyswarm.client.deployment.explanations import problem_lines, read_explanation, release_findings, ttl_notes
from pyswarm.client.formatting import natural_sort_key
from pyswarm.client.lookups import services_of
from pyswarm.client.texts.findings import NOTE, findings_of
from pyswarm.common import api

_UNCHECKED = "no-health-check"


@command("explain", "Show why services of the stack do not run as specified, and how to fix it.")
@stack_argument
@click.pass_obj
def explain(client: Client, stack: str) -> None:
    names = sorted((service["Spec"]["Name"] for service in services_of(client, stack)), key=natural_sort_key)
    notes, is_fine = [], True
    for name in names:
        explanation = read_explanation(client, name)
        findings = findings_of(explanation)
        notes += [(name, item) for item in findings if item["Severity"] == NOTE and item["Kind"] != "running"]
        if lines := problem_lines(findings, explanation):
            is_fine = False
            print_text(f"{name}: " + "\n".join(lines))
    stopped = [name for name, item in notes if item["Kind"] == "stopped"]
    notes = [(name, item) for name, item in notes if name not in stopped]
    if stopped:
        print_text(f"stopped until `pyswarm start {stack}`: {', '.join(stopped)}")
    if is_fine and not stopped:
        print_text(f"all services of {stack} run as specified")
    else:
        notes = [(name, item) for name, item in notes if item["Kind"] not in (_UNCHECKED, "not-inspected")]
    for finding in release_findings(client, stack):
        print_text(f"note: {finding['Message']}", err=True)
    for line in ttl_notes(client, stack):
        print_text(line, err=True)
    for line in _notes(notes):
        print_text(f"note: {line}", err=True)


def _notes(notes: Sequence[tuple[str, api.Finding]]) -> Iterator[str]:
    """Yield lines for pairs of a service's name and a note. Services without a health check share a line."""
    unchecked = [name for name, item in notes if item["Kind"] == _UNCHECKED]
    yield from (f"{name}: {item['Message']}" for name, item in notes if item["Kind"] != _UNCHECKED)
    if unchecked:
        yield f"without a health check, pyswarm cannot tell whether these services work: {', '.join(unchecked)}"
