"""Deletes ended tasks of removed services and slots, and ended tasks beyond the history limit."""

from collections.abc import Sequence
from dataclasses import replace

from core.model import Cluster, Node, Service, Task, TaskState
from core.settings.stops import StopReason
from manager.orchestrator.restart import policy_of
from manager.orchestrator.update_status import is_unfinished
from manager.rules.releases import failed_task_id
from manager.rules.tasks import in_order, is_dead, is_wanted
from manager.state.store import Event, EventKind, Transaction, slot_of
from manager.state.worklist import Worklist
from manager.stops.gate import stop

MAX_WRITES = 200
"""The maximum number of writes in one step."""


class Reaper:
    """Deletes an assigned task only after the agent has reported the task's end, or after the node was removed.

    Until then, the task's container may still exist.
    """

    def __init__(self) -> None:
        self._tasks: Worklist[str] = Worklist()

    def start(self, tx: Transaction, now: int) -> int | None:
        services, nodes = {service.id for service in tx.services()}, {node.id for node in tx.nodes()}
        for task in tx.tasks():
            has_node = task.node_id in nodes or task.status.state < TaskState.ASSIGNED
            if not (is_wanted(task) and has_node and task.service_id in services):
                self._tasks.add(task.id)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(event, tx)
        begin = tx.mark
        while self._tasks:
            if tx.mark - begin >= MAX_WRITES:
                return now
            self._process(tx, self._tasks.pop(), now)
        return None

    def _observe(self, event: Event, tx: Transaction) -> None:
        item = event.object
        deleted = event.kind is EventKind.DELETE
        if isinstance(item, Task):
            began = isinstance(event.old, Task) and event.old.desired_state is TaskState.READY is not item.desired_state
            adds_to_history = (began or event.kind is EventKind.CREATE) and len(_slot(tx, item)) > 1
            if not deleted and (adds_to_history or not is_wanted(item) or tx.service(item.service_id) is None):
                self._tasks.add(item.id)
        elif isinstance(item, Service):
            if deleted:
                self._tasks.extend(task.id for task in tx.tasks_of_service(item.id))
            elif isinstance(event.old, Service) and is_unfinished(event.old) and not is_unfinished(item):
                self._tasks.extend(task.id for task in tx.tasks_of_service(item.id) if not is_wanted(task))
        elif isinstance(item, Node) and deleted:
            self._tasks.extend(task.id for task in tx.tasks_of_node(item.id))
        elif isinstance(item, Cluster) and isinstance(event.old, Cluster) and event.old.spec != item.spec:
            self._tasks.extend(task.id for task in tx.tasks() if not is_wanted(task))

    def _process(self, tx: Transaction, task_id: str, now: int) -> None:
        task = tx.task(task_id)
        if task is None:
            return
        if not is_dead(task) and _node_was_removed(tx, task):
            status = replace(
                task.status, timestamp=now, state=TaskState.ORPHANED, message="its node was removed", code=""
            )
            task = replace(task, status=status)
            tx.update(task)
        if tx.service(task.service_id) is None:
            stop(tx, task, StopReason.SERVICE_REMOVED, removes=True)
        task = tx.task(task_id)
        assert task is not None
        if task.desired_state is TaskState.REMOVE:
            if is_dead(task) or task.status.state < TaskState.ASSIGNED:
                tx.delete(Task, task.id)
        else:
            self._trim(tx, task)

    def _trim(self, tx: Transaction, task: Task) -> None:
        """Delete the slot's oldest ended tasks beyond the history limit.

        Keep the newest ended task until its replacement starts, because the restart delay is computed from both
        tasks. Always keep it during an update, because it can show that the slot is already updated. Also keep the
        task that has made a release fail, for its log. The first task of a crash loop is deleted last but one, because
        its log may be the only one with the cause.
        """
        cluster, service = tx.cluster, tx.service(task.service_id)
        if cluster is None or service is None or cluster.spec.task_history_limit < 0:
            return
        # To count restarts, the slot's first task and one task for each restart must be kept.
        attempts = policy_of(service).max_attempts
        limit = attempts + 1 if attempts else max(1, cluster.spec.task_history_limit)
        tasks = in_order(_slot(tx, task))
        if service.cron is not None:  # the limit applies to each run; `JobOrchestrator` removes whole runs
            tasks = [other for other in tasks if other.job_iteration == task.job_iteration]
        ended = [other for other in tasks if is_dead(other) and not is_wanted(other)]
        held = any(is_wanted(other) and other.desired_state is TaskState.READY for other in tasks)
        needed = held or is_dead(tasks[-1]) or is_unfinished(service)
        others = len(tasks) - len(ended)
        # Tasks that have not ended also count towards the limit. With `max_attempts`, at most one of them counts:
        # more of them would displace ended tasks that show the number of restarts.
        kept = max(limit - (min(others, 1) if attempts else others), needed)
        if len(ended) > kept and (streak := tasks[-1].failures) is not None:
            ended[:-1] = sorted(ended[:-1], key=lambda other: other.id == streak.first_id)
        for other in ended[: max(0, len(ended) - kept)]:
            if other.id != failed_task_id(tx, service):
                tx.delete(Task, other.id)


def _slot(tx: Transaction, task: Task) -> Sequence[Task]:
    return tx.tasks_of_slot(task.service_id, slot_of(task))


def _node_was_removed(tx: Transaction, task: Task) -> bool:
    return task.status.state >= TaskState.ASSIGNED and tx.node(task.node_id) is None
