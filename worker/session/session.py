"""The agent's session with the leader: a gRPC stream, which ends at its first error."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Protocol

import grpc

from core import codec
from core.clock import SECOND
from core.errors import DeadlineExceeded, FailedPrecondition, Unavailable
from core.logs import logger
from core.model import (
    Config,
    Secret,
    SecretOrConfig,
    SecretOrConfigKey,
    Task,
)
from core.timing import AgentTiming
from core.transport.batching import batch, unbatch
from core.transport.rpc import error_of
from proto import dispatcher_pb2 as pb
from proto.streams_pb2 import StreamInvitation
from worker.executor import Controller
from worker.feeds.follower import Follower, Outbox, Receivers
from worker.link import Dispatcher
from worker.session.logs import LogPublisher
from worker.tasks.reporter import Reporter, do_nothing

log = logger("worker.session")


class Handler(Protocol):
    """The `on_` methods must not block the event loop."""

    def on_welcome(self, term: int, has_other_version: bool, epoch: int) -> None:
        """Raises Superseded if the leader is of an earlier epoch."""
        ...

    def on_info(self, info: pb.SessionInfo, timing: AgentTiming) -> None: ...
    def on_secrets_and_configs(
        self, complete: bool, items: list[SecretOrConfig], removed: list[SecretOrConfigKey]
    ) -> None:
        """Secrets and configs arrive before the tasks that use them.

        If `complete` is true, `items` contains all secrets and configs of the node.
        """
        ...

    def on_complete(self, tasks: list[Task], running: Sequence[pb.RunningTask]) -> None:
        """Replace the node's tasks with `tasks` and those listed in `running`.

        Raises FailedPrecondition if the node lacks the current version of a listed task.
        """
        ...

    def on_incremental(self, tasks: list[Task], removed: list[str]) -> None: ...
    def on_connected(self, task_ids: list[str]) -> None:
        """These tasks may start now, because the other nodes have received the tasks' addresses."""
        ...

    def on_draining(self, task_ids: list[str], timeouts: dict[str, int]) -> None:
        """These tasks must stop, but routers may wait for their responses. For `timeouts`, see `Worker.drain`."""
        ...

    def on_released(self, task_ids: list[str]) -> None:
        """These tasks may stop now, because no node sends them new connections."""
        ...

    def on_invitation(self, invitation: StreamInvitation) -> None: ...
    async def controller(self, task_id: str) -> Controller | None: ...


class Session:
    def __init__(
        self,
        dispatcher: Dispatcher,
        handler: Handler,
        followers: Sequence[Follower],
        reporter: Reporter,
        timing: AgentTiming,
        heartbeat: Callable[[], pb.Heartbeat],
    ) -> None:
        self._heartbeat = heartbeat
        self._dispatcher = dispatcher
        self._handler = handler
        self._reporter = reporter
        self._call = dispatcher.Session()
        self._ended = False
        self._end_timer: asyncio.TimerHandle | None = None
        self._logs: LogPublisher | None = None
        self._has_other_version = False
        self._wake = asyncio.Event()
        self._heartbeat_due = False
        self._timing = timing
        self._followers = followers
        self._outbox = Outbox(self._wake.set)
        self._receivers: Receivers = {}
        self._report_age = 0.0
        self._report_repetitions = 0
        self._parts: list[pb.Assignments] = []
        self._applied: int | None = None
        """The sequence number of the last `Assignments` that were applied; None before the first."""

    async def run(self, registration: pb.Register, connect_timeout: float) -> None:
        """Handle messages until `end` is called.

        Raises DeadlineExceeded if the connection is not open within `connect_timeout` seconds, or the manager does not
        store the registration in time. Raises another error of core.errors if the session breaks.
        """
        writer: asyncio.Task[None] | None = None
        registration_timeout = self._timing.registration_timeout
        limit = registration_timeout if self._dispatcher.is_open else connect_timeout
        self._reporter.on_pending = self._wake.set
        try:
            async with asyncio.timeout(limit):
                await self._call.write(pb.AgentMessage(register=registration))
            limit = registration_timeout
            async with asyncio.timeout(limit):
                first = await self._receive()
            self._welcome(first)
            writer = asyncio.create_task(self._write())
            for message in first.following:
                self._handle(message)
            while True:
                for message in unbatch(await self._receive()):
                    self._handle(message)
        except TimeoutError as error:
            raise DeadlineExceeded(f"the manager did not answer within {limit:g} s") from error
        except grpc.aio.AioRpcError as error:
            raise error_of(error) from error
        except asyncio.CancelledError:  # grpc.aio also raises this after `self._call.cancel()`
            if is_cancelled():
                raise
            if not self._ended:
                raise Unavailable("the session broke") from None
        finally:
            self._reporter.on_pending = do_nothing
            if self._end_timer is not None:
                self._end_timer.cancel()
            self._call.cancel()
            try:
                if writer is not None:
                    writer.cancel()
                    await asyncio.wait([writer])
            finally:
                if self._logs is not None:
                    await self._logs.close()

    def end(self) -> None:
        self._ended = True
        self._call.cancel()

    def end_within(self, seconds: float) -> None:
        """End the session after this time. Further calls have no effect."""
        if self._end_timer is None:
            self._end_timer = asyncio.get_running_loop().call_later(seconds, self.end)

    def send_certificate(self, certificate: pb.HeldCertificate) -> None:
        self._outbox.put_later("certificate", lambda: certificate)

    async def _receive(self) -> pb.DispatcherMessage:
        message = await self._call.read()
        if not isinstance(message, pb.DispatcherMessage):
            raise Unavailable("the manager closed the session")
        return message

    def _welcome(self, message: pb.DispatcherMessage) -> None:
        if message.WhichOneof("body") != "welcome":
            raise FailedPrecondition("the manager did not accept the session in its first message")
        self._has_other_version = not message.welcome.has_same_version
        self._handler.on_welcome(message.welcome.term, self._has_other_version, message.welcome.epoch)
        if not self._has_other_version:
            self._logs = LogPublisher(self._dispatcher, message.welcome.session_id, self._handler.controller)
            self._receivers = {key: item for each in self._followers for key, item in each.open(self._outbox).items()}
        self._handle_info(message.welcome.info)

    def _handle(self, message: pb.DispatcherMessage) -> None:
        match message.WhichOneof("body"):
            case "info":
                self._handle_info(message.info)
            case _ if self._has_other_version:
                pass  # the other messages may mean something else there, so the node keeps what it has
            case "assignments":
                self._assign(message.assignments)
            case "status_ack":
                self._report_repetitions = 0
                self._reporter.acked(message.status_ack.sequence)
            case "logs":
                assert self._logs is not None
                self._logs.handle(message.logs)
            case "invitation":
                self._handler.on_invitation(message.invitation)
            case str(body) if body in self._receivers:
                self._receivers[body](getattr(message, body))
            case other:
                log.warning("message of an unknown type ignored", body=other)

    def _handle_info(self, info: pb.SessionInfo) -> None:
        period = info.heartbeat_period / SECOND if info.heartbeat_period > 0 else self._timing.heartbeat_period
        self._timing = AgentTiming(period, info.reconnection_spread / SECOND)
        self._handler.on_info(info, self._timing)

    def _assign(self, assignments: pb.Assignments) -> None:
        """Apply assignments when their last part has arrived. Earlier parts have only secrets and configs."""
        self._parts.append(assignments)
        if assignments.more:
            return
        parts, self._parts = self._parts, []
        complete = assignments.kind == pb.Assignments.COMPLETE
        if not complete and assignments.applies_to != self._applied:
            raise FailedPrecondition(
                f"assignments were lost between number {self._applied} and number {assignments.applies_to}"
            )
        self._handler.on_secrets_and_configs(
            complete, _secrets_and_configs(parts), _removed_secrets_and_configs(assignments)
        )
        tasks = codec.unpack_tasks(assignments.tasks)
        if complete:
            self._handler.on_complete(tasks, assignments.running)
        else:
            self._handler.on_incremental(tasks, list(assignments.removed))
        self._applied = assignments.results_in
        self._handler.on_connected(list(assignments.connected))
        self._handler.on_draining(list(assignments.draining), dict(assignments.drain_timeouts))
        self._handler.on_released(list(assignments.released))

    async def _write(self) -> None:
        """Send messages until cancelled.

        After the registration, only this method may write: grpc.aio hangs if two asyncio tasks write at the same time.
        """
        self._timer = asyncio.get_running_loop().call_later(self._timing.heartbeat_period, self._tick)
        try:
            while True:
                await self._wake.wait()
                self._wake.clear()
                for message in batch(self._next_messages()):
                    await self._call.write(message)
        except (grpc.aio.AioRpcError, asyncio.InvalidStateError) as error:
            log.debug("the stream has ended", error=str(error))
        except Exception:
            log.exception("cannot send a message to the manager")
            self._call.cancel()
        finally:
            self._timer.cancel()

    def _next_messages(self) -> Iterator[pb.AgentMessage]:
        if self._heartbeat_due:
            self._heartbeat_due = False
            self._timer = asyncio.get_running_loop().call_later(self._timing.heartbeat_period, self._tick)
            yield pb.AgentMessage(heartbeat=self._heartbeat())
        # Both are taken together, because a report can explain why a task has failed. The leader must have it first.
        reports = self._outbox.take()
        if self._applied is not None and (report := self._reporter.take()) is not None:
            self._report_age = 0.0
            reports.append(pb.AgentMessage(status=report))
        yield from reports

    def _tick(self) -> None:
        self._heartbeat_due = True
        self._report_age += self._timing.heartbeat_period
        if self._reporter.awaits_ack and self._report_age >= self._timing.report_timeout(self._report_repetitions):
            self._report_repetitions += 1
            self._reporter.retry()
        self._wake.set()


def _secrets_and_configs(parts: Iterable[pb.Assignments]) -> list[SecretOrConfig]:
    found: list[SecretOrConfig] = []
    for part in parts:
        found += [codec.decode(Secret, secret) for secret in part.secrets]
        found += [codec.decode(Config, config) for config in part.configs]
    return found


def _removed_secrets_and_configs(assignments: pb.Assignments) -> list[SecretOrConfigKey]:
    secrets: list[SecretOrConfigKey] = [(Secret, secret_id) for secret_id in assignments.removed_secrets]
    return [*secrets, *((Config, config_id) for config_id in assignments.removed_configs)]


def is_cancelled() -> bool:
    """Return whether this asyncio task was cancelled.

    gRPC can catch the cancellation and end only the call. The task must then end itself.
    """
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0
