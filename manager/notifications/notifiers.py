"""Checks and changes `Notifier` objects, and finds those whose receivers fail."""

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace

from core.errors import InvalidArgument, ResourceExhausted
from core.model import Alert, Notification, Notifier, NotifierSpec, Team
from core.settings.volumes import is_name
from core.text import has_control_characters
from core.words import pluralize
from manager.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.notifications import texts
from manager.notifications.causes import Problem
from manager.state.store import Transaction, View

MOST_NOTIFIERS = 20
MOST_ALERTS = 500
MOST_QUEUED = 50
"""With this limit and MOST_ALERTS, a notifier fits into an entry of the Raft log."""
MOST_AT_ONCE = 10
"""More messages of one check are sent as one summary. Its incident lasts until all its problems have ended."""
_KEY_LENGTH = 32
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
    if spec.team and spec.is_heartbeat:
        raise InvalidArgument("a heartbeat is about the whole cluster: leave out --team")
    if spec.team and all(team.spec.name != spec.team for team in view.all(Team)):
        raise InvalidArgument("there is no team with this name: see `pyswarm team ls`")
    if len(view.all(Notifier)) >= MOST_NOTIFIERS:
        raise ResourceExhausted(f"the cluster has {MOST_NOTIFIERS} notifiers already: remove one")


def with_news(
    view: View, notifier: Notifier, due: Mapping[str, Problem], has_ended: Callable[[str], bool], now: int
) -> Notifier:
    """Return the notifier with a queued message for each problem that is new to it, and for each that has ended."""
    alerts = {alert.key: alert for alert in notifier.alerts if not has_ended(alert.key)}
    ended = [alert for alert in notifier.alerts if alert.key not in alerts]
    news = [replace(texts.of_end(alert, now), key=_key(notifier, alert.key)) for alert in ended]
    reported = []
    for key, problem in due.items():
        known = alerts.get(key)
        is_new = known is None and len(alerts) < MOST_ALERTS
        is_worse = known is not None and problem.stage > known.stage
        if is_new or is_worse:
            since = known.since if known else now
            alerts[key] = Alert(key, problem.title, problem.stage, since)
            news.append(replace(texts.of_problem(view, problem), key=_key(notifier, key)))
            reported.append(key)
    if len(news) > MOST_AT_ONCE:
        incident = _key(notifier, f"summary {now}")
        alerts |= {key: replace(alerts[key], incident=incident) for key in reported}
        news = [replace(texts.summary(news), key=incident)]
    if news:
        closed = _incidents(notifier, notifier.alerts) - _incidents(notifier, alerts.values())
        closed -= {message.key for message in news}
        news[-1] = replace(news[-1], closes=tuple(sorted(closed)))
    queue = (*notifier.queue, *news)
    dropped = notifier.dropped + max(len(queue) - MOST_QUEUED, 0)
    return replace(notifier, alerts=tuple(alerts.values()), queue=queue[-MOST_QUEUED:], dropped=dropped)


def _incidents(notifier: Notifier, alerts: Iterable[Alert]) -> set[str]:
    """Return the keys of the incidents that these alerts keep open."""
    return {alert.incident or _key(notifier, alert.key) for alert in alerts}


def _key(notifier: Notifier, cause: str) -> str:
    return hashlib.sha256(f"{notifier.id} {cause}".encode()).hexdigest()[:_KEY_LENGTH]


def with_losses(message: Notification, dropped: int) -> Notification:
    """Return the message with the number of those that were dropped before it."""
    if not dropped:
        return message
    note = f"{dropped} earlier {pluralize(dropped, 'message')} had to be dropped, and may not have reached you."
    # The note comes first, because the body may be cut to the receiver's limit.
    return replace(message, body=f"{note} {texts.STATUS_HINT}\n\n{message.body}")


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


def drop_first(tx: Transaction, sent: Notifier) -> None:
    """Give up the first message of `sent`. The error stays, and the next message reports the loss."""
    notifier = tx.get(Notifier, sent.id)
    if notifier is not None and notifier.dropped == sent.dropped:
        tx.update(replace(notifier, queue=notifier.queue[1:], dropped=notifier.dropped + 1))


def of_notifiers(view: View) -> Iterator[Finding]:
    for notifier in view.all(Notifier):
        if notifier.error:
            name = notifier.spec.name
            yield Finding(
                Code.NOTIFIER,
                Severity.WARNING,
                f"{_trouble_of(notifier)}: {notifier.error}",
                "check the receiver, or remove the notifier and add it with another URL; to try it",
                command=f"pyswarm notify test {name}",
                subject=Subject(SubjectKind.NOTIFIER, name, notifier.id),
            )


def _trouble_of(notifier: Notifier) -> str:
    if notifier.spec.is_heartbeat:
        return "the leader cannot deliver the heartbeat, and keeps trying"
    if count := len(notifier.queue):
        return f"the leader cannot deliver {count} {pluralize(count, 'message')}, and keeps trying"
    count = notifier.dropped
    return f"the leader has given up {count} {pluralize(count, 'message')} that may not have reached all recipients"
