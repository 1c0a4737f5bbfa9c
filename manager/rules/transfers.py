"""Tells time limits about moves and restores of volumes. These need no limit: nodes fail them if no bytes arrive."""

from core.model import Service, Task, TransferStep, Volume
from manager.rules.bindings import group_bindings
from manager.rules.tasks import is_unplaceable
from manager.state.store import View


def last_transfer(volume: Volume, now: int) -> int:
    """Return `now` during a move or restore, and then its end (ns); 0 without one, and after a failure."""
    transfer = volume.transfer
    if transfer is None or transfer.step is TransferStep.FAILED:
        return 0
    return now if transfer.is_active else transfer.step_at


def last_wait_for_data(view: View, service: Service, task: Task, now: int) -> int:
    """Return until when (ns) a new task may have waited for a transfer of its volumes; 0 if it has not."""
    volumes = list(filter(None, (binding.volume for binding in group_bindings(view, service, task.slot))))
    if not is_unplaceable(task):  # an active transfer then waits for the end of the task's update
        volumes = [volume for volume in volumes if volume.transfer is not None and not volume.transfer.is_active]
    return max((last_transfer(volume, now) for volume in volumes), default=0)
