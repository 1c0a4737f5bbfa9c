"""What a controller needs from a backend's containers.

Each call may raise TemporaryError (retry the call) or TaskError (the task has failed).
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from core.model import LogBlock, LogOptions, Mount, PortConfig, StatusCode, Task
from worker.network import Attachment
from worker.task_errors import TaskError

OUT_OF_MEMORY = "it used more memory than its limit (OOM)"
PROBABLY_OUT_OF_MEMORY = f"it was killed, probably because {OUT_OF_MEMORY}"
TIMED_OUT = "Health check exceeded timeout"
"""The beginning of the output that a backend records for a check that it has stopped."""


class Removed(TaskError):
    """Another program has removed the container, or something that it needs, as `docker system prune` does."""


class ContainerGone(Removed):
    def __init__(self) -> None:
        super().__init__("the container was removed, but not by pyswarm", StatusCode.REMOVED)


class NoImage(TaskError):
    """The image is not on this node, or only for another platform."""


class StartError(TaskError):
    """The container's process could not be started. `exit_code` is None if the container does not exist any more."""

    def __init__(self, reason: str, exit_code: int | None) -> None:
        super().__init__(f"starting container failed: {reason}")
        self.exit_code = exit_code


def _future() -> asyncio.Future[Any]:
    return asyncio.get_running_loop().create_future()


@dataclass(slots=True)
class Container:
    """The state of a task's container. The backend keeps it up to date; the controller sets only `stopped`."""

    id: str
    """64 hexadecimal digits. The path of the container's cgroup contains them."""
    started: bool = False
    stopped: bool = False
    """Whether pyswarm has shut down the task, possibly before the container was started."""
    ended: asyncio.Future[int | None] = field(default_factory=_future)
    """Result: the exit code, or None if the container was removed before its exit code was read."""
    ended_with_host: bool = False
    """Whether the container ended because its host lost power or was restarted."""
    was_signalled: bool = False
    """Whether the backend has sent it a signal, as for a stop, `docker kill` or before the engine's own stop."""
    healthy: asyncio.Future[None] = field(default_factory=_future)
    """Done once a health check has succeeded, or once a container without a health check runs."""
    unhealthy: asyncio.Future[None] = field(default_factory=_future)
    """Done once enough health checks have failed. The container is then stopped, even if it becomes healthy again,
    unless its service has a quorum, or it is converting its data."""
    is_healthy: bool = False
    """The latest result."""
    health_recorded: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def may_run(self) -> bool:
        """Whether the container may run.

        It must not run after its task has ended, because another task may have replaced that task.
        """
        return not self.stopped and not self.ended.done()

    def end(self, code: int | None) -> None:
        """Set the exit code, unless it is already set."""
        if not self.ended.done():
            self.ended.set_result(code)

    def forget_failed_checks(self) -> None:
        """Let only later checks make the container unhealthy."""
        self.unhealthy = _future()

    def record_health(self, is_healthy: bool) -> None:
        """Keep the result, and complete the future `healthy` or `unhealthy`, unless it is done."""
        self.is_healthy = is_healthy
        self.health_recorded.set()
        future = self.healthy if is_healthy else self.unhealthy
        if not future.done():
            future.set_result(None)


class MainContainer(NamedTuple):
    """The container of a sidecar's main task."""

    container: Container
    files: Path
    """The host's folder with its secrets and configs, or with a router's keys."""


class NewContainer(NamedTuple):
    task: Task
    """Its templates are expanded. Its mounts of projects and sockets, and a router's spec, have their final form."""
    image: str
    """The image's name in the backend's `LocalImages`."""
    attachments: Sequence[Attachment] = ()
    files: Sequence[Mount] = ()
    """Read-only bind mounts of the task's secrets and configs."""
    main: MainContainer | None = None
    """Set for a sidecar. `task.main` says what it shares."""


class Running(NamedTuple):
    pid: int
    """The main process on the host; 0 if it has already ended."""
    address: str = ""
    """One of the container's IPv4 addresses that the host can reach; empty in the host's network."""
    ports: tuple[PortConfig, ...] = ()
    """The task's host-mode ports, with the numbers that they have on the host."""
    has_health_check: bool = False
    """Whether the spec or the image has one."""
    image_volumes: Collection[str] = ()
    """The paths of the image's `VOLUME` instructions."""
    stop_signal: str = ""
    entrypoint: Sequence[str] = ()
    """Both are from the spec or the image, and empty if neither has one."""


class UnnamedFolders(NamedTuple):
    """The data folders of a container's own unnamed volumes on the node's disk. They may not exist before its start."""

    by_target: Mapping[str, Path]
    image_id: str = ""
    created_at: int = 0
    """When (ns) the container was created."""
    filled_at: int = 0
    """A time (ns) after the copy of the image's files, and before the program's start; 0 until that copy."""


class OtherWriters(Protocol):
    """Keeps one task from starting while a container of another orchestrator writes to the same data."""

    async def check(self, task: Task) -> None:
        """Raise BlockedError if there is such a container. The task's templates are expanded."""
        ...

    async def wait(self) -> None:
        """Wait until the container that the last check has found has stopped."""
        ...


class Containers(Protocol):
    """The containers of this node's tasks, at most one for each task. They outlive the daemon.

    The controller never cancels `create` and `start`, and never overlaps them with another change of the same task.
    """

    on_change: Callable[[], None]
    """The backend calls this when `known` begins or ceases to work, so that the node is described again."""

    async def follow(self) -> None:
        """Find the existing containers, and keep each `Container` up to date until cancelled."""
        ...

    async def find(self, task_id: str) -> Container | None:
        """Return the task's container, always as the same object. Wait until `follow` has found the existing ones."""
        ...

    def known(self) -> Collection[str]:
        """Return the ids of the tasks that have a container. Raises TemporaryError while `find` would wait."""
        ...

    async def root(self) -> tuple[int, int]:
        """Return the user id and group id that root in a container has on the host."""
        ...

    async def mounts_subpaths(self) -> bool:
        """Return whether `create` accepts a volume with a subpath."""
        ...

    def other_writers(self) -> OtherWriters | None:
        """Return a new guard for one task, or None if only pyswarm runs containers on this backend."""
        ...

    async def create(self, new: NewContainer) -> None:
        """Create the container and its missing volumes, unless it exists.

        Raises NoImage without pulling, Removed, and TaskError for an option that would have no effect.
        """
        ...

    async def start(self, container: Container, task: Task, attachments: Sequence[Attachment]) -> Running:
        """Start the container unless it is `started`, and set `started`. Do not wait for a health check.

        The templates of `task` are not expanded. After a restart of the daemon, `attachments` are empty for a container
        that has been started. Raises StartError and Removed.
        """
        ...

    async def stop(self, container: Container) -> None:
        """Send the stop signal, and kill the container after its grace period. Return when `ended` is done."""
        ...

    async def remove(self, task_id: str) -> None:
        """Remove the container with its unnamed volumes, even if it runs. Complete `ended`, with None if necessary.

        Volumes that sidecars share are gone once all containers of the group are removed, in any order.
        """
        ...

    async def user(self, container: Container) -> str:
        """Return the container's user as the spec or the image names it; empty for the default."""
        ...

    async def mount_sources(self, container: Container) -> Sequence[str]:
        """Return the host's paths that the container mounts; none if it was removed."""
        ...

    async def unnamed_folders(self, container: Container) -> UnnamedFolders: ...

    async def image_id(self, container: Container) -> str: ...

    async def pack_image_folder(self, container: Container, path: str, write: Callable[[bytes], None]) -> None:
        """Pass a tar archive of the content that the container's image has in `path` to `write`, in any thread.

        Pass nothing if the image has no such folder. Mounts and the container's changes are left out.
        """
        ...

    async def why_ended(self, container: Container) -> str:
        """Return the reason for an exit code other than 0, such as `OUT_OF_MEMORY`; empty if it is unknown."""
        ...

    async def why_unhealthy(self, container: Container) -> str:
        """Return the task's error, from `unhealthy_error`."""
        ...

    def logs(self, container: Container, task: Task, options: LogOptions) -> AsyncGenerator[LogBlock]:
        """Yield the container's output in batches. With `options.follow`, continue until the container has ended."""
        ...

    async def log_folders(self) -> Mapping[str, Path]:
        """Return the folder with each container's log, by the id of its task."""
        ...


def unhealthy_error(exit_code: int, output: str) -> str:
    """Return a task's error for the result of its last health check. A check without a result has a negative code.

    The check's output is left out, because it can contain secrets, and the managers store this message.
    """
    if exit_code < 0:
        result = "timed out" if output.startswith(TIMED_OUT) else "could not be started"
        return f"unhealthy container: its health check {result}"
    return f"unhealthy container: its health check ended with exit code {exit_code}"
