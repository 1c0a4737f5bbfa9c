"""Findings about each stack's newest release."""

from collections.abc import Iterator

from core.model import Release
from core.settings.releases import ACTIVE, Cause, State
from manager.queries.finding import ROLLBACK_WARNING, Code, Finding, Severity, Subject, SubjectKind, whole_seconds
from manager.queries.releases import changed_services, releases_of, services_of
from manager.state.store import View


def of_releases(view: View, now: int) -> Iterator[Finding]:
    for stack in sorted({release.stack for release in view.all(Release)}):
        release, services = releases_of(view, stack)[0], services_of(view, stack)
        if services and (found := _outcome(release, now)):
            yield Finding(
                Code.RELEASE,
                *found,
                "see the stack's releases",
                command=f"pyswarm stack releases {stack}",
                subject=Subject(SubjectKind.STACK, stack),
                services=tuple(sorted(services)),
            )


def _outcome(release: Release, now: int) -> tuple[Severity, str] | None:
    name, cause = f"release {release.number}", release.cause
    if release.state in ACTIVE:
        changed = ", ".join(member.name for member in changed_services(release))
        age = whole_seconds(now - release.meta.created_at)
        return Severity.PROGRESS, f"{name} is still {release.state} after {age}; it changes {changed}"
    if cause is None or release.state == State.SUPERSEDED:
        return None
    needs_attention = cause.code != Cause.CANCELLED and now - release.meta.updated_at < ROLLBACK_WARNING
    ending = f"{name} {'was reverted' if release.state == State.REVERTED else 'has failed'}"
    message = ": ".join(filter(None, (ending, cause.service, cause.message)))
    return Severity.WARNING if needs_attention else Severity.NOTE, message
