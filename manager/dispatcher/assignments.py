"""Creates the messages that assign tasks, secrets and configs to a node."""

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache

from core.codec import encode, pack_tasks
from core.model import Secret, SecretOrConfig, SecretOrConfigKey, Task, TaskState
from core.model.secrets_and_configs import key_of, references_of, with_labels
from manager.rules.clients import drain_timeout_of
from manager.rules.logins import with_current_login
from manager.rules.teams import confined
from manager.state.store import View
from proto import dispatcher_pb2 as pb

PART = 4 << 20
"""The maximum number of bytes of secrets and configs in one message."""


class NodeSecretsAndConfigs:
    """The secrets and configs that a node has. Each is sent once, and removed when no unfinished task uses it."""

    def __init__(self) -> None:
        self._uses: dict[str, tuple[SecretOrConfigKey, ...]] = {}
        """Maps ids of unfinished tasks to their secrets and configs."""
        self._held: set[SecretOrConfigKey] = set()
        self._changed = False

    def note(self, task: Task) -> None:
        """Record the task's secrets and configs. A task that has ended uses none."""
        if task.status.state > TaskState.RUNNING:
            self.forget(task.id)
        elif task.id not in self._uses and (references := references_of(task.spec.container)):
            self._uses[task.id] = tuple(key_of(reference) for reference in references)
            self._changed = True

    def forget(self, task_id: str) -> None:
        if self._uses.pop(task_id, None) is not None:
            self._changed = True

    def take(self, view: View) -> tuple[list[SecretOrConfig], list[SecretOrConfigKey]]:
        """Return the changes since the last call: what the node must add, and what it must remove."""
        if not self._changed:
            return [], []
        self._changed = False
        needed = {key for keys in self._uses.values() for key in keys}
        added = sorted(needed - self._held, key=_order)
        removed = sorted(self._held - needed, key=_order)
        self._held = needed
        return [item for key in added if (item := view.secret_or_config(key)) is not None], removed


def with_secrets_and_configs(
    message: pb.Assignments, added: Iterable[SecretOrConfig], removed: Iterable[SecretOrConfigKey]
) -> Iterator[pb.Assignments]:
    """Yield `message` with the secrets and configs.

    If they are too large for one message, first yield messages with some of them.
    """
    for kind, item_id in removed:
        (message.removed_secrets if kind is Secret else message.removed_configs).append(item_id)
    part, size = _part_of(message), 0
    for item in added:
        if size and size + len(item.spec.data) > PART:
            yield part
            part, size = _part_of(message), 0
        field = part.secrets if isinstance(item, Secret) else part.configs
        field.append(encode(with_labels(item, {})))
        size += len(item.spec.data)
    message.secrets.extend(part.secrets)
    message.configs.extend(part.configs)
    yield message


def _part_of(message: pb.Assignments) -> pb.Assignments:
    return pb.Assignments(kind=message.kind, applies_to=message.applies_to, results_in=message.results_in, more=True)


def _order(key: SecretOrConfigKey) -> tuple[str, str]:
    return key[0].__name__, key[1]


_Sent = tuple[TaskState, int, bool, bool, bool]
"""The last values sent for a task: (desired state, spec version, is unproved, is released, is connected)."""


@lru_cache(maxsize=1024)
def _shared(sent: _Sent) -> _Sent:
    """Return one object for equal values. This saves memory in clusters with 100,000 tasks."""
    return sent


class NodeAssignments:
    """Creates the messages for one session of the node's agent. The first call of `next` returns all tasks."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self.has_tasks = False
        """Whether the agent probably has its tasks already. If so, running tasks are only listed."""
        self._sent: dict[str, _Sent] = {}
        self._touched: set[str] = set()
        self._secrets_and_configs = NodeSecretsAndConfigs()
        self._sequence = 0

    def touch(self, task_id: str) -> None:
        """Let `next` check whether the task has changed."""
        self._touched.add(task_id)

    def next(
        self,
        view: View,
        is_released: Callable[[Task], bool],
        is_connected: Callable[[Task], bool],
        is_draining: Callable[[Task], bool] = lambda task: False,
    ) -> list[pb.Assignments]:
        """Return the changes since the last call.

        A released task may stop, because other nodes no longer send it new connections. A connected task may start,
        because all nodes of its networks have received its addresses. Routers may still wait for the responses of a
        draining task.
        """
        first = self._sequence == 0
        candidates: Iterable[str] = self._touched
        if first:
            candidates = [task.id for task in view.tasks_of_node(self._node_id)]
        changed, removed, released, connected, running = [], [], [], [], []
        for task_id in candidates:
            task = view.task(task_id)
            if task is None or task.node_id != self._node_id:
                if self._sent.pop(task_id, None) is not None:
                    removed.append(task_id)
                    self._secrets_and_configs.forget(task_id)
                continue
            before = self._sent.get(task_id)
            if before is None and task.status.state < TaskState.ASSIGNED:
                continue
            now = (task.desired_state, task.spec_version, task.is_unproved, is_released(task), is_connected(task))
            self._sent[task_id] = _shared(now)
            self._secrets_and_configs.note(task)
            if first and self.has_tasks and _is_settled(task):
                running.append(pb.RunningTask(id=task_id, spec_version=now[1], status_timestamp=task.status.timestamp))
            elif before is None or before[:3] != now[:3]:
                changed.append(task)
            if now[3] and (before is None or not before[3]):
                released.append(task_id)
            if now[4] and (before is None or not before[4]):
                connected.append(task_id)
        self._touched.clear()
        needed, not_needed = self._secrets_and_configs.take(view)
        if not (first or changed or removed or released or connected or needed or not_needed):
            return []
        self._sequence += 1
        stopping = [task for task in changed if task.desired_state >= TaskState.SHUTDOWN]
        message = pb.Assignments(
            kind=pb.Assignments.COMPLETE if first else pb.Assignments.INCREMENTAL,
            applies_to=self._sequence - 1,
            results_in=self._sequence,
            tasks=pack_tasks(confined(view, with_current_login(view, task)) for task in changed),
            removed=removed,
            released=released,
            connected=connected,
            running=running,
            draining=[task.id for task in stopping if is_draining(task)],
            drain_timeouts=_drain_timeouts(view, stopping),
        )
        return list(with_secrets_and_configs(message, needed, not_needed))


def _is_settled(task: Task) -> bool:
    return task.status.state is task.desired_state is TaskState.RUNNING and not task.is_unproved


def _drain_timeouts(view: View, stopping: Iterable[Task]) -> dict[str, int]:
    timeouts = {task.id: drain_timeout_of(view, task) for task in stopping if task.status.state is TaskState.RUNNING}
    return {task_id: timeout for task_id, timeout in timeouts.items() if timeout}
