"""The interfaces that run tasks: an Executor creates a Controller for each task.

`container_executor` implements them on a `Backend`. Every call of a Controller may be cancelled and repeated. A
repeated call does nothing if the task is already prepared, started or removed. Each call may raise TemporaryError
(retry the call) or TaskError (the task has failed).
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Collection
from typing import Protocol

from core.model import LogBlock, LogOptions, NodeDescription, Readiness, Task
from worker.executor.machine import Observed


class Controller(Protocol):
    """Runs one task."""

    on_readiness: Callable[[Readiness], None]
    """`start` calls this with the reason why the task is not ready, and `wait` when the task has opened its port."""
    on_health: Callable[[str], None]
    """If the service has a quorum, `start` and `wait` raise no UnhealthyError. They call this with the error, and with
    an empty text when the task is healthy."""
    on_write: Callable[[bool], None]
    """`start` calls this if the task has written to a volume for one writer, with `TaskStatus.is_converting`."""

    @property
    def observed(self) -> Observed:
        """The last known address, ports and exit code of the container."""
        ...

    async def prepare(self) -> None:
        """Pull the image and create the container."""
        ...

    async def start(self) -> None:
        """Start the container and wait until it runs and is healthy. Without a health check, wait until it is ready.

        Raises UnhealthyError if the health check fails, and ExitError if the container ends with an exit code other
        than 0.
        """
        ...

    async def started(self) -> None:
        """Wait until a call of `start` has found the container started. It need not be healthy."""
        ...

    def set_stop_reason(self, reason: str) -> None:
        """Record why the managers stop the task. This decides how long its unnamed volumes are kept."""
        ...

    def mark_proved(self) -> None:
        """Give an unproved task's processes their ordinary OOM score."""
        ...

    def share(self, parts: Collection[str]) -> None:
        """Set what live sidecars share with this task, as in `MainTask.shares`.

        `prepare` needs to know about `ipc`. With `volumes`, `shutdown` keeps the files that the container has mounted.
        """
        ...

    async def wait(self) -> None:
        """Wait until the container has ended with exit code 0.

        Raises ExitError for another exit code, UnhealthyError if the health check fails, and TaskError if the
        container was removed.
        """
        ...

    async def until_idle(self) -> None:
        """Wait until the container has no open requests on its TCP ports, or has ended."""
        ...

    async def shutdown(self) -> None:
        """Stop the container if it exists. Send its stop signal first, and kill it after its grace period."""
        ...

    async def remove(self) -> None:
        """Remove the container if it exists, even if it is running."""
        ...

    def logs(self, options: LogOptions) -> AsyncGenerator[LogBlock]:
        """Yield the container's output in batches. With `options.follow`, wait for the container to start first."""
        ...


class Executor(Protocol):
    async def run(self) -> None:
        """Follow the containers' states until cancelled. Reconnect if the connection to an engine is lost."""
        ...

    def resume(self, task_ids: Collection[str]) -> None:
        """Remove the files of secrets and configs, except the files of the tasks `task_ids`. Keep all containers.

        `task_ids` are the tasks that the daemon continues after its restart.

        Must be called once, before all other methods.
        """
        ...

    async def close(self) -> None:
        """Stop the executor's threads. The controllers must not be used any more."""
        ...

    async def describe(self) -> NodeDescription:
        """Return the node's current description. Its `engine_error` is set if the engine does not answer."""
        ...

    def on_change(self, callback: Callable[[], None]) -> None:
        """Call `callback` whenever the connection to the engine is lost or restored."""
        ...

    def controller(self, task: Task) -> Controller: ...

    async def adopted(self) -> Collection[str]:
        """Return the ids of this node's tasks that have a container. Raises TemporaryError."""
        ...


class VolumeGuard(Protocol):
    """Keeps tasks with claims from the wrong data, and from volumes in use. Raises TaskError and TemporaryError."""

    async def before_create(self, task: Task) -> None:
        """Wait until the task's volumes are in place. Otherwise, the engine would create empty ones."""
        ...

    async def before_start(self, task: Task) -> Callable[[], None]:
        """Wait until the task's container may start. Call the result when the engine has answered the start request."""
        ...


class ProjectMounts(Protocol):
    """Provides the mounts with a `project_path`. Raises TaskError and TemporaryError.

    `root` are the user id and group id that root in a container has on the host.
    """

    async def before_create(self, task: Task, root: tuple[int, int], mounts_subpaths: bool) -> Task:
        """Return the task with the mounts that its container gets. `mounts_subpaths` is whether the engine can."""
        ...

    async def before_start(self, task: Task, root: tuple[int, int], find_user: Callable[[], Awaitable[int]]) -> None:
        """Fill or update the task's volumes. `find_user` returns the id of the container's user, which can be slow."""
        ...

    async def after_end(self, task: Task, root: tuple[int, int]) -> None:
        """Undo the edits that the task has brought, if only tasks with other files still run. Raises nothing."""
        ...

    async def release(self, task: Task) -> None:
        """Remove the files that only this task has used. Call this after the container has ended."""
        ...

    def sweep(self, keep: Collection[str]) -> None:
        """Start to remove the files of all tasks except `keep`."""
        ...

    def close(self) -> None: ...


class NoVolumeGuard:
    async def before_create(self, task: Task) -> None:
        """Return at once."""

    async def before_start(self, task: Task) -> Callable[[], None]:
        return lambda: None
