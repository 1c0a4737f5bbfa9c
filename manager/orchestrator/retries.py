"""Decides about tasks that their node may have made fail: whether a release excuses them, and their backoff.

An excused task is replaced on another node, and does not count as a failure of its update or release. The scheduler
avoids its node (manager.scheduler.failures). The decision is stored when the task is replaced, so it cannot change.
"""

from itertools import islice

from core.clock import SECOND
from core.model import FailureStreak, RestartCondition, RestartPolicy, Service, Shortage, Task, TaskState
from core.settings.labels import STACK
from manager.rules.data import node_with_cache
from manager.rules.impairments import hang_of
from manager.rules.paths import is_only_place
from manager.rules.pressure import never_started, shortages_of
from manager.rules.releases import active_release
from manager.rules.tasks import END_OF_STREAK, is_wanted, may_have, run_time, service_for, was_rejected_by_node
from manager.rules.update_order import has_local_data, may_run_twice
from manager.rules.waits import is_irreplaceable
from manager.scheduler.fits import objections_on
from manager.state.store import PENDING, View

_RETRIES = 1
"""The excused failures in a slot, if the release itself may be the cause, as with a missing image or a memory leak."""
_RETRIES_AFTER_FULL_DISK = 2
_FIRST_BACKOFF = 2 * SECOND
_LONGEST_BACKOFF = 60 * SECOND
_FIRST_MEMORY_BACKOFF = 15 * SECOND
_LONGEST_MEMORY_BACKOFF = 300 * SECOND
_MAX_DOUBLINGS = 10
_MAX_NODES_BEFORE_BACKOFF = 50
"""With the default restart delay, the scheduler forgets the first rejections soon after this many."""


def is_excused(view: View, service: Service, task: Task) -> bool:
    """Return whether a failed task is tried on another node before it counts against its release."""
    if task.is_excused:
        return True
    if task.status.state not in (TaskState.FAILED, TaskState.REJECTED) or not is_wanted(task):
        return False
    if not _belongs_to_safe_release(view, service, task):
        return False
    shortages = {task.status.shortage} if task.status.shortage else set(shortages_of(view.node(task.node_id)))
    if not never_started(task) and not (shortages and _may_run_again(service, task)):
        return False
    is_disk_full = bool(shortages & {Shortage.DISK, Shortage.INODES})
    limit = _RETRIES_AFTER_FULL_DISK if is_disk_full else _RETRIES
    return _streak_of(task).excused < limit and _fits_elsewhere(view, service, task)


def is_stuck(view: View, task: Task) -> bool:
    """Return whether a live task waits for its node's hung disk or engine, and should start on another node.

    The node may yet complete a start that it has begun, so such a task stays unless it may run twice.
    """
    if task.status.state >= TaskState.RUNNING or hang_of(view.node(task.node_id)) is None:
        return False
    service = view.service(task.service_id)
    if service is None or is_irreplaceable(view, task) or has_local_data(view, task):
        return False
    if task.status.state is TaskState.STARTING and not may_run_twice(view, service, task):
        return False
    return _fits_elsewhere(view, service, task)


def backoff_end(view: View, service: Service, task: Task, now: int) -> int:
    """Return the time (ns) before which a failed task is not replaced; 0 if it has no backoff.

    The backoff of rejected tasks begins when each eligible node has had its try.
    """
    if not was_rejected_by_node(task) and not _ran_out_of_memory_again(task):  # a crash has only the restart delay
        return 0
    if task.is_excused or task.spec_version != service_for(service, task).spec_version:  # another node or spec may work
        return 0
    policy = task.spec.restart or RestartPolicy()
    if policy.max_attempts or policy.condition is RestartCondition.NONE:
        return 0  # the policy ends the tries
    if task.status.evicted_memory:
        ended_at = now if task.meta.version == PENDING else task.meta.updated_at
        wait = _FIRST_MEMORY_BACKOFF << min(_streak_of(task).count - 1, _MAX_DOUBLINGS)
        return ended_at + min(wait, _LONGEST_MEMORY_BACKOFF)
    repeats = _streak_of(task).rejections - _eligible_nodes(view, service, task)
    if repeats < 0:  # a node has not had its try yet
        return 0
    return task.meta.created_at + min(_FIRST_BACKOFF << min(repeats, _MAX_DOUBLINGS), _LONGEST_BACKOFF)


def _ran_out_of_memory_again(task: Task) -> bool:
    """Return whether nodes have ended both the task and, shortly before, its predecessor for lack of memory."""
    has_repeated = bool(task.status.evicted_memory and _streak_of(task).last.evicted_memory)
    return has_repeated and run_time(task.status) < END_OF_STREAK


def _streak_of(task: Task) -> FailureStreak:
    return task.failures or FailureStreak()


def _belongs_to_safe_release(view: View, service: Service, task: Task) -> bool:
    """Return whether an active release of the policy `safe`, or its revert, has set the task's spec."""
    if service.release is None or service.cron is not None or task.spec != service.spec.task:
        return False
    release = active_release(view, service.spec.labels.get(STACK, ""))
    return release is not None and release.id == service.release.id and release.watch is not None


def _may_run_again(service: Service, task: Task) -> bool:
    """Return whether the task is a server that its policy restarts. Each run of a migration counts."""
    if service.release is not None and service.release.is_one_shot:
        return False
    policy = task.spec.restart or RestartPolicy()
    if policy.condition is RestartCondition.NONE:
        return False
    return not policy.max_attempts or _streak_of(task).count < policy.max_attempts


def _is_tied_to_node(view: View, task: Task) -> bool:
    has_data = bool(task.volumes) or is_only_place(view, task) or bool(node_with_cache(view, task))
    return not task.slot or task.main is not None or has_data


def _fits_elsewhere(view: View, service: Service, task: Task) -> bool:
    if _is_tied_to_node(view, task):
        return False
    others = (node for node in view.nodes() if node.id != task.node_id and may_have(view, node, service))
    return any(not hang_of(node) and not objections_on(view, task, node) for node in others)


def _eligible_nodes(view: View, service: Service, task: Task) -> int:
    if _is_tied_to_node(view, task):
        return 1
    eligible = (node for node in view.nodes() if may_have(view, node, service))
    return max(1, len(list(islice(eligible, _MAX_NODES_BEFORE_BACKOFF))))
