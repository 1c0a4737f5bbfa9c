"""The texts of messages. They never contain the value of an environment variable, or a secret."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.model import Alert, Notification, ServiceSpec
from core.settings.labels import STACK
from core.text import printable
from core.words import shortened
from manager.finding import Code, Finding, Severity, SubjectKind
from manager.notifications.causes import Problem
from manager.rules.nodes import hostname_of
from manager.state.store import View
from manager.storage.volumes.advice import age_of

STATUS_HINT = "`pyswarm status` shows what needs attention now."
_LONGEST_BODY = 1800
"""In bytes. Discord accepts 2,000 characters."""
_LONGEST_TITLE = 150
_SHORTEST_VALUE = 4
"""Shorter values, such as `1` and `on`, occur in every text."""
_MENTION = re.compile(r"(?<=@)(?=everyone|here|channel|room|all\b)|(?<=<@)")


def of_problem(view: View, problem: Problem) -> Notification:
    paragraphs: list[str] = []
    for finding in problem.findings:
        # A service's finding about its volume quotes that of the volume.
        if not any(earlier in finding.message for earlier in paragraphs):
            paragraphs.append(_paragraph(view, finding))
    if affected := _affected_services(problem):
        paragraphs.insert(0, f"Affected services: {', '.join(affected)}")
    paragraphs = list(dict.fromkeys(paragraphs))
    paragraphs.append(f"Details and remedies: {_command_for_details(problem.findings[0])}")
    return _message(f"Problem: {problem.title}", "\n\n".join(paragraphs))


def of_end(alert: Alert, now: int) -> Notification:
    body = f"The problem was reported {age_of(now - alert.since)} ago."
    return _message(f"Resolved: {alert.title}", body, is_end=True)


def summary(messages: Sequence[Notification]) -> Notification:
    """Return one message that names the subjects of many."""
    is_end = all(message.is_end for message in messages)
    what = "problems are resolved" if is_end else "changes"
    lines = [STATUS_HINT]
    lines += [message.title for message in messages]
    return _message(f"{len(messages)} {what}", "\n".join(lines), is_end)


def substitutes(message: Notification) -> list[Notification]:
    """Return the message without its body, and without any of its text, for a receiver that refuses it."""
    body = f"The receiver has refused the text of this message. {STATUS_HINT}"
    title = "A problem is resolved" if message.is_end else "The cluster has a problem"
    return [replace(message, body=body), replace(message, title=title, body=body)]


def _affected_services(problem: Problem) -> list[str]:
    """Return the services with errors, except those of the finding about the cause."""
    cause, *effects = problem.findings
    broken: set[str] = set()
    for finding in effects:
        if finding.severity is Severity.ERROR:
            broken.update(finding.services)
    return sorted(broken - set(cause.services))


def _command_for_details(finding: Finding) -> str:
    if finding.subject is not None and finding.subject.kind is SubjectKind.SERVICE:
        return f"pyswarm service explain {finding.services[0]}"
    return "pyswarm status"


def _message(title: str, body: str, is_end: bool = False) -> Notification:
    title = shortened(_escaped(title), _LONGEST_TITLE)
    body = shortened(_escaped(body), _LONGEST_BODY)
    return Notification(title, body, is_end)


def _escaped(text: str) -> str:
    """Escape control characters, and put a zero-width space into mentions so that chat programs ignore them."""
    return _MENTION.sub("\u200b", printable(text))


def _paragraph(view: View, finding: Finding) -> str:
    """Return the finding's text with confidential values masked.

    Errors of engines, hooks and `backup-before` can quote a container's environment.
    """
    advice = finding.advice.removesuffix(finding.command)
    output = finding.details if finding.code is Code.RELEASE else ()  # of a smoke test, which its node has masked
    text = "\n".join(filter(None, (finding.message, *output, advice)))
    longest_first = sorted(_confidential(view, finding), key=len, reverse=True)
    for value in longest_first:
        if len(value) >= _SHORTEST_VALUE and value in text:
            text = re.sub(rf"(?<![\w-]){re.escape(value)}(?![\w-])", "***", text)
    return text + finding.command


def _confidential(view: View, finding: Finding) -> set[str]:
    """Return the variables' values and the secrets of the finding's services, unless they are names of objects."""
    names = {hostname_of(node) for node in view.nodes()}
    names.update(finding.services)
    values: list[str] = []
    for name in finding.services:
        service = view.service_by_name(name)
        if service is None:
            continue
        if STACK in service.spec.labels:
            names.add(service.spec.labels[STACK])
        values += _values_in(view, service.spec)
        if service.previous_spec is not None:
            values += _values_in(view, service.previous_spec)
    return {value.strip() for value in values if value not in names}


def _values_in(view: View, spec: ServiceSpec) -> Iterator[str]:
    """Yield the value of each environment variable, also of hooks, and each line of each secret."""
    container = spec.task.container
    variables = list(container.env)
    if container.run_options is not None:
        for hook in (*container.run_options.post_start, *container.run_options.pre_stop):
            variables += hook.env
    for variable in variables:
        yield variable.partition("=")[2]
    for reference in container.secrets:
        if secret := view.secret(reference.secret_id):
            yield from secret.spec.data.decode(errors="replace").splitlines()
