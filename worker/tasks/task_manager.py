"""Runs one task: takes the steps of its state machine and reports the status after each."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace

from core.clock import SECOND, Clock
from core.faults import keep_running
from core.logs import logger
from core.model import Readiness, Shortage, StatusCode, Task, TaskState, TaskStatus, TeamSpec
from core.settings.defaults import grace_period
from core.settings.one_offs import is_one_off
from core.settings.service import settings_of
from core.settings.teams import limits_of
from core.units import format_size
from worker.executor import Controller, machine
from worker.executor.containers import StartError
from worker.masking import masked_error
from worker.task_errors import (
    BlockedError,
    HostMemoryError,
    OutOfMemoryError,
    TaskError,
    TemporaryError,
    UnhealthyError,
)
from worker.tasks.groups import Groups

RETRY_DELAY = 1.0
"""Seconds between a temporary error and the next attempt."""
_BLOCKED_DELAY = 0.02
RELEASE_LIMIT = 2.0
"""Before a task stops, nodes have at most this time, in seconds, to remove their routes to the task."""

log = logger("worker.task")


class TaskManager:
    """Runs `task`, starting at `status`. Calls `on_status(task id, status)` on the event loop with each new status.

    `shortage` returns what the node lacks at present, or an empty text.
    """

    def __init__(
        self,
        task: Task,
        status: TaskStatus,
        controller: Controller,
        clock: Clock,
        on_status: Callable[[str, TaskStatus], None],
        groups: Groups | None = None,
        shortage: Callable[[], str] = str,
    ) -> None:
        self.task = task
        self.status = status
        self.controller = controller
        self.evicted_memory = 0
        """The memory watch sets `TaskStatus.evicted_memory` here, before it kills the task's processes."""
        controller.on_readiness = self._report_readiness
        controller.on_health = self._report_health
        controller.on_write = self._report_write
        self._clock = clock
        self._on_status = on_status
        self._groups = groups or Groups()
        self._shortage = shortage
        self._is_removed = False
        self._has_stopped = False
        self._connected = False
        self._awaits_client = is_one_off(task)
        self._released = False
        self._release_timer: asyncio.TimerHandle | None = None
        self._is_draining = False
        self._requests_deadline = 0.0
        """The event loop's time until which the stop signal waits for open requests; 0 if it does not wait."""
        self._step: machine.Step | None = None
        self._interrupted = False
        """Whether `_runner` was cancelled because a shutdown must replace the running step."""
        self._runner: asyncio.Task[None] | None = None

    @property
    def must_stop(self) -> bool:
        return self._is_removed or self.task.desired_state >= TaskState.SHUTDOWN

    @property
    def has_ended(self) -> bool:
        return self._has_stopped or machine.is_final(self.status.state)

    def start(self) -> None:
        self._expect_release()
        self._runner = asyncio.create_task(self._run())

    def update(self, task: Task) -> None:
        """Replace the task by the new version that the leader has sent."""
        if task.desired_state < self.task.desired_state:
            log.warning("update ignored: it lowers the desired state", task=task.id, desired=task.desired_state.name)
        if self.task.is_unproved and not task.is_unproved:
            self.controller.mark_proved()
        if task.stop_reason:
            self.controller.set_stop_reason(task.stop_reason)
        self.task = machine.updated(self.task, task)
        self._expect_release()
        self._run_next_step()

    def stop(self) -> None:
        """Shut the task down without an order from the managers."""
        if not self.must_stop:
            self.task = replace(self.task, desired_state=TaskState.SHUTDOWN)
            self.release()

    def connect(self) -> None:
        """Allow the task to start. Call this when all nodes of its networks know its addresses."""
        self._connected = True
        self._run_next_step()

    def attached(self) -> None:
        """Allow the task of a one-off job to start. Call this when a client receives its output."""
        self._awaits_client = False
        self._run_next_step()

    def allow_requests(self, seconds: float) -> None:
        """Let the stop signal wait for open requests, for at most this time from the first call."""
        if not self._requests_deadline:
            self._requests_deadline = asyncio.get_running_loop().time() + seconds

    def drain(self) -> None:
        """Extend the wait for `release` once by at least the grace period, so that requests from routers can end."""
        if self._release_timer is not None and not self._is_draining:
            self._is_draining = True
            self._release_timer.cancel()
            loop = asyncio.get_running_loop()
            grace_end = loop.time() + RELEASE_LIMIT + grace_period(self.task.spec.container) / SECOND
            self._release_timer = loop.call_at(max(grace_end, self._requests_deadline), self.release)

    def release(self) -> None:
        """Allow the task to stop. Call this when no node sends new connections to the task any more."""
        self._released = True
        self._run_next_step()

    def report_pool(self, has_pool: bool) -> None:
        """Report a change of `TaskStatus.has_pool` while the task runs."""
        if has_pool != self.status.has_pool and self.status.state is TaskState.RUNNING:
            self._set_status(replace(self.status, has_pool=has_pool, timestamp=self._clock.now()))

    def report_fetch(self) -> None:
        """Report that the task's images are arriving."""
        now = self._clock.now()
        self._set_status(replace(self.status, timestamp=now, fetched_at=now))

    async def close(self) -> None:
        """Stop managing the task and leave its container as it is."""
        if self._release_timer is not None:
            self._release_timer.cancel()
        if self._runner is not None:
            self._interrupted = False
            self._runner.cancel()
            await asyncio.wait([self._runner])

    async def remove(self) -> None:
        """Stop the container within its grace period and remove it. Temporary errors are retried without limit."""
        self._is_removed = True
        await self.close()
        await self._finish()
        await self._retry(self.controller.remove)

    def _expect_release(self) -> None:
        """If the task must stop, limit the wait for `release`. Do not wait if no node has routes to the task."""
        if self.task.desired_state < TaskState.SHUTDOWN or self._released or self._release_timer is not None:
            return
        if machine.is_routed(self.task):
            self._release_timer = asyncio.get_running_loop().call_later(RELEASE_LIMIT, self.release)
        else:
            self._released = True

    def _run_next_step(self) -> None:
        """Start the next step if no step is running. Cancel the running step if the next step is a shutdown."""
        step = self._next_step()
        if step is None or step is self._step:
            return
        if self._runner is None or self._runner.done():
            self._runner = asyncio.create_task(self._run())
        elif self._step is not None and step.call is machine.Call.SHUTDOWN and not self._interrupted:
            self._interrupted = True
            self._runner.cancel()

    def _next_step(self) -> machine.Step | None:
        connected = (self._connected or not self.task.addresses) and not self._awaits_client
        return machine.next_step(self.status.state, self.task.desired_state, self._released, connected)

    async def _run(self) -> None:
        """Take steps until none is left. If the task has then ended, stop its container.

        The container may still run after a failure. A user may also have started it while the daemon was stopped.
        """
        while (step := self._next_step()) is not None:
            self._step = step
            try:
                await self._take(step)
            except asyncio.CancelledError:
                if not self._interrupted:
                    raise
                self._interrupted = False
                _current_task().uncancel()
        self._step = None
        if machine.is_final(self.status.state):
            await keep_running("the stopping of a task", self._finish)

    async def _finish(self) -> None:
        """Stop the container. After its sidecars have ended too, let the controller release what they have used."""
        await self._retry(self._shutdown)
        if await self._groups.wait_for_sidecars(self):
            await self._retry(self.controller.shutdown)

    async def _shutdown(self) -> None:
        if self._requests_deadline and self.status.state is TaskState.RUNNING:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(self._requests_deadline):
                    await self.controller.until_idle()
        await self._groups.before_stop(self)
        await self.controller.shutdown()
        self._has_stopped = True
        self._groups.changed(self)

    async def _take(self, step: machine.Step) -> None:
        try:
            if step.call is not None:
                await self._call(step.call)
        except TemporaryError as error:
            self._report_delay(step, masked_error(str(error), self.task))
            await asyncio.sleep(_BLOCKED_DELAY if isinstance(error, BlockedError) else RETRY_DELAY)
            return
        except TaskError as error:
            self._fail(str(error), error)
        except Exception as error:
            log.exception("unexpected failure", task=self.task.id, call=step.call)
            self._fail(f"internal error: {error!r}", error)
        else:
            self._set_status(machine.succeeded(self.status, step, self.controller.observed, self._clock.now()))

    def _fail(self, reason: str, error: Exception) -> None:
        """Report the task's failure, with the facts by which the managers judge whether the node has caused it."""
        reason = masked_error(reason, self.task)  # viewers read it, and other messages repeat it
        if isinstance(error, OutOfMemoryError) and not limits_of(TeamSpec(), self.task.spec).memory_bytes:
            error = HostMemoryError(error.code)
            reason = str(error)
        code = error.status_code if isinstance(error, TaskError) else ""
        if self.evicted_memory:
            code = StatusCode.OUT_OF_MEMORY
            used = format_size(self.evicted_memory)
            reason = f"its node ran out of memory (OOM), and ended this task, which used {used}"
        status = machine.failed(self.status, reason, self.controller.observed, self._clock.now())
        status = replace(status, shortage=self._shortage(), start_failed=isinstance(error, StartError), code=code)
        if self.evicted_memory or isinstance(error, HostMemoryError):
            # The kill has freed the memory, so no measurement shows the shortage.
            status = replace(status, shortage=Shortage.MEMORY, is_host_oom=True, evicted_memory=self.evicted_memory)
        self._set_status(status)

    def _report_delay(self, step: machine.Step, reason: str) -> None:
        """Log a temporary error. If it keeps the task from starting, also show it in the task's status."""
        if reason != self.status.err:
            log.warning("temporary error; retrying", task=self.task.id, call=step.call, error=reason)
            if step.call in (machine.Call.PREPARE, machine.Call.START):
                self._set_status(machine.delayed(self.status, reason, self._clock.now()))

    def _report_readiness(self, readiness: Readiness) -> None:
        self._set_status(machine.checked(self.status, readiness, self._clock.now()))

    def _report_health(self, error: str) -> None:
        if error != self.status.err:
            self._set_status(replace(self.status, timestamp=self._clock.now(), err=error))

    def _report_write(self, is_converting: bool) -> None:
        now = self._clock.now()
        self._set_status(replace(self.status, timestamp=now, has_written=True, is_converting=is_converting))

    async def _call(self, call: machine.Call) -> None:
        try:
            if call is machine.Call.WAIT and self.status.err and not settings_of(self.task.spec).quorum:
                raise UnhealthyError(self.status.err)  # the health check failed before the daemon restarted
            await self._groups.before_call(self, call)
            await (self._shutdown() if call is machine.Call.SHUTDOWN else getattr(self.controller, call.value)())
        except UnhealthyError as error:
            if call is machine.Call.WAIT and machine.is_routed(self.task):
                self._set_status(machine.withdrawn(self.status, str(error), self._clock.now()))
                await asyncio.sleep(RELEASE_LIMIT)
            await self._shutdown()
            raise
        except TaskError:
            await self._groups.after_failure(self, call)
            raise

    def _set_status(self, status: TaskStatus) -> None:
        self.status = status
        self._on_status(self.task.id, status)
        self._groups.changed(self)

    async def _retry(self, call: Callable[[], Awaitable[None]]) -> None:
        while True:
            try:
                await call()
            except TemporaryError as error:
                log.warning("temporary error; retrying", task=self.task.id, error=str(error))
                await asyncio.sleep(RETRY_DELAY)
            else:
                return


def _current_task() -> asyncio.Task[object]:
    task = asyncio.current_task()
    assert task is not None
    return task
