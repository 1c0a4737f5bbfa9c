"""Keeps the newest status of each task until the leader has acknowledged it."""

from collections.abc import Callable, Mapping

from core import codec
from core.model import TaskStatus
from proto import dispatcher_pb2 as pb


class Reporter:
    """Creates reports of the tasks' statuses. New statuses wait until the previous report is acknowledged.

    `on_pending` is called on the event loop whenever `take` may return a report.
    """

    def __init__(self) -> None:
        self.on_pending: Callable[[], None] = do_nothing
        self._pending: dict[str, TaskStatus] = {}
        self._sent: dict[str, TaskStatus] = {}
        self._first: dict[str, tuple[TaskStatus, int]] = {}
        """For each task: the last reported status, and the number of the first report that contained it."""
        self._sequence = 0

    @property
    def awaits_ack(self) -> bool:
        return bool(self._sent)

    def report(self, task_id: str, status: TaskStatus) -> None:
        self._pending[task_id] = status
        self.on_pending()

    def forget(self, task_id: str) -> None:
        """Drop the statuses of a task that the leader has removed."""
        self._pending.pop(task_id, None)
        self._sent.pop(task_id, None)
        self._first.pop(task_id, None)

    def take(self) -> pb.StatusReport | None:
        """Return the next report, or None if no status waits or the previous report is not acknowledged."""
        if self._sent or not self._pending:
            return None
        self._sent, self._pending = self._pending, {}
        self._sequence += 1
        for task_id, status in self._sent.items():
            if task_id not in self._first or self._first[task_id][0] is not status:
                self._first[task_id] = status, self._sequence
        updates = [pb.TaskStatusUpdate(task_id=key, status=codec.encode(status)) for key, status in self._sent.items()]
        return pb.StatusReport(sequence=self._sequence, updates=updates)

    def acked(self, sequence: int) -> None:
        """Record that the leader has stored the reports up to `sequence`.

        The acknowledgement may arrive after `retry`. The stored statuses are then not sent again.
        """
        stored = [task_id for task_id, (_, first) in self._first.items() if first <= sequence]
        for task_id in stored:
            status, _ = self._first.pop(task_id)
            for waiting in (self._sent, self._pending):
                if waiting.get(task_id) is status:
                    del waiting[task_id]
        self.on_pending()

    def retry(self) -> None:
        """Put the unacknowledged statuses into the next report. For each task, report only the newest status."""
        self._pending = self._sent | self._pending
        self._sent = {}
        self.on_pending()

    def restart(self, statuses: Mapping[str, TaskStatus]) -> None:
        """Report only `statuses`. Call this at the start of a session, with the statuses that the leader lacks."""
        self._pending = dict(statuses)
        self._sent = {}
        self._first.clear()
        self.on_pending()


def do_nothing() -> None:
    """Do nothing. This is `Reporter.on_pending` while the node has no session."""
