"""One-off jobs, which `stack run` creates: one task that runs a command for a connected client.

The task starts only after the client has attached. The job has none of its stack's labels, so it is no service of the
stack.
"""

from collections.abc import Mapping

lazy from core.model import Task

ONE_OFF = "pyswarm.one-off"
"""The label of such a job. Its value is the name of the service whose spec the job has."""
OF_STACK = "pyswarm.one-off-stack"
"""The label with the name of that service's stack."""
TERMINAL = "pyswarm.one-off-terminal"
"""The label with the first size of the job's terminal: `HEIGHTxWIDTH`."""
INPUT_WINDOW = 64
"""The number of frames of input that a client sends before the manager must have passed one on."""
LEASE_SECONDS = 60
"""The leader removes a job that has not been updated for this time."""


def is_one_off(task: Task) -> bool:
    return task.job_iteration is not None and ONE_OFF in task.spec.service_labels


def first_size(labels: Mapping[str, str]) -> list[int]:
    """Return the height and width of a job's terminal; empty if the labels have none."""
    parts = labels.get(TERMINAL, "").split("x")
    is_valid = len(parts) == 2 and all(part.isdecimal() and len(part) <= 4 for part in parts)
    return list(map(int, parts)) if is_valid else []
