"""Findings about volumes."""

from collections.abc import Iterator, Sequence

from core.model import Service, Task, Volume
from core.words import shortened
from manager.queries.bindings import users_of
from manager.queries.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.state.store import View
from manager.storage.volumes import problems

_LONGEST_LIST = 60
"""The maximum length of a list of tasks, in bytes."""


def of_volumes(view: View, now: int) -> Iterator[Finding]:
    """Yield the problems of all volumes, also of unused ones."""
    for volume in view.all(Volume):
        for text in problems.of_volume(view, volume, now):
            users = tuple(service.spec.name for service in users_of(view, volume.spec.name))
            yield Finding(Code.VOLUME, Severity.WARNING, text, subject=_subject(volume), services=users)


def of_tasks(view: View, service: Service, live: Sequence[Task], now: int, shown: str = "") -> Iterator[Finding]:
    """Yield the problems that a service's tasks have with their volumes.

    Tasks that wait for the same reason share a finding. Waits for the reason `shown` are left out.
    """
    waiting: dict[str, list[str]] = {}
    for problem in problems.of_tasks(view, service, live, now):
        if not problem.waiting:
            yield Finding(Code.VOLUME, Severity.WARNING, problem.text, subject=_subject(problem.volume))
        elif problem.text != shown:
            waiting.setdefault(problem.text, []).append(problem.waiting)
    for reason, names in waiting.items():
        verb = "waits for its" if len(names) == 1 else "wait for their"
        message = f"{shortened(', '.join(names), _LONGEST_LIST)} {verb} data: {reason}"
        yield Finding(Code.VOLUME, Severity.WARNING, message)


def transfers(view: View, service: Service) -> Iterator[Finding]:
    return (Finding(Code.VOLUME_TRANSFER, Severity.NOTE, text) for text in problems.progress_in(view, service))


def _subject(volume: Volume | None) -> Subject | None:
    return None if volume is None else Subject(SubjectKind.VOLUME, volume.spec.name, volume.id)
