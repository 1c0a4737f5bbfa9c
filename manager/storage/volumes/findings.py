"""Findings about volumes."""

from collections.abc import Iterator, Sequence

from core.model import Service, ServiceMode, Task, TaskState, Volume
from core.settings.volumes import PLACEMENT, Policy
from core.words import shortened
from manager.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.rules.bindings import needs_several_nodes, users_of
from manager.rules.data import abandoned_volumes, data_mounts, unbound_data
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


def splits(view: View, service: Service, live: Sequence[Task]) -> Iterator[Finding]:
    """Yield a finding for each volume that replicas write on several nodes, each with its own data, as after Swarm."""
    if service.spec.mode is not ServiceMode.REPLICATED or needs_several_nodes(view, service):
        return
    for mount in unbound_data(view, service):
        if not (mount.is_volume and mount.writes) or mount.is_per_slot:
            continue
        node_ids = {task.node_id for task in live if task.status.state is TaskState.RUNNING}
        if len(node_ids) > 1:
            message = f"{mount} is split: the replicas run on {len(node_ids)} nodes, and each node has its own data"
            remedy = (
                f"copy the files to one node, and run `pyswarm volume adopt {mount.name} --node NODE`; "
                f"if it is a cache, give it the label {PLACEMENT}={Policy.ANY}"
            )
            yield Finding(Code.VOLUME, Severity.WARNING, message, remedy)


def replacements(view: View, service: Service) -> Iterator[Finding]:
    """Yield a finding for each volume with data that the service has left for a newer one, as after a rename."""
    for old in abandoned_volumes(view, service):
        new = _successor(view, service, old)
        if new is None:
            continue
        name = old.spec.name
        yield Finding(
            Code.VOLUME,
            Severity.WARNING,
            f"{service.spec.name} uses the newer volume {new.spec.name}, and no longer its data in {name} on "
            f"{old.hostname}",
            f"to return to that data, mount {name} again (in a compose file, with the volume's `name:`). If you no "
            "longer need it, delete it",
            command=f"pyswarm volume rm {name}",
            subject=_subject(old),
        )


def _successor(view: View, service: Service, old: Volume) -> Volume | None:
    """Return a volume that the slot of `old` writes, and that was created later."""
    mounts = data_mounts(view, service, old.slot or 1)
    if any(mount.name == old.spec.name for mount in mounts):  # the service has only been scaled down
        return None
    written = (view.named(Volume, mount.name) for mount in mounts if mount.writes)
    return next((item for item in written if item is not None and item.meta.created_at > old.meta.created_at), None)


def transfers(view: View, service: Service) -> Iterator[Finding]:
    return (Finding(Code.VOLUME_TRANSFER, Severity.NOTE, text) for text in problems.progress_in(view, service))


def _subject(volume: Volume | None) -> Subject | None:
    return None if volume is None else Subject(SubjectKind.VOLUME, volume.spec.name, volume.id)
