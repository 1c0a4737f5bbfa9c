"""Findings about the paths that services mount from the nodes."""

from collections.abc import Iterator

from core.model import HostPath
from manager.diagnosis.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.path_access import users_of
from manager.paths.advice import problem_of
from manager.store import View


def of_paths(view: View) -> Iterator[Finding]:
    """Yield a finding for each path that no node can give to a service."""
    for path in view.all(HostPath):
        if (access := problem_of(view, path)) is not None:
            yield Finding(
                Code.PATH,
                Severity.PROGRESS if access.is_pending else Severity.WARNING,
                access.reason,
                subject=Subject(SubjectKind.PATH, path.spec.name, path.id),
                services=tuple(sorted({use.service.spec.name for use in users_of(view, path.spec.name)})),
            )
