"""One container of the native executor: its state, and what can be done to it while it runs."""

import asyncio
import json
from collections.abc import Callable
from typing import Any

from core.linux.cgroups import Cgroup
from core.model import Mount, Task
from worker.executor.containers import Container
from worker.executor.health_checks import effective_check
from worker.executor.native.folder import TaskFolder
from worker.executor.native.health import Health
from worker.executor.native.records import Record, State, Status
from worker.executor.native.runtime import Runtime
from worker.task_errors import TaskError

Listener = Callable[["NativeContainer", str], None]
"""Gets the action of a Docker event, such as `start`, `die` or `health_status: healthy`."""


class NativeContainer(Container):
    def __init__(self, record: Record, folder: TaskFolder, runtime: Runtime, listener: Listener) -> None:
        super().__init__(record.id)
        self.record = record
        self.folder = folder
        self.runtime = runtime
        self.cgroup = Cgroup(record.cgroup)
        self.state = State()
        self.check = effective_check(record.task.spec, record.image_config)
        self.health = Health()
        """It has a meaning only with a `check`."""
        self.pause_count = 0
        self.changing = asyncio.Lock()
        """Keeps a removal, for example for a volume's sake, from overlapping with the start."""
        self.before_release: list[Callable[[], None]] = []
        """They are called when the monitor runs, but the task's program does not run yet."""
        self._listener = listener

    @property
    def task(self) -> Task:
        return self.record.task

    @property
    def name(self) -> str:
        return self.task.name

    @property
    def mounts(self) -> tuple[Mount, ...]:
        """The mounts of the task's spec, and those that a sidecar shares with its main container."""
        return (*self.task.spec.container.mounts, *self.record.inherited)

    @property
    def is_running(self) -> bool:
        """Also true for a paused container."""
        return self.state.status is Status.RUNNING

    @property
    def is_paused(self) -> bool:
        return self.is_running and self.cgroup.is_frozen()

    @property
    def stop_signal(self) -> str:
        return self.task.spec.container.stop_signal or self.record.image_config.get("StopSignal") or "SIGTERM"

    def config(self) -> dict[str, Any]:
        """Read the OCI configuration. Return an empty one before the start, and after the removal."""
        try:
            return dict(json.loads(self.folder.config.read_bytes()))
        except FileNotFoundError, ValueError:
            return {}

    def emit(self, action: str) -> None:
        self._listener(self, action)

    def signal(self, number: int) -> None:
        """Send a signal to the first process, if the container runs."""
        if self.state.process is not None:
            self.state.process.signal(number)

    async def pause(self) -> None:
        """Freeze all processes. Raises TaskError."""
        self.pause_count += 1
        try:
            await asyncio.to_thread(self.cgroup.freeze)
        except OSError as error:
            raise TaskError(f"cannot pause {self.name}: {error if self.is_running else 'it does not run'}") from error
        self.emit("pause")

    def unpause(self) -> None:
        if self.is_paused:
            self.cgroup.thaw()
            self.emit("unpause")
