"""Lets a test state a task's end by its error alone."""

from core.model import Task, TaskStatus
from manager.state_migrations.codes import with_codes


def with_code(status: TaskStatus) -> TaskStatus:
    """Return the status with the code that an agent reports together with its error."""
    return with_codes(Task(status=status)).status
