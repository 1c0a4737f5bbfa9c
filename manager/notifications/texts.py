"""The texts of messages. They never contain the value of an environment variable, or a secret."""

import re
from collections.abc import Iterator, Sequence

from core.model import Alert, Notification
from core.settings.labels import STACK
from core.text import printable
from core.words import shortened
from manager.notifications.causes import Problem
from manager.queries.finding import Finding, Severity, SubjectKind
from manager.queries.nodes import hostname_of
from manager.state.store import View
from manager.storage.volumes.advice import age_of

_LONGEST_BODY = 1800
"""In bytes. Discord accepts 2,000 characters."""
_LONGEST_TITLE = 150
_SHORTEST_VALUE = 4
"""Shorter values, such as `1` and `on`, occur in every text."""
_MENTION = re.compile(r"(?<=@)(?=everyone|here|channel|room|all\b)|(?<=<@)")


def of_problem(view: View, problem: Problem) -> Notification:
    first, paragraphs = problem.findings[0], list[str]()
    for finding in problem.findings:
        # A service's finding about its volume quotes that of the volume.
        if not any(earlier in finding.message for earlier in paragraphs):
            paragraphs.append(_paragraph(view, finding))
    broken = {name for item in problem.findings[1:] if item.severity is Severity.ERROR for name in item.services}
    if affected := sorted(broken - set(first.services)):
        paragraphs.insert(0, f"Affected services: {', '.join(affected)}")
    is_of_service = first.subject is not None and first.subject.kind is SubjectKind.SERVICE
    more = f"pyswarm service explain {first.services[0]}" if is_of_service else "pyswarm status"
    return _message(
        f"Problem: {problem.title}", "\n\n".join((*dict.fromkeys(paragraphs), f"Details and remedies: {more}"))
    )


def of_end(alert: Alert, now: int) -> Notification:
    return _message(f"Resolved: {alert.title}", f"The problem was reported {age_of(now - alert.since)} ago.", True)


def summary(messages: Sequence[Notification]) -> Notification:
    """Return one message that names the subjects of many."""
    is_end = all(message.is_end for message in messages)
    lines = ["`pyswarm status` shows what needs attention now.", *(message.title for message in messages)]
    return _message(f"{len(messages)} {'problems are resolved' if is_end else 'changes'}", "\n".join(lines), is_end)


def _message(title: str, body: str, is_end: bool = False) -> Notification:
    """Escape control characters. A space without width keeps chat programs from acting on a mention."""
    title, body = (_MENTION.sub("\u200b", printable(text)) for text in (title, body))
    return Notification(shortened(title, _LONGEST_TITLE), shortened(body, _LONGEST_BODY), is_end)


def _paragraph(view: View, finding: Finding) -> str:
    """Errors of engines, hooks and `backup-before` can quote a container's environment."""
    text = "\n".join(filter(None, (finding.message, finding.advice.removesuffix(finding.command))))
    for value in sorted(set(_confidential(view, finding)), key=len, reverse=True):
        if len(value) >= _SHORTEST_VALUE and value in text:
            text = re.sub(rf"(?<![\w-]){re.escape(value)}(?![\w-])", "***", text)
    return text + finding.command


def _confidential(view: View, finding: Finding) -> Iterator[str]:
    """Yield the variables' values and the secrets of the finding's services, unless they are names of objects."""
    services = [service for name in finding.services if (service := view.service_by_name(name))]
    names = {*map(hostname_of, view.nodes()), *finding.services, *(item.spec.labels.get(STACK) for item in services)}
    for spec in (spec for service in services for spec in (service.spec, service.previous_spec) if spec):
        container = spec.task.container
        secrets = filter(None, (view.secret(reference.secret_id) for reference in container.secrets))
        values = [variable.partition("=")[2] for variable in container.env]
        values += (line for secret in secrets for line in secret.spec.data.decode(errors="replace").splitlines())
        yield from (value.strip() for value in values if value not in names)
