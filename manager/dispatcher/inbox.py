"""An agent's status reports that are not stored yet."""

from collections.abc import Mapping

from core.model import TaskStatus

MAX_STATUSES = 200
"""The maximum number of statuses of one session that are written at the same time."""


class StatusInbox:
    """Collects an agent's status reports until they are written to the store.

    Only the newest status of a task is kept.
    """

    def __init__(self) -> None:
        self._pending: dict[str, TaskStatus] = {}
        self._received = 0
        """The number of the last report."""
        self._taken = 0
        """The number of the last report whose statuses `take` has returned completely."""
        self._acked = 0
        self.writing = False
        """Whether statuses returned by `take` are still being written."""

    def add(self, sequence: int, statuses: Mapping[str, TaskStatus]) -> None:
        """Add the agent's report number `sequence`."""
        self._pending |= statuses
        self._received = sequence
        # An agent may use a number again, and expects another acknowledgement.
        self._taken, self._acked = min(self._taken, sequence - 1), min(self._acked, sequence - 1)

    def take(self) -> dict[str, TaskStatus]:
        """Return the statuses to write next; empty while others are being written."""
        if self.writing:
            return {}
        taken = {task_id: self._pending.pop(task_id) for task_id in list(self._pending)[:MAX_STATUSES]}
        self.writing = bool(taken)
        if not self._pending:
            self._taken = self._received
        return taken

    def written(self) -> None:
        """Record that the statuses from `take` are committed."""
        self.writing = False

    def failed(self) -> None:
        """Drop all pending statuses after a failed write. The agent gets no acknowledgement, and sends them again."""
        self.writing = False
        self._pending.clear()
        self._taken = self._acked = self._received

    def next_ack(self) -> int | None:
        """Return the number of the newest committed report if it is not acknowledged yet, otherwise None.

        A report is acknowledged even if a newer one waits. Otherwise, the agent would repeat it.
        """
        if self.writing or self._taken <= self._acked:
            return None
        self._acked = self._taken
        return self._acked
