"""Findings about the cluster's images."""

from collections.abc import Iterator, Sequence

from core.images import engine_name, images_of, reference_of
from core.model import Image, Service, Task, TaskState
from manager.diagnosis.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.images.holders import FIRST_COPIES, copies_of
from manager.images.problems import problem_of, remedy_for
from manager.store import View


def of_images(view: View) -> Iterator[Finding]:
    """Yield a finding for each image that lacks copies."""
    for image in view.all(Image):
        if problem := problem_of(view, image):
            yield _finding(view, image, problem, Severity.WARNING)


def missing_copies(view: View, service: Service, live: Sequence[Task]) -> Iterator[Finding]:
    """Yield a finding for each of the service's images that lacks copies. Tasks that run already do not need a copy."""
    for reference in dict.fromkeys(images_of(service.spec.task)):
        image = view.named(Image, reference)
        if image is not None and (problem := problem_of(view, image)):
            copies, is_needed = len(copies_of(view, image)), any(task.status.state < TaskState.READY for task in live)
            severity = Severity.NOTE if copies >= FIRST_COPIES else Severity.WARNING
            yield _finding(view, image, problem, Severity.ERROR if is_needed and not copies else severity)


def _finding(view: View, image: Image, problem: str, severity: Severity) -> Finding:
    name = engine_name(reference_of(image.spec))
    subject = Subject(SubjectKind.IMAGE, name, image.id)
    return Finding(Code.IMAGE, severity, f"image {name} {problem}", remedy_for(view, image), subject=subject)
