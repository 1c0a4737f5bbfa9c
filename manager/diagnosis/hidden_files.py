"""Findings about volumes that hide changed files of a service's image."""

from collections.abc import Iterator, Sequence

from core.model import HiddenFiles, Service, Task
from core.settings.volumes import FROM_IMAGE, FromImage, from_image
from core.words import pluralize
from manager.finding import Code, Finding, Severity

_REMEDY = (
    f"to add each image's files to the volume, label it {FROM_IMAGE}={FromImage.ADD} (never a database's volume); "
    f"to end this warning, {FROM_IMAGE}={FromImage.IGNORE}"
)


def of_hidden_files(service: Service, tasks: Sequence[Task]) -> Iterator[Finding]:
    """Yield a finding for each mount at which one of the service's current `tasks` has found hidden files."""
    by_target: dict[str, HiddenFiles] = {}
    for task in tasks:
        if task.status.container is not None:
            by_target.update((hidden.target, hidden) for hidden in task.status.container.hidden_files)
    for mount in service.spec.task.container.mounts if by_target else ():
        hidden = by_target.get(mount.target)
        if hidden is not None and from_image(mount) is FromImage.WARN:
            files = f"{hidden.count} new or changed {pluralize(hidden.count, 'file')}"
            message = f"volume {hidden.volume} hides {files} of the image in {hidden.target}, such as {hidden.example}"
            yield Finding(Code.HIDDEN_FILES, Severity.WARNING, message, _REMEDY)
