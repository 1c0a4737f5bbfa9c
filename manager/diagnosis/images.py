"""Findings about the cluster's images that a service uses."""

from collections.abc import Iterator, Sequence

from core.images import engine_name, images_of
from core.model import Image, Service, Task, TaskState
from manager.diagnosis.finding import Code, Finding, Severity
from manager.images.holders import FIRST_COPIES, copies_of
from manager.images.problems import problem_of, remedy_for
from manager.store import View


def missing_copies(view: View, service: Service, live: Sequence[Task]) -> Iterator[Finding]:
    """Yield a finding for each image that lacks copies. Tasks that run already do not need a copy."""
    for reference in dict.fromkeys(images_of(service.spec.task)):
        image = view.named(Image, reference)
        if image is not None and (problem := problem_of(view, image)):
            copies, is_needed = len(copies_of(view, image)), any(task.status.state < TaskState.READY for task in live)
            severity = Severity.NOTE if copies >= FIRST_COPIES else Severity.WARNING
            if is_needed and not copies:
                severity = Severity.ERROR
            yield Finding(Code.IMAGE, severity, f"image {engine_name(reference)} {problem}", remedy_for(view, image))
