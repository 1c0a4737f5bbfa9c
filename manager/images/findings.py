"""Findings about the cluster's images, and texts about images that lack copies."""

from collections.abc import Iterator, Sequence
from enum import StrEnum

from core.docker.images import HAPROXY_VERSION, engine_name, images_of, reference_of
from core.model import Image, ImageHolder, Service, Task, TaskState
from core.words import pluralize
from manager.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.images.holders import FIRST_COPIES, copies_of, copying, is_up, wanted_copies
from manager.rules.nodes import hostname_of
from manager.state.store import View


class CopyState(StrEnum):
    """Clients get these values, so they never change."""

    COMPLETE = "complete"
    COPYING = "copying"
    FAILED = "failed"
    DOWN = "down"


def state_of(view: View, holder: ImageHolder) -> CopyState:
    if not is_up(view.node(holder.node_id)):
        return CopyState.DOWN
    if holder.is_complete:
        return CopyState.COMPLETE
    return CopyState.FAILED if holder.error else CopyState.COPYING


def host_of(view: View, holder: ImageHolder) -> str:
    node = view.node(holder.node_id)
    return hostname_of(node) if node is not None else holder.node_id


def problem_of(view: View, image: Image) -> str:
    """Return why the image lacks copies, as words that follow its name. Copies in progress are not a problem."""
    copies, expected, wanted = len(copies_of(view, image)), len(copying(view, image)), wanted_copies(view, image)
    if copies + expected >= wanted or (expected and not image.pushed_at):
        return ""
    count = f"has {copies} of {wanted} copies" if copies else "has no copy that nodes can fetch"
    return f"{count}: {'; '.join(causes(view, image)) or _without_cause(wanted - copies - expected, copies)}"


def remedy_for(view: View, image: Image) -> str:
    if copies_of(view, image):
        return "start the nodes that are down, free their disks, or add a node; the leader then adds the copies"
    if HAPROXY_VERSION in image.spec.labels:
        return "the leader makes it again; `pyswarm router inspect --pretty` shows why it cannot"
    return "start a node that has the image, or push it again with `pyswarm stack deploy` or `pyswarm image push`"


def causes(view: View, image: Image) -> Iterator[str]:
    """Yield what is wrong with each holder that is down or has failed."""
    for holder in image.holders:
        state = state_of(view, holder)
        if state is CopyState.DOWN:
            yield f"{host_of(view, holder)} is down"
        elif state is CopyState.FAILED:
            yield f"{host_of(view, holder)} cannot store it ({holder.error})"


def _without_cause(missing: int, copies: int) -> str:
    if copies:
        return f"{missing} more {pluralize(missing, 'node')} must be ready"
    return "the nodes that had it have been removed, or their copies are damaged"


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
