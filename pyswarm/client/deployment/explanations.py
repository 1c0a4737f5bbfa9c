"""The reasons why services of a stack do not run as specified."""

from collections.abc import Iterator, Sequence

from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import unless_not_found
from pyswarm.client.progress.stack import ServiceProgress
from pyswarm.client.reads import Read
from pyswarm.client.texts.findings import NOTE, VOLUME, attention, findings_of, indented, lines_of, problems_in
from pyswarm.client.texts.reasons import reasons
from pyswarm.common import api

FINDINGS = ApiPath[list[api.Finding]]("/pyswarm/findings")


def failure_reasons(client: Client, services: Sequence[ServiceProgress]) -> Iterator[str]:
    """Yield the reasons and remedies for services that have not come up.

    Earlier failures of a service whose tasks run now are left out, unless the tasks of all services run.
    """
    has_other_cause = not all(progress.is_up for progress in services)
    for progress in services:
        explanation = unless_not_found(read_explanation, client, progress.name)
        is_past = has_other_cause and progress.is_up
        findings = [item for item in findings_of(explanation) if not (is_past and item["Kind"] == "failures")]
        lines = problem_lines(findings, explanation) if problems_in(findings) or not progress.error else []
        if lines and progress.error and not progress.is_error_generic:
            lines = [progress.error, *indented(lines[:1]), *lines[1:]]
        if lines or not progress.is_up:
            yield f"{progress.name}: " + "\n".join(lines or [progress.error or progress.text])


def problem_lines(findings: Sequence[api.Finding], explanation: api.Explanation | None) -> list[str]:
    """Return the lines for all findings but the notes."""
    shown = [item for item in findings if item["Severity"] != NOTE]
    if shown and all(item["Kind"] == VOLUME for item in shown) and any(item["Kind"] == "running" for item in findings):
        lines = (line for item in shown for line in lines_of(item))
        return [f"its tasks run, {attention(shown)}", *indented(lines)]
    return reasons(shown, explanation)


def read_explanation(client: Client, name: str) -> api.Explanation:
    return client.get(ApiPath[api.Explanation](path_to("/pyswarm/services", name) + "/explain"))


def release_findings(client: Client, stack: str) -> list[api.Finding]:
    """Return a finding if the stack's newest release runs, has not succeeded, or has left paths worse."""
    found = client.ask(release_findings_read(stack))
    return [item for item in found if item["Code"] in ("release", "worse-paths")]


def release_findings_read(stack: str) -> Read[list[api.Finding]]:
    return Read(FINDINGS, {"filters": {"stack": [stack], "subject": ["stack"]}})


def ttl_notes(client: Client, stack: str = "") -> list[str]:
    """Return a line that says when the stack expires, if it has a ttl. Without `stack`, return those of all stacks."""
    found = client.get(FINDINGS, {"filters": {"code": ["ttl"]}})
    return [f"note: {item['Message']}" for item in found if stack in ("", item["Subject"]["Name"])]
