"""Checks and changes `Notifier` objects, and finds those whose receivers fail."""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace

from core.errors import InvalidArgument, ResourceExhausted
from core.model import Alert, Notification, Notifier, NotifierSpec
from core.settings.volumes import is_name
from core.text import has_control_characters
from core.words import pluralize
from manager.notifications import texts
from manager.notifications.causes import Problem
from manager.queries.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.state.store import Transaction, View

MOST_NOTIFIERS = 20
MOST_ALERTS = 500
MOST_QUEUED = 50
"""With this limit and MOST_ALERTS, a notifier fits into an entry of the Raft log."""
MOST_AT_ONCE = 10
"""More messages of one check are sent as one summary."""
_LONGEST_URL = 4096
_URL = re.compile(r"[A-Za-z0-9+]{1,32}://.")


def check_new(view: View, spec: NotifierSpec) -> None:
    """Raise InvalidArgument or ResourceExhausted. No error repeats the URL, or a name that could be one."""
    if not is_name(spec.name):
        raise InvalidArgument("the name of a notifier is invalid: use letters, digits, '_', '.' and '-'")
    if not _URL.match(spec.url) or len(spec.url) > _LONGEST_URL or has_control_characters(spec.url):
        raise InvalidArgument(f"invalid URL: write it like ntfys://HOST/TOPIC, in at most {_LONGEST_URL} characters")
    if spec.is_heartbeat and not spec.url.lower().startswith(("http://", "https://")):
        raise InvalidArgument("the URL of a heartbeat must begin with https:// or http://")
    if len(view.all(Notifier)) >= MOST_NOTIFIERS:
        raise ResourceExhausted(f"the cluster has {MOST_NOTIFIERS} notifiers already: remove one")


def with_news(
    view: View, notifier: Notifier, due: Mapping[str, Problem], has_ended: Callable[[str], bool], now: int
) -> Notifier:
    """Return the notifier with a queued message for each problem that is new to it, and for each that has ended."""
    alerts = {alert.key: alert for alert in notifier.alerts if not has_ended(alert.key)}
    news = [texts.of_end(alert, now) for alert in notifier.alerts if alert.key not in alerts]
    for key, problem in due.items():
        known = alerts.get(key)
        is_new = known is None and len(alerts) < MOST_ALERTS
        is_worse = known is not None and problem.stage > known.stage
        if is_new or is_worse:
            since = known.since if known else now
            alerts[key] = Alert(key, problem.title, problem.stage, since)
            news.append(texts.of_problem(view, problem))
    if len(news) > MOST_AT_ONCE:
        news = [texts.summary(news)]
    queue = (*notifier.queue, *news)
    dropped = notifier.dropped + max(len(queue) - MOST_QUEUED, 0)
    return replace(notifier, alerts=tuple(alerts.values()), queue=queue[-MOST_QUEUED:], dropped=dropped)


def next_message(notifier: Notifier) -> Notification:
    """Return the first message of the queue, which says how many were dropped before it."""
    first = notifier.queue[0]
    count = notifier.dropped
    if not count:
        return first
    note = f"\n\nThe queue was full, so {count} earlier {pluralize(count, 'message')} had to be dropped."
    return replace(first, body=first.body + note)


def record_attempt(tx: Transaction, sent: Notifier, error: str, now: int) -> None:
    """Store the result of an attempt to reach the receiver. `sent` is the notifier as it was before."""
    if (notifier := tx.get(Notifier, sent.id)) is None:
        return
    changed = replace(notifier, error=error) if error else _after_success(notifier, sent, now)
    if changed != notifier:
        tx.update(changed)


def _after_success(notifier: Notifier, sent: Notifier, now: int) -> Notifier:
    # If the queue has overflowed during the attempt, the message has already left it.
    has_overflowed = notifier.dropped != sent.dropped
    if sent.queue and not has_overflowed:
        return replace(notifier, error="", queue=notifier.queue[1:], dropped=0, sent_at=now)
    if notifier.error or not notifier.sent_at:
        return replace(notifier, error="", sent_at=now)
    return notifier  # a heartbeat that keeps succeeding causes no writes


def of_notifiers(view: View) -> Iterator[Finding]:
    for notifier in view.all(Notifier):
        if notifier.error:
            name = notifier.spec.name
            count = len(notifier.queue)
            what = "the heartbeat" if notifier.spec.is_heartbeat else f"{count} {pluralize(count, 'message')}"
            yield Finding(
                Code.NOTIFIER,
                Severity.WARNING,
                f"the leader cannot deliver {what}, and keeps trying: {notifier.error}",
                "check the receiver, or remove the notifier and add it with another URL; to try it",
                command=f"pyswarm notify test {name}",
                subject=Subject(SubjectKind.NOTIFIER, name, notifier.id),
            )
