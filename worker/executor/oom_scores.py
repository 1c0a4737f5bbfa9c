"""Lets the kernel kill an unproved task first.

The score is set on the processes. A container's own setting cannot change, and would stay for each later `exec`.
"""

from core.linux.cgroups import cgroup_of
from core.linux.priority import HIGHEST_OOM_SCORE, replace_oom_scores
from core.model import ContainerStatus, Task
from core.settings.service import settings_of

_PASSES = 3
"""A process that is forked during a pass may inherit the former score."""


def set_oom_scores(task: Task, container: ContainerStatus | None) -> None:
    """Raise or restore the scores of the container's processes, unless the spec or a process has chosen one."""
    may_be_raised = task.is_safe or settings_of(task.spec).has_safe_defaults
    if container is None or not may_be_raised or task.spec.container.oom_score_adj:
        return
    cgroup = cgroup_of(container.pid, container.container_id)
    if cgroup is None:
        return
    former, score = (0, HIGHEST_OOM_SCORE) if task.is_unproved else (HIGHEST_OOM_SCORE, 0)
    for _ in range(_PASSES):
        replace_oom_scores(cgroup.pids(), score, only=former)
