"""Finds the data that services have in unnamed volumes. The nodes pass it on: see worker.executor.unnamed_volumes."""

from collections.abc import Iterator
from posixpath import normpath
from typing import NamedTuple

from core.model import MountType, Node, NodeState, Silence, Task, TaskSpec, UnnamedVolume, VolumeCopy
from manager.rules.sidecars import tasks_beside
from manager.state.store import View


class UnnamedData(NamedTuple):
    node: Node
    volume: UnnamedVolume
    copy: VolumeCopy | None = None
    """Set if no task uses the data."""

    @property
    def endured_silence(self) -> Silence:
        """The longest silence of its node for which the slot waits. A cache has no files, or only snapshots."""
        return Silence.LONG if self.volume.is_written and not self.volume.is_snapshot else Silence.SHORT

    @property
    def is_given_up(self) -> bool:
        """Whether its node is down, and the slot does not wait any longer."""
        status = self.node.status
        return status.state is NodeState.DOWN and not Silence.NONE < status.silence <= self.endured_silence


def unnamed_data_on(node: Node | None) -> Iterator[UnnamedData]:
    if node is not None and node.volumes is not None:
        yield from (UnnamedData(node, volume) for volume in node.volumes.unnamed)
        yield from (UnnamedData(node, copy.unnamed, copy) for copy in node.volumes.copies if copy.unnamed)


def unnamed_data_of(view: View, service_id: str) -> Iterator[UnnamedData]:
    for node in view.find(Node, "unnamed", service_id):
        yield from (data for data in unnamed_data_on(node) if data.volume.service_id == service_id)


def used_data_of(view: View, service_id: str) -> list[UnnamedData]:
    """Return the volumes of the service's running tasks that have data, or may get some when they stop."""
    return [data for data in unnamed_data_of(view, service_id) if data.copy is None]


def is_hidden_by(volume: UnnamedVolume, spec: TaskSpec) -> bool:
    """Return whether `spec` mounts something else at the volume's path."""
    container = spec.container
    targets = [mount.target for mount in container.mounts if mount.source or mount.type is not MountType.VOLUME]
    if container.run_options is not None:
        targets += [text.partition(":")[0] for text in container.run_options.tmpfs]
    return volume.target in map(normpath, targets)


def passes_to(volume: UnnamedVolume, spec: TaskSpec) -> bool:
    """Return whether the slot's next task on the same node gets the data, if it has `spec`."""
    gets_own_files = volume.has_image_files and volume.image != spec.container.image
    return not gets_own_files and not is_hidden_by(volume, spec)


def data_for(view: View, task: Task) -> UnnamedData | None:
    """Return the newest data that the task has or can get. Data that was given up with its node comes last."""
    return max(_all_data_for(view, task), key=_rank, default=None)


def _rank(data: UnnamedData) -> tuple[bool, float]:
    return not data.is_given_up, data.copy.at if data.copy else float("inf")


def _all_data_for(view: View, task: Task) -> Iterator[UnnamedData]:
    """Yield the data that the task has or can get. If the task has a node, only that one counts."""
    found = unnamed_data_on(view.node(task.node_id)) if task.node_id else unnamed_data_of(view, task.service_id)
    own = (data for data in found if (data.volume.service_id, data.volume.slot) == (task.service_id, task.slot))
    return (data for data in own if passes_to(data.volume, task.spec))


def has_unnamed_data(view: View, task: Task) -> bool:
    """Return whether the task or one of its sidecars would leave such data behind on its node."""
    return any(data_for(view, member) for member in (task, *tasks_beside(view, task)))


def silence_endured_for_data(view: View, task: Task) -> Silence:
    """Return the longest silence of its node for which the task waits, because of its own or its sidecars' data."""
    found = (data for member in (task, *tasks_beside(view, task)) for data in _all_data_for(view, member))
    return max((data.endured_silence for data in found), default=Silence.SHORT)
